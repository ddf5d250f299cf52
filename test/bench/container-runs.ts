/** The rows of `npm run bench -- containers` about a container that runs: its start beside Podman's, its memory, and its synced writes. */
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { textOf } from '../../node/base/files.ts'
import { waitFor } from '../../node/drivers/common/waits.ts'
import { itemOf, machinesIn, Mesh, must, type Ran } from '../e2e/support.ts'
import { useOwnGroups } from '../lab/control-groups.ts'
import { median, type Row, row } from './bench.ts'

export const RUN_CASES = ['start', 'memory', 'volume']

const COMMAND = ['-c', 'trap "exit 0" TERM; echo started; sleep 100000 & wait']
const SLOW_MS = 300_000
/** As a database writes its log: blocks of 4 KiB over a file that exists. The second dd prints its seconds last. */
const WRITES =
  'for how in conv=fsync "conv=notrunc oflag=dsync"; do LC_ALL=C dd if=/dev/urandom of=log bs=4k count=1000 $how 2>&1; done'

const exec = promisify(execFile)

/** @param source For `image import`: an image with GNU dd. */
export async function runRows(source: string, rounds: number): Promise<Row[]> {
  useOwnGroups()
  const mesh = new Mesh()
  try {
    const peer = await mesh.peer('crane', 'harbour', { driver: 'tcg', memoryMiB: 2_048 })
    await mesh.form(peer)
    const godwit = async (line: string, ...more: string[]): Promise<Ran> =>
      must(await mesh.godwit(peer, [...line.split(' '), ...more], { limitMs: SLOW_MS }))
    await godwit('image import app', source)
    const made = await godwit(
      'run app --image app --memory 256MiB --nic none --volume data:/data --entrypoint sh -o json --',
      ...COMMAND,
    )
    const log = join(peer.folder, 'containers', itemOf<{ id: string }>(made).id, 'serial.log')
    const prompts: number[] = []
    const start = await medianOf(rounds, async () => {
      await godwit('vm stop app')
      const before = textOf(log)
      const [seconds, promptSeconds] = await Promise.all([
        secondsOf(waitFor('its first line', SLOW_MS, async () => textOf(log) !== before)),
        secondsOf(godwit('vm start app')),
      ])
      prompts.push(promptSeconds)
      return seconds
    })
    const keeper = Number((await machinesIn(peer.folder))[0]?.keeper.pid)
    const aloneMiB = helpersMiB(keeper, /^Pss: +(\d+)/m)
    const furtherMiB = helpersMiB(keeper, /^Anonymous: +(\d+)/m)
    const writes = await medianOf(rounds, async () => {
      const own = await godwit('vm exec app -- sh -ec', `cd /data; ${WRITES}`)
      return secondsOfDd(await onLoopFile(mesh.folder)) / secondsOfDd(own.out)
    })
    const time = { metric: 'to the first command', unit: 's', better: 'lower' } as const
    const memory = { metric: 'beyond its program', unit: 'MiB', better: 'lower' } as const
    return [
      row({ case: 'start', ...time, value: start, must: 1, aim: 0.4 }),
      row({
        case: 'start',
        ...time,
        metric: 'until the prompt',
        value: median(prompts),
        must: 0.75,
        aim: 0.6,
      }),
      row({
        case: 'start by Podman, without a card',
        ...time,
        value: await podmanStart(join(mesh.folder, 'podman'), rounds),
      }),
      row({
        case: 'memory of the only container, with its share of code',
        ...memory,
        value: aloneMiB,
        must: 20,
        aim: 10,
      }),
      row({ case: 'memory of each container, without shared code', ...memory, value: furtherMiB }),
      row({
        case: 'volume',
        metric: 'synced writes over those of a raw loop file',
        value: writes,
        unit: 'x',
        must: 0.35,
        aim: 0.7,
        better: 'higher',
      }),
    ]
  } finally {
    await mesh.close()
  }
}

/** Of a process and its descendants outside the container's user namespace. */
function helpersMiB(pid: number, kiB: RegExp): number {
  if (textOf(`/proc/${pid}/uid_map`) !== textOf('/proc/self/uid_map')) return 0
  const children: string[] = textOf(`/proc/${pid}/task/${pid}/children`).match(/\d+/g) ?? []
  return children.reduce(
    (sum, child) => sum + helpersMiB(Number(child), kiB),
    Number(kiB.exec(textOf(`/proc/${pid}/smaps_rollup`))?.[1] ?? 0) / 1_024,
  )
}

async function onLoopFile(cwd: string): Promise<string> {
  const line = `mkdir -p raw; /sbin/mke2fs -qF -t ext4 -b 4096 raw.img 1G; mount -o loop,noinit_itable raw.img raw; rm raw.img; cd raw; ${WRITES}`
  return (await exec('unshare', ['--mount', 'sh', '-ec', line], { cwd })).stdout
}

const secondsOfDd = (said: string): number => Number(said.match(/[\d.]+(?= s,)/g)?.at(-1))

/** Of a container that exists, as Godwit's does. */
async function podmanStart(folder: string, rounds: number): Promise<number> {
  mkdirSync(folder)
  const host = spawn('bash', [join(import.meta.dirname, '../lab/runtime-host.sh'), 'podman', folder], {
    stdio: ['pipe', 'pipe', 'ignore'],
  })
  const inside = join(folder, 'inside')
  const ended = once(host, 'close')
  try {
    await Promise.race([once(host.stdout, 'data'), ended])
    await exec(inside, ['podman', 'create', '--name=app', 'localhost/tiny', 'sh', '-c', 'echo started'])
    return await medianOf(rounds, async () => {
      const started = exec(inside, ['podman', 'start', '--attach', 'app'], { timeout: SLOW_MS })
      return (await Promise.all([secondsOf(once(started.child.stdout ?? started.child, 'data')), started]))[0]
    })
  } finally {
    host.stdin.end()
    await ended
  }
}

async function secondsOf(work: Promise<unknown>): Promise<number> {
  const begunMs = performance.now()
  await work
  return (performance.now() - begunMs) / 1_000
}

async function medianOf(rounds: number, measure: () => Promise<number>): Promise<number> {
  const values: number[] = []
  while (values.length < rounds) values.push(await measure())
  return median(values)
}
