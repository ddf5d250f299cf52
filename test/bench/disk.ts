/**
 * The disk of a protected VM under the load of a database, beside a plain qcow2 file (disk/scene.ts). Each commit writes a block of a log
 * and random blocks, and flushes them. The host sends a replica every 30 s, and each case lasts until two merges have ended.
 *
 * At 300 IOPS a guest needs a quarter of an hour to cause a merge. Unless the run is `--full`, that case skips most of this time:
 *
 *   three points ─▶ fill the overlay at full speed ─▶ wait for the fill's replica ─▶ commit until the merge ends ─▶ fill again …
 *
 * A fill and the wait after it are not judged. They stand for the time in which the guest would have written as many random blocks, and
 * the second and third point stand in for that time: the peer is charged at their rate, and their commits count that many times more. So
 * the CPU figure and the percentiles are estimates, which `--full` checks.
 *
 * `--data FOLDER` keeps the loop device's file for the next run. Standard error shows the slowest commits among the points and the steps of
 * merges. At the end the replica is compared with the disk.
 */
import { existsSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { mergeSizesOf, needOf } from '../../node/drivers/qemu/disks/merging/policy.ts'
import { until } from '../e2e/support.ts'
import { type Bench, lower, median, type Options, type Row, row } from './bench.ts'
import type { Commit, Pattern } from './disk/load.ts'
import { Scene } from './disk/scene.ts'

const MIB = 1024 ** 2
const BLOCK_BYTES = 4_096
const COMMIT_MS = 10
const LIMIT_MS = 3_600_000
const FLUSHED_WRITES = 2_000
/** The overlay's share of the data while the disk is read. With a little more, a disk at rest is merged. */
const READ_OVERLAY_SHARE = 0.045
const READ_ROUNDS = 3
const FILL: Pattern = { hasLog: false, randomBlocks: 64, isFlushed: false, everyMs: 0 }

type Sizes = {
  readonly mib: number
  readonly pointSeconds: number
  readonly plainSeconds: number
  readonly merges: number
}
const SIZES: Sizes = { mib: 2_048, pointSeconds: 30, plainSeconds: 30, merges: 2 }
const QUICK_SIZES: Sizes = { mib: 256, pointSeconds: 5, plainSeconds: 2, merges: 1 }

type Goals = Pick<Row, 'aim' | 'must'>
type Case = {
  readonly name: string
  readonly blocks: number
  readonly mayFill: boolean
  readonly iops: Goals
  readonly p99?: Goals
  readonly cpu?: Goals
}

const CASES: readonly Case[] = [
  {
    name: '300 IOPS',
    blocks: 3,
    mayFill: true,
    iops: { must: 0.85, aim: 0.97 },
    p99: { must: 3, aim: 1.3 },
    cpu: { must: 0.15, aim: 0.03 },
  },
  { name: '2000 IOPS', blocks: 20, mayFill: false, iops: { must: 0.55, aim: 0.9 } },
]

/** A time of commits without a break. Each of its commits counts `weight` times. */
type Part = { readonly commits: readonly Commit[]; readonly weight: number }
type Measured = { readonly parts: Part[]; readonly cpuPerMib: number; readonly holderCpuPerMib: number }

/** What a fill and the wait after it have written and cost, and the commits and the CPU time for which they stand. */
type Fill = Readonly<Record<'writtenBytes' | 'cpuSeconds' | 'commits' | 'chargedSeconds', number>>

export const disk: Bench = async (options) => {
  if (process.getuid?.() !== 0 || !existsSync('/dev/fuse'))
    return { rows: [], note: 'It needs root, loop devices and FUSE.', impossible: true }
  const { data, full, only = '', print, quick } = options
  const sizes = quick ? QUICK_SIZES : SIZES
  const cases = CASES.filter(({ name }) => name.startsWith(only))
  await using scene = await Scene.open(sizes.mib, data, print)
  const rows = cases[0] === CASES[0] || only === 'files' ? await measureFiles(scene, sizes, print) : []
  const onPlain = async (): Promise<Part[]> => {
    const parts: Part[] = []
    for (const each of cases)
      parts.push(once(await scene.plain.write(patternOf(each), () => sleep(1_000 * sizes.plainSeconds))))
    return parts
  }
  if (cases.length > 0) {
    // The plain file runs before and after, because the speed of a machine drifts.
    const before = await onPlain()
    await scene.protect(sizes.pointSeconds)
    const measured: Measured[] = []
    for (const each of cases) measured.push(await measureCase(scene, each, sizes, options))
    await scene.checkReplica()
    const after = await onPlain()
    for (const [at, each] of cases.entries())
      rows.push(...rowsOf(each, measured[at] as Measured, [before[at], after[at]] as Part[], print))
  }
  const filled = full
    ? ''
    : ' At 300 IOPS the overlay is filled close to the merge threshold beforehand, and the skipped commits count with the times and the CPU time of commits between merges.'
  const note =
    `${sizes.mib} MiB on ext4 on a loop device, through QEMU's FUSE export; a replica every ${sizes.pointSeconds} s to a peer with ` +
    `its data in memory.${filled}`
  return { rows, note }
}

const once = (commits: readonly Commit[]): Part => ({ commits, weight: 1 })

const patternOf = ({ blocks }: Case): Pattern => ({
  hasLog: true,
  randomBlocks: blocks - 1,
  isFlushed: true,
  everyMs: COMMIT_MS,
})

/** Measures what the files of a disk cost without points: first writes that are flushed one by one, and reads with a cold cache. */
async function measureFiles(scene: Scene, { mib }: Sizes, print: Options['print']): Promise<Row[]> {
  const { device, ours, plain, timeline } = scene
  const count = Math.min(FLUSHED_WRITES, mib)
  const kibPerFlush: number[] = []
  for (const load of [ours, plain]) {
    const before = await device.writtenBytes()
    await load.write({ ...FILL, randomBlocks: 1, isFlushed: true, count })
    kibPerFlush.push(((await device.writtenBytes()) - before) / 1_024 / count)
  }
  const [oursKib = 0, plainKib = 0] = kibPerFlush
  print(`KiB for each flushed write: ${oursKib.toFixed(1)}; plain ${plainKib.toFixed(1)}`)

  const lackingBytes = READ_OVERLAY_SHARE * mib * MIB - timeline.overlayBytes
  await ours.write({ ...FILL, count: lackingBytes / BLOCK_BYTES / FILL.randomBlocks })
  const ratios: number[] = []
  for (let round = 0; round < READ_ROUNDS; round++) {
    await scene.dropCaches()
    const oursSeconds = await ours.secondsToRead()
    const plainSeconds = await plain.secondsToRead()
    print(`MiB read a second: ${(mib / oursSeconds).toFixed(0)}; plain ${(mib / plainSeconds).toFixed(0)}`)
    ratios.push(plainSeconds / oursSeconds)
  }
  const name = 'files, before 300 IOPS'
  return [
    lower(name, 'device_kib_per_flush', oursKib, 'KiB', { must: 40, aim: 12 }),
    higher(name, 'read_over_qcow2', median(ratios), { must: 0.85, aim: 1 }),
  ]
}

async function measureCase(
  scene: Scene,
  each: Case,
  sizes: Sizes,
  { full, print }: Options,
): Promise<Measured> {
  const { device, ours, timeline } = scene
  const began = { atMs: Date.now(), cpu: scene.cpuSeconds(), deviceBytes: await device.writtenBytes() }
  // A merge that an earlier case has begun does not count.
  const lastMerge = timeline.merges + sizes.merges + Number(timeline.state !== 'merged')
  const { parts, fills } =
    each.mayFill && !full
      ? await commitWithFills(scene, each, sizes, lastMerge)
      : { parts: [once(await ours.write(patternOf(each), () => mergeEnds(scene, lastMerge)))], fills: [] }
  const judged = parts.flatMap(({ commits }) => commits)

  const cpu = scene.cpuSeconds()
  const sum = (key: keyof Fill): number => fills.reduce((total, fill) => total + fill[key], 0)
  const mibOf = (commits: number): number => (commits * each.blocks * BLOCK_BYTES) / MIB
  const writtenMib = mibOf(judged.length) + sum('writtenBytes') / MIB
  const perMib = (whose: keyof typeof cpu): number => (cpu[whose] - began.cpu[whose]) / writtenMib
  const deviceRatio = ((await device.writtenBytes()) - began.deviceBytes) / MIB / writtenMib
  for (const line of timeline.lines(began.atMs, judged)) print(line)
  print(
    `${each.name}: ${writtenMib.toFixed(0)} MiB written, ${deviceRatio.toFixed(1)} times that to the device; CPU s per MiB as measured: ` +
      `host ${perMib('host').toFixed(3)}, holder ${perMib('holder').toFixed(3)}, QEMU ${perMib('qemu').toFixed(3)}`,
  )
  const hostSeconds = cpu.host - began.cpu.host - sum('cpuSeconds') + sum('chargedSeconds')
  return {
    parts,
    cpuPerMib: hostSeconds / mibOf(judged.length + sum('commits')),
    holderCpuPerMib: perMib('holder'),
  }
}

const mergeEnds = ({ timeline }: Scene, count: number): Promise<void> =>
  until('a merge', () => timeline.merges >= count, LIMIT_MS)

async function commitWithFills(
  scene: Scene,
  each: Case,
  sizes: Sizes,
  lastMerge: number,
): Promise<{ parts: Part[]; fills: Fill[] }> {
  const { ours, timeline } = scene
  const pattern = patternOf(each)
  const hostCpu = (): number => scene.cpuSeconds().host
  // The first point still compiles the peer's code. Its CPU time counts once, and not for each skipped point.
  const first = await ours.write(pattern, () => sleep(1_000 * sizes.pointSeconds))
  const cpuAtFirst = hostCpu()
  const steady = await ours.write(pattern, () => sleep(2_000 * sizes.pointSeconds))
  const cpuPerCommit = (hostCpu() - cpuAtFirst) / steady.length
  timeline.note(`the next two points took ${(1_000 * cpuPerCommit).toFixed(2)} ms of CPU for each commit`)
  const randomBytesPerCommit = pattern.randomBlocks * BLOCK_BYTES
  const parts = [once(first)]
  const fills: Fill[] = []
  while (timeline.merges < lastMerge) {
    const next = timeline.merges + 1
    if (timeline.state === 'merged') {
      const cpuBefore = hostCpu()
      // The last two points before the merge have their usual size.
      const filledBytes = await fillOverlay(scene, sizes, steady.length * randomBytesPerCommit)
      const { length: settling } = await ours.write(pattern, () => settle(scene))
      timeline.note('commits are judged again')
      const commits = settling + filledBytes / randomBytesPerCommit
      const writtenBytes = filledBytes + settling * each.blocks * BLOCK_BYTES
      fills.push({
        writtenBytes,
        cpuSeconds: hostCpu() - cpuBefore,
        commits,
        chargedSeconds: commits * cpuPerCommit,
      })
    }
    parts.push(once(await ours.write(pattern, () => mergeEnds(scene, next))))
  }
  const skipped = fills.reduce((sum, { commits }) => sum + commits, 0)
  return { parts: [...parts, { commits: steady, weight: 1 + skipped / steady.length }], fills }
}

/** Fills the overlay until a busy guest has `leftBytes` to write before a merge is due. @returns The bytes that were written. */
async function fillOverlay({ ours, timeline }: Scene, { mib }: Sizes, leftBytes: number): Promise<number> {
  const facts = { baseBytes: mib * MIB, isShared: false, spareBytes: Infinity, isBusy: true }
  const isFull = (): boolean =>
    timeline.state !== 'merged' ||
    needOf({ ...facts, coveredBytes: timeline.overlayBytes + leftBytes }, mergeSizesOf()) !== undefined
  timeline.note('a fill begins')
  const commits = await ours.write(FILL, () => until('a full overlay', isFull, LIMIT_MS))
  timeline.note('the fill ends')
  return commits.length * FILL.randomBlocks * BLOCK_BYTES
}

/** Waits until the holder has what a fill has written, or a merge begins. */
async function settle(scene: Scene): Promise<void> {
  const over = new AbortController()
  const isMerging = (): boolean => over.signal.aborted || scene.timeline.state !== 'merged'
  await Promise.race([scene.replicaAfter(Date.now(), over.signal), until('a merge', isMerging, LIMIT_MS)])
  over.abort()
}

function rowsOf(each: Case, measured: Measured, plainParts: Part[], print: Options['print']): Row[] {
  const { name } = each
  const ours = summaryOf(measured.parts, each)
  const plain = summaryOf(plainParts, each)
  for (const [whose, { iops, longestMs, p50Ms, p99Ms }] of Object.entries({ ours, plain })) {
    const times = [p50Ms, p99Ms, longestMs].map((ms) => ms.toFixed(1)).join(', ')
    print(`${name}, ${whose}: ${iops.toFixed(0)} IOPS; p50, p99 and longest commit ${times} ms`)
  }
  const stallSeconds = Math.max(0, ours.longestMs - plain.longestMs) / 1_000
  return [
    higher(name, 'iops_over_qcow2', ours.iops / plain.iops, each.iops),
    lower(name, 'p99_over_qcow2', ours.p99Ms / plain.p99Ms, 'x', each.p99),
    lower(name, 'longest_stall_s', stallSeconds, 's', { must: 0.5, aim: 0.1 }),
    lower(name, 'cpu_s_per_mib', measured.cpuPerMib, 's', each.cpu),
    lower(name, 'holder_cpu_s_per_mib', measured.holderCpuPerMib, 's'),
  ]
}

function summaryOf(parts: readonly Part[], { blocks }: Case) {
  const spanMs = (commits: readonly Commit[]): number => {
    const last = commits.at(-1)
    return last === undefined ? 0 : last.atMs + Math.max(COMMIT_MS, last.tookMs) - (commits[0] as Commit).atMs
  }
  const seconds = parts.reduce((sum, { commits, weight }) => sum + weight * spanMs(commits), 0) / 1_000
  const count = parts.reduce((sum, { commits, weight }) => sum + weight * commits.length, 0)
  const slowestFirst = parts
    .flatMap(({ commits, weight }) => commits.map(({ tookMs }) => ({ tookMs, weight })))
    .sort((a, b) => b.tookMs - a.tookMs)
  const at = (share: number): number => {
    let slower = 0
    return slowestFirst.find(({ weight }) => (slower += weight) > (1 - share) * count)?.tookMs ?? Number.NaN
  }
  return { iops: (count * blocks) / seconds, p50Ms: at(0.5), p99Ms: at(0.99), longestMs: at(1) }
}

const higher = (name: string, metric: string, value: number, terms: Goals): Row =>
  row({ case: name, metric, value, unit: 'x', better: 'higher', ...terms })
