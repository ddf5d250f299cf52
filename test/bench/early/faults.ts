/**
 * The fault trial. A VM that was created with `--early` commits rows (row-disk.ts) while its disk is incomplete, and its host and link are
 * struck in a seeded order. Then the link opens, the disk becomes complete, and every block is compared. A run fails if the VM does not
 * go on by itself after a fault, or if its disk is complete before the last fault has ended.
 */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { textOf } from '../../../node/base/files.ts'
import { random } from '../../../simulator/random.ts'
import { itemOf, names, type Peer, until } from '../../e2e/support.ts'
import { Tally } from '../../faults/failover/tally.ts'
import { ledgerLines } from '../../guest/server-image.ts'
import { run, signalAll } from '../../lab/namespaces.ts'
import { VolatileDisk } from '../../lab/volatile-disk.ts'
import { lower, type Row } from '../bench.ts'
import { Hosts } from './hosts.ts'
import { buildRowDisk, checkRowDisk } from './row-disk.ts'
import { openLans, secondsSince, SLOW_MS } from './setting.ts'

const VM = 'rows'
const SEED = 1
/** The disk needs a quarter of an hour to cross this link, which is longer than all faults take. */
const LINK = { rateMbit: 10, rttMs: 80 }
const OPEN_LINK = { rateMbit: 500, rttMs: 2 }
/** The limit for the guest to commit again after a fault. */
const STEP_MS = 5 * 60_000
const BEFORE_MS = { least: 0, range: 2_000 }
const DOWN_MS = { least: 0, range: 8_000 }
const BASE_PROCESS = 'base-process'

type Scene = {
  readonly hosts: Hosts
  readonly host: Peer
  readonly disk: VolatileDisk
  readonly tally: Tally
}
type Strike = (scene: Scene, downMs: number) => Promise<void>

const STRIKES: Readonly<Record<string, Strike>> = {
  async 'cut the link'({ host, hosts }, downMs) {
    await hosts.lab.down()
    await until(
      'the VM to wait for data',
      async () => {
        const view = await hosts.view(host, VM)
        return view?.state === 'paused' && view.why.startsWith('waiting for data')
      },
      STEP_MS,
    )
    await sleep(downMs)
    await hosts.lab.up()
  },
  async 'kill the peer'({ host, hosts }, downMs) {
    await hosts.mesh.kill(host)
    await sleep(downMs)
    await hosts.mesh.up(host)
  },
  async 'kill the base process'({ host, hosts }) {
    const namespace = hosts.namespaceOf(host)
    await until('a base process', async () => {
      const pids = (await run([`ip netns pids ${namespace}`])).trim().split('\n')
      return pids.some((pid) => textOf(`/proc/${pid}/cmdline`, 'utf8').includes(BASE_PROCESS))
    })
    signalAll(namespace, 'SIGKILL', BASE_PROCESS)
  },
  async 'cut the power'({ disk, host, hosts, tally }) {
    // The link goes first, so that no connection is closed in order. The host's disk loses what was not synced.
    await hosts.lab.down()
    await hosts.switchOff(host)
    await tally.across(host.name, () => disk.cutPower())
    await run([`${host.prefix.join(' ')} ss --kill --tcp state connected >/dev/null 2>&1 || :`])
    await hosts.lab.up()
    await hosts.mesh.up(host)
  },
}

