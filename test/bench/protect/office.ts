/**
 * An office holds the replicas and writes the backups of five shops with twelve small VMs each. Two VMs of each shop
 * write, and the others are halted. One shop is on a slow line, and is busy with a large first backup throughout.
 */
import { truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Answer } from '../../../node/rpc/operations.ts'
import { runProgram } from '../../../node/base/program.ts'
import { Mesh, must, type Peer, until } from '../../e2e/support.ts'
import { keepLogs } from '../../faults/kept-logs.ts'
import { buildGuestImage } from '../../guest/guest.ts'
import { type Lab, openLab } from '../../lab/lab.ts'
import { lower, type Row, row } from '../bench.ts'
import { cpuSeconds } from '../footprint/readings.ts'
import { peakMib } from '../scale/readings.ts'

const MIB = 2 ** 20
const SHOPS = ['slow', 'shop-1', 'shop-2', 'shop-3', 'shop-4']
const VMS = { writing: 2, halted: 10 }
const RPO_MS = 3 * 60_000
const EVERY_MS = 5 * 60_000
/** Each of the slow shop's two writing VMs has this much data, which takes 17 minutes on its line. */
const LARGE_MIB = 256
const SAMPLE_MS = 2_000
const SLOW_MS = 10 * 60_000

/** @param minutes The time for which ages are watched, after each VM of the other shops has a replica and a backup. */
export async function office(minutes: number, print: (line: string) => void): Promise<Row[]> {
  const sites = ['office', ...SHOPS].map((name) => ({ name, peers: [name] }))
  const lab = await openLab({ sites, rateMbit: 50, rttMs: 40 })
  if (lab.link === 'loopback') throw new Error(`no network namespaces: ${lab.why}`)
  const mesh = new Mesh()
  try {
    const hub = await furnish(mesh, lab)
    const path = join(mesh.folder, 'nas')
    print('60 VMs run')
    for (const shop of SHOPS)
      await type(
        mesh,
        hub,
        `site protect --site ${shop} --replica office --rpo 3m --backup ${path} --every 5m`,
      )
    const isWatched = ({ site }: { site?: string | undefined }): boolean => site !== 'slow'
    const replicas = async () =>
      (await mesh.ask<Answer<'replica.list'>>(hub, 'replica.list')).filter(isWatched)
    const backups = async () => {
      const listed = await mesh.ask<Answer<'backup.list'>>(hub, 'backup.list', { path })
      return Map.groupBy(listed.backups.filter(isWatched), ({ vm }) => vm)
    }
    const count = (SHOPS.length - 1) * (VMS.writing + VMS.halted)
    const firstMs = Date.now()
    const isCovered = async (): Promise<boolean> => {
      await sleep(SAMPLE_MS)
      return (await replicas()).length === count && (await backups()).size === count
    }
    await until('the first replicas and backups', isCovered, SLOW_MS)
    const beganMs = Date.now()
    print(`all VMs of the other shops have a replica and a backup after ${(beganMs - firstMs) / 1_000} s`)

    const pid = hub.process?.pid as number
    const cpuBefore = await cpuSeconds(pid)
    // This map has the greatest age that each replica has reached while it was the newest.
    const ages = new Map<string, number>()
    while (Date.now() < beganMs + minutes * 60_000) {
      await sleep(SAMPLE_MS)
      for (const { newest, vm } of await replicas())
        ages.set(`${vm} ${newest}`, Date.now() - Date.parse(newest))
    }
    const endMs = Date.now()
    const gaps = [...(await backups()).values()].flatMap((all) =>
      all.map(({ at }, index) => (Date.parse(all[index + 1]?.at ?? '') || endMs) - Date.parse(at)),
    )
    const jobs = await mesh.ask<Answer<'job.list'>>(hub, 'job.list')
    if (
      !jobs.some(
        ({ kind, result, state }) => kind === 'backup' && state === 'running' && result['vmSite'] === 'slow',
      )
    )
      throw new Error("the slow shop's first backup does not run any more")
    return [
      onTime(`office, ${ages.size} replicas`, [...ages.values()], RPO_MS),
      lower('office, replicas', 'greatest age', Math.max(...ages.values()) / 1_000, 's'),
      onTime(`office, ${gaps.length} backups`, gaps, 2 * EVERY_MS),
      lower('office, backups', 'longest interval', Math.max(...gaps) / 1_000, 's'),
      lower('office', 'peer_rss_mib', peakMib(pid), 'MiB', { must: 300 }),
      lower('office', 'repository_rss_mib', await repositoryMib(pid), 'MiB'),
      lower(
        'office',
        'peer_cpu_share',
        (1_000 * ((await cpuSeconds(pid)) - cpuBefore)) / (endMs - beganMs),
        'share',
      ),
    ]
  } catch (error) {
    print(`logs: ${keepLogs(mesh)}`)
    throw error
  } finally {
    await mesh.close(() => lab.close())
  }
}

/** Starts all peers and VMs, and slows the line of one shop down. Returns the office's peer. */
async function furnish(mesh: Mesh, lab: Lab): Promise<Peer> {
  for (const name of ['office', ...SHOPS]) {
    const place = { prefix: lab.exec(name, name), address: lab.address(name, name) }
    await mesh.peer(name, name, { driver: 'tcg', cpus: 16, memoryMiB: 2_048, ...place })
  }
  await mesh.form(...mesh.peers)
  const [hub, ...shops] = mesh.peers as [Peer, ...Peer[]]
  const file = join(mesh.folder, 'image.raw')
  let seed = 0
  for (const shop of shops) {
    writeHaltingImage(file)
    await type(mesh, shop, `image import halted ${file} --format raw`)
    for (let at = 1; at <= VMS.halted; at++)
      await type(mesh, shop, `vm create idle-${at} --image halted --memory 32MiB`)
    for (let at = 1; at <= VMS.writing; at++) {
      const randomBytes = (shop.name === 'slow' ? LARGE_MIB : 4) * MIB
      await buildGuestImage(file, { bytes: randomBytes + 64 * MIB, randomBytes, seed: ++seed, stepTicks: 18 })
      await type(mesh, shop, `image import till-${at} ${file} --format raw`)
      await type(mesh, shop, `vm create till-${at} --image till-${at} --memory 32MiB`)
    }
  }
  const shaping = 'tc qdisc add dev eth0 root tbf rate 2mbit burst 32k latency 100ms'
  await runProgram([...lab.exec('slow', 'slow'), ...shaping.split(' ')])
  return hub
}

const type = async (mesh: Mesh, peer: Peer, line: string) =>
  must(await mesh.godwit(peer, line.split(' '), { limitMs: SLOW_MS }))

/** The boot sector has `cli; hlt` and the signature. */
function writeHaltingImage(path: string): void {
  const sector = Buffer.alloc(512)
  sector.set([0xfa, 0xf4])
  sector.set([0x55, 0xaa], 510)
  writeFileSync(path, sector)
  truncateSync(path, 64 * MIB)
}

const onTime = (name: string, agesMs: readonly number[], limitMs: number): Row =>
  row({
    case: name,
    metric: 'on_time_share',
    value: agesMs.filter((ms) => ms <= limitMs).length / agesMs.length,
    unit: 'share',
    must: 0.99,
    better: 'higher',
  })

/** The office runs no guest, so the repository's process is the largest child of its peer. */
async function repositoryMib(pid: number): Promise<number> {
  const children = await runProgram(['pgrep', '-P', String(pid)], { outputBytesMax: 4_096 })
  return Math.max(
    ...children
      .trim()
      .split('\n')
      .map((child) => peakMib(Number(child))),
  )
}
