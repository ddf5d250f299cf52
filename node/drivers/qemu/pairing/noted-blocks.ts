/**
 * Tracks the blocks in which a guest's disks may differ from their copy. Each disk has one or more dirty bitmaps, which
 * QEMU stores in its file when the guest ends:
 *
 *   godwit-copy-<number>-<bytes of the disk>-<copy>
 *
 * A disk that was added or replaced has no bitmap. A disk that has grown differs from the size in the name. After a
 * crash QEMU marks the bitmaps as inconsistent.
 *
 * Invariant: together the bitmaps have each block written since the copy's last flush. So an older bitmap is deleted
 * only after a flush that began when the newest bitmap existed.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { z } from 'zod'
import {
  type Action,
  bitmapAction,
  type DiskNode,
  nodesOf,
  topsAmong,
} from '../disks/captures/dirty-bitmaps.ts'
import type { Qmp } from '../qmp.ts'
import { endJobs, type Export, flush, jobsOf, remove, slotOfDevice, STUCK, whyFailed } from './link-nodes.ts'

export const IS_NOTED = /^godwit-copy-(\d+)-(\d+)-(.+)$/
/** The name of the bitmap on a quorum node that tells the catch-up job which blocks to send. */
const ROUND = 'godwit-round'
/**
 * The number of parallel requests of a catch-up job, instead of QEMU's default of 64. A guest's write may have to wait
 * for these requests, which have up to 1 MiB each.
 */
const WORKERS = 8
const JOB_POLL_MS = 50
/**
 * The synchronous copy's disk counts as hung when no block has been copied for this long. QMP commands that wait for
 * that disk have the same timeout.
 */
const STUCK_MS = 10_000

type Bitmap = DiskNode['dirty-bitmaps'][number] & {
  readonly number: number
  readonly copy: string
  readonly isValid: boolean
}
/** A disk with the dirty bitmaps that track where it may differ from its synchronous copy, oldest bitmap first. */
type Disk = {
  readonly slot: number
  readonly node: string
  readonly bytes: number
  readonly bitmaps: readonly Bitmap[]
}

/**
 * Returns all disks with their dirty bitmaps. CD-ROMs and unused disk slots are included, because the standby's copy of
 * the disks is outdated if one of them has changed.
 */
const disksAmong = (nodes: readonly DiskNode[]): Disk[] =>
  [...topsAmong(nodes)].map(
    ([
      slot,
      {
        'node-name': node,
        image: { 'virtual-size': bytes },
        'dirty-bitmaps': all,
      },
    ]) => {
      const bitmaps = all.flatMap((bitmap) => {
        const [, number, size, copy] = IS_NOTED.exec(bitmap.name) ?? []
        const isValid = !bitmap.inconsistent && Number(size) === bytes
        return copy === undefined ? [] : [{ ...bitmap, number: Number(number), copy, isValid }]
      })
      return { slot, node, bytes, bitmaps: bitmaps.toSorted((a, b) => a.number - b.number) }
    },
  )

const pairedDisks = async (qmp: Qmp, exports: readonly Export[]): Promise<(Disk & Export)[]> => {
  const disks = disksAmong(await nodesOf(qmp))
  return exports.flatMap((each) =>
    disks.filter(({ slot }) => slot === each.slot).map((disk) => ({ ...disk, ...each })),
  )
}

/**
 * Returns the id of the synchronous copy against which all disks track their differences with valid dirty bitmaps, or
 * undefined (`Link.tracks`).
 */
export function trackedAmong(nodes: readonly DiskNode[]): string | undefined {
  const disks = disksAmong(nodes)
  const copy = disks[0]?.bitmaps[0]?.copy
  const isTracked = ({ bitmaps }: Disk): boolean =>
    bitmaps.length > 0 && bitmaps.every((each) => each.isValid && each.copy === copy)
  return disks.every(isTracked) ? copy : undefined
}

export async function track(qmp: Qmp, copy: string): Promise<void> {
  const disks = disksAmong(await nodesOf(qmp))
  await transact(
    qmp,
    disks.flatMap((disk) => [...removing(disk, disk.bitmaps), adding(disk, copy)]),
  )
}

/**
 * Deletes the dirty bitmaps that track the synchronous copy from each disk that has an inconsistent bitmap, because
 * QEMU refuses to grow such a disk.
 */
export const dropInconsistent = (qmp: Qmp, nodes: readonly DiskNode[]): Promise<void> =>
  transact(
    qmp,
    disksAmong(nodes).flatMap((disk) =>
      disk.bitmaps.some(({ inconsistent }) => inconsistent) ? removing(disk, disk.bitmaps) : [],
    ),
  )

const adding = ({ bitmaps, bytes, node }: Disk, copy = bitmaps[0]?.copy): Action =>
  bitmapAction('add', node, `godwit-copy-${(bitmaps.at(-1)?.number ?? 0) + 1}-${bytes}-${copy}`, {
    persistent: true,
  })

