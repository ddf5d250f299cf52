/**
 * An idle host with ten running VMs, in a mesh of three: its memory, what it writes to its disk, and how long `vm list` takes. The same process has
 * founded the mesh, imported the image and started the guests. Its data folder, marks and log are on ext4 on a loop device, whose counters
 * include the journal of the file system. GODWIT_BENCH_LAUNCHER names the godwit.js of a package to measure in place of this checkout.
 *
 * A second part compares the CPU of such a host with that of release 0.2.0. Both run at the same time, so other load hits both.
 */
import { execFileSync } from 'node:child_process'
import { readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { VmView } from '../../../node/rpc/views.ts'
import { finished } from '../../e2e/guests.ts'
import { logOf, MEASURED_LAUNCHER, Mesh, must, type Peer, until } from '../../e2e/support.ts'
import { VolatileDisk } from '../../lab/volatile-disk.ts'
import { FOURTH, launcherOf } from '../../upgrade/released.ts'
import { type Bench, lower, type Row } from '../bench.ts'
import { cpuSeconds, median, rssMib } from './readings.ts'

const VMS = 10
/** Until the journal is written and copied, and its process has ended. */
const SETTLE_MS = 120_000
/** Two periods of the history's means. */
const IDLE_MINUTES = 10
const COMPARED_MINUTES = 5
const COMMANDS = 21
const SECTOR_BYTES = 512

export const HOST = `host with ${VMS} VMs`
export const HOST_BESIDE_RELEASE = `idle host with ${VMS} VMs beside 0.2.0`

export const idleHost: Bench = async ({ print }) => {
  if (process.getuid?.() !== 0) return { rows: [], note: 'a loop device needs root', impossible: true }
  const mesh = new Mesh()
  const disk = new VolatileDisk(join(mesh.folder, 'disk'))
  try {
    await disk.make(4)
    const host = await formMesh(mesh, disk.folder, MEASURED_LAUNCHER)
    await startGuests(mesh, host)
    print(`${VMS} guests run`)
    await sleep(SETTLE_MS)
    const rows = [...(await idleRows(host, print)), ...commandRows(host)]
    return { rows, note: `${HOST}: ${IDLE_MINUTES} min idle, median of ${COMMANDS} commands` }
  } finally {
    await mesh.close(() => Promise.resolve(disk.close()))
  }
}

export const hostBesideRelease: Bench = async ({ print, quick }) => {
  const minutes = quick ? 1 : COMPARED_MINUTES
  const meshes = [MEASURED_LAUNCHER, launcherOf(FOURTH)].map((launcher) => ({ launcher, mesh: new Mesh() }))
  try {
    const pids: number[] = []
    for (const { launcher, mesh } of meshes) {
      const host = await formMesh(mesh, mesh.folder, launcher)
      await startGuests(mesh, host)
      pids.push(host.process?.pid as number)
    }
    print(`${VMS} guests run on each host`)
    await sleep(SETTLE_MS)
    const shares = pids.map(async (pid) => {
      const before = await cpuSeconds(pid)
      await sleep(minutes * 60_000)
      return ((await cpuSeconds(pid)) - before) / (minutes * 60)
    })
    const [own, released] = (await Promise.all(shares)) as [number, number]
    const rows = [
      lower(`${HOST_BESIDE_RELEASE} (this version)`, 'cpu_share_idle', own, 'of a core'),
      lower(`${HOST_BESIDE_RELEASE} (0.2.0)`, 'cpu_share_idle', released, 'of a core'),
      lower(HOST_BESIDE_RELEASE, 'ratio_release', own / released, 'ratio', { must: 0.75, aim: 0.4 }),
    ]
    return { rows, note: `${HOST_BESIDE_RELEASE}: ${minutes} min idle` }
  } finally {
    for (const { mesh } of meshes) await mesh.close()
  }
}

async function formMesh(mesh: Mesh, disk: string, launcher: string): Promise<Peer> {
  const places = { folder: join(disk, 'data'), markDir: join(disk, 'marks') }
  const host = await mesh.peer('crane', 'harbour', {
    ...places,
    launcher,
    driver: 'tcg',
    cpus: VMS,
    memoryMiB: 4_096,
  })
  symlinkSync(join(disk, 'log'), logOf(host))
  await mesh.form(
    host,
    await mesh.peer('heron', 'harbour', { launcher }),
    await mesh.peer('kite', 'hill', { launcher }),
  )
  return host
}

/** Their boot sector halts (cli, hlt, and back), so they neither write nor take CPU. */
async function startGuests(mesh: Mesh, host: Peer): Promise<void> {
  const path = join(mesh.folder, 'halted.raw')
  const image = Buffer.alloc(1024 ** 2)
  image.set([0xfa, 0xf4, 0xeb, 0xfd])
  image.set([0x55, 0xaa], SECTOR_BYTES - 2)
  writeFileSync(path, image)
  const { job } = await mesh.ask<{ job: string }>(host, 'image.import', { name: 'halted', path })
  await finished(mesh, host, job)
  for (let n = 0; n < VMS; n++)
    must(
      await mesh.godwit(host, [
        'vm',
        'create',
        `vm${n}`,
        '--image',
        'halted',
        '--memory',
        '32MiB',
        '--cpus',
        '1',
      ]),
    )
  await until('all guests to run', async () =>
    (await mesh.ask<VmView[]>(host, 'vm.list')).every(({ state }) => state === 'running'),
  )
}

async function idleRows(host: Peer, print: (line: string) => void): Promise<Row[]> {
  const pid = host.process?.pid as number
  const bytesBefore = writtenBytes(host.folder)
  const cpuBefore = await cpuSeconds(pid)
  let bytes = 0
  let mostMib = 0
  for (let minute = 1; minute <= IDLE_MINUTES; minute++) {
    await sleep(60_000)
    const mib = await rssMib(pid)
    mostMib = Math.max(mostMib, mib)
    bytes = writtenBytes(host.folder) - bytesBefore
    print(`minute ${minute}: ${mib.toFixed(0)} MiB of memory, ${bytes / 1024} KiB written`)
  }
  return [
    lower(HOST, 'rss_mib_idle', mostMib, 'MiB', { must: 120, aim: 95 }),
    lower(HOST, 'cpu_share_idle', ((await cpuSeconds(pid)) - cpuBefore) / (IDLE_MINUTES * 60), 'of a core'),
    lower(HOST, 'disk_mb_day', (bytes / 1e6 / IDLE_MINUTES) * 24 * 60, 'MB', { must: 200, aim: 50 }),
  ]
}

/** To the block device that has this folder. Syncs first: Linux writes dirty pages after half a minute, but a machine may be set to wait longer. */
function writtenBytes(folder: string): number {
  execFileSync('sync', ['--file-system', folder])
  const device = execFileSync('findmnt', ['-no', 'SOURCE', '--target', folder], { encoding: 'utf8' }).trim()
  const counters = readFileSync(`/sys/block/${basename(device)}/stat`, 'utf8')
  return Number(counters.trim().split(/\s+/)[6]) * SECTOR_BYTES
}

/** Each command is paired with a start of Node, so that other load hits both. */
function commandRows({ config, folder, launcher }: Peer): Row[] {
  const seconds = (...args: string[]): number => {
    const startedMs = performance.now()
    execFileSync(process.execPath, args)
    return (performance.now() - startedMs) / 1_000
  }
  const overNode = (...flags: string[]): number =>
    median(
      Array.from({ length: COMMANDS }, () => seconds(launcher, 'vm', 'list', ...flags) - seconds('-e', '')),
    )
  const goals = { must: 0.15, aim: 0.05 }
  return [
    lower('vm list', 'cli_over_node_s', overNode('--data-dir', folder), 's', goals),
    lower(
      'vm list, data folder named in a file',
      'cli_over_node_s',
      overNode('--config', config),
      's',
      goals,
    ),
  ]
}