export async function measureFaults(count: number, print: (line: string) => void): Promise<Row[]> {
  const hosts = new Hosts(await openLans(['vault'], ['host'], LINK))
  const { mesh } = hosts
  const disk = new VolatileDisk(join(mesh.folder, 'host'))
  let tally: Tally | undefined
  let ioErrors = 0
  try {
    await disk.make(16)
    const vault = await hosts.add('origin', 'vault')
    const host = await hosts.add('far', 'host', { folder: join(disk.folder, 'data') })
    await mesh.form(vault, host)
    const image = await buildRowDisk(mesh.folder)
    await hosts.type(vault, `image import rows ${image}`)
    rmSync(image)
    const line = `vm create ${VM} --image ${vault.site}/rows --memory 128MiB --cpus 1 --nic none --early --yes -o json`
    const { id } = itemOf<{ id: string }>(await hosts.type(host, line))
    tally = new Tally(id, new Map([[host.name, host.folder]]), (text) => {
      ioErrors += text.match(/I\/O error/g)?.length ?? 0
      return ledgerLines(text).map(({ isStart, rows }) => ({ isBoot: isStart, count: rows }))
    })
    const scene = { hosts, host, disk, tally }
    await untilCommits(scene)
    const longestS = await strikeAll(scene, count, print)
    await complete(scene)

    const committed = tally.newest.count
    const overlay = join(host.folder, 'disks', 'vms', id, 'disk0.qcow2')
    const { lostRows, wrongBlocks } = await checkRowDisk(overlay, mesh.folder, committed)
    for (const fault of tally.faults) print(fault)
    const name = `faults, ${count} during ${committed} rows`
    const none = { must: 0, aim: 0 }
    return [
      lower(name, 'lost_rows', tally.lostWrites + lostRows, 'rows', none),
      lower(name, 'io_errors', ioErrors, 'errors', none),
      lower(name, 'wrong_blocks', wrongBlocks, 'blocks', none),
      lower(name, 'longest_recovery_s', longestS, 's'),
    ]
  } catch (error) {
    throw hosts.withLogs(error)
  } finally {
    tally?.close()
    await hosts.close(() => disk.close())
  }
}

/** @returns The longest time from the end of a fault until the guest committed again. */
async function strikeAll(scene: Scene, count: number, print: (line: string) => void): Promise<number> {
  const dice = random(SEED, 'early')
  const kinds = Object.entries(STRIKES)
  const plan = dice.shuffle(
    Array.from({ length: count }, (_, at) => kinds[at % kinds.length] as [string, Strike]),
  )
  let longestS = 0
  for (const [name, strike] of plan) {
    await sleep(dice.within(BEFORE_MS))
    await strike(scene, dice.within(DOWN_MS))
    const endedMs = performance.now()
    await untilCommits(scene)
    const seconds = secondsSince(endedMs)
    longestS = Math.max(longestS, seconds)
    const incomplete = (await scene.hosts.view(scene.host, VM))?.incomplete
    if (incomplete === undefined) throw new Error(`the VM is not incomplete after "${name}"`)
    const percent = Math.floor((100 * incomplete.doneBytes) / incomplete.totalBytes)
    print(
      `${name}: row ${scene.tally.newest.count} after ${seconds.toFixed(1)} s, with ${percent} % of the disk`,
    )
  }
  return longestS
}

/** Waits for several rows, because the first row may need no missing data. */
async function untilCommits({ host, hosts, tally }: Scene): Promise<void> {
  tally.look()
  let last = tally.newest.atMs
  let seen = 0
  const hasCommitted = (): boolean => {
    if (tally.newest.atMs > last) seen++
    last = tally.newest.atMs
    return seen >= 3
  }
  await until('the guest to commit', hasCommitted, STEP_MS).catch(async (error: Error) => {
    const view = await hosts.view(host, VM)
    throw new Error(`${error.message}: ${JSON.stringify([view?.state, view?.why, view?.incomplete])}`)
  })
}

/** Lets the rest of the disk arrive, sees the guest commit on the complete disk, and stops the VM. */
async function complete(scene: Scene): Promise<void> {
  const { host, hosts, tally } = scene
  await hosts.lab.set(OPEN_LINK)
  const isComplete = async (): Promise<boolean> => {
    const view = await hosts.view(host, VM)
    return view !== undefined && view.incomplete === undefined
  }
  await until('the disk to be complete', isComplete, SLOW_MS)
  // `qemu-img` needs the base file, which may be finished later than the download.
  const isBase = (name: string): boolean => /^[0-9a-f]+\.raw$/.test(name)
  await until('the base file', () => names(join(host.folder, 'disks', 'bases')).some(isBase), STEP_MS)
  await untilCommits(scene)
  await hosts.type(host, `vm stop ${VM} --kill`)
  tally.look()
}