const removing = ({ node }: Disk, bitmaps: readonly Bitmap[]): Action[] =>
  bitmaps.map(({ name }) => bitmapAction('remove', node, name))

/** Runs the actions as one QMP transaction, before which QEMU waits for all requests in flight. */
async function transact(qmp: Qmp, actions: readonly Action[]): Promise<void> {
  if (actions.length > 0) await qmp.execute('transaction', { actions })
}

/**
 * Sends the dirty blocks to the standby's synchronous copy, and returns the bytes sent. The guest must already write
 * through its quorum block nodes in QEMU. When this resolves, the copy is equal to the disks and flushed.
 */
export async function sendNoted(
  qmp: Qmp,
  exports: readonly Export[],
  signal: AbortSignal,
  failure: (why: string) => Error,
): Promise<number> {
  const disks = await pairedDisks(qmp, exports)
  await transact(qmp, [...disks.flatMap(sending), ...disks.map((disk) => adding(disk))])
  const bytes = await jobsEnded(qmp, signal, failure)
  await endJobs(qmp)
  await flush(qmp, 'fill', exports)
  await flush(qmp, 'replica', exports)
  signal.throwIfAborted()
  await transact(
    qmp,
    disks.flatMap((disk) => [
      ...removing(disk, disk.bitmaps),
      bitmapAction('remove', `pair${disk.slot}`, ROUND),
    ]),
  )
  for (const { slot } of exports) await remove(qmp, `fill${slot}`)
  return bytes
}

async function jobsEnded(qmp: Qmp, signal: AbortSignal, failure: (why: string) => Error): Promise<number> {
  for (let before = 0, idlePolls = 0; idlePolls * JOB_POLL_MS < STUCK_MS; idlePolls++) {
    const jobs = await jobsOf(qmp)
    const error = jobs.find((job) => job.error !== undefined)?.error
    if (error !== undefined) throw failure(whyFailed(error))
    const sent = jobs.reduce((sum, job) => sum + job['current-progress'], 0)
    if (jobs.every(({ status }) => status === 'concluded')) return sent
    if (sent > before) [before, idlePolls] = [sent, 0]
    await sleep(JOB_POLL_MS, undefined, { signal })
  }
  throw failure(STUCK)
}

function sending({ bitmaps, node, slot }: Disk & Export): Action[] {
  const pair = `pair${slot}`
  const fill = `fill${slot}`
  const merge = { node: pair, target: ROUND, bitmaps: bitmaps.map(({ name }) => ({ node, name })) }
  const job = { 'job-id': fill, device: pair, target: fill, 'filter-node-name': `${pair}-filter` }
  const how = { sync: 'bitmap', bitmap: ROUND, 'bitmap-mode': 'never', 'x-perf': { 'max-workers': WORKERS } }
  return [
    bitmapAction('add', pair, ROUND, { disabled: true }),
    { type: 'block-dirty-bitmap-merge', data: merge },
    { type: 'blockdev-backup', data: { ...job, ...how, 'auto-dismiss': false } },
  ]
}

/** The number of flushes that the guest had completed when each disk got its newest bitmap, by slot. */
export type Flushes = ReadonlyMap<number, number>

/**
 * Drops the blocks written before the previous call from the bitmaps, so that the next catch-up does not send them. The
 * copy is flushed first, which stalls the guest, unless the guest has flushed since that call.
 */
export async function forgetFlushed(
  qmp: Qmp,
  exports: readonly Export[],
  before: Flushes,
  signal: AbortSignal,
): Promise<Flushes> {
  const disks = await pairedDisks(qmp, exports)
  const aged = disks.filter(({ bitmaps }) => bitmaps.length > 1)
  const written = disks.filter(({ bitmaps }) => (bitmaps.at(-1)?.count ?? 0) > 0)
  if (aged.length + written.length === 0) return before
  const now = await flushesOf(qmp)
  const unflushed = aged.filter(({ slot }) => (now.get(slot) ?? 0) <= (before.get(slot) ?? Infinity))
  await flush(qmp, 'replica', unflushed)
  // If the link to the synchronous copy has failed, the older dirty bitmaps must stay, because they hold the write that
  // the copy has refused.
  signal.throwIfAborted()
  await transact(qmp, [
    ...aged.flatMap((disk) => removing(disk, disk.bitmaps.slice(0, -1))),
    ...written.map((disk) => adding(disk)),
  ])
  return flushesOf(qmp)
}

const statsSchema = z.array(
  z.object({ qdev: z.string().optional(), stats: z.object({ flush_operations: z.number() }) }),
)

async function flushesOf(qmp: Qmp): Promise<Flushes> {
  const devices = statsSchema.parse(await qmp.execute('query-blockstats'))
  return new Map(
    devices.flatMap(({ qdev, stats }) => slotOfDevice(qdev).map((slot) => [slot, stats.flush_operations])),
  )
}
