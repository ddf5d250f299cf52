/**
 * Orders the chunks of an image on which a guest already runs. The picker (picker.ts) requests them in this order,
 * instead of the rarest first:
 *
 *   1. the chunks that the guest has missed, at once and beyond the request budget
 *   2. the chunks that an earlier boot of the same disk has read, in that boot's order
 *   3. the chunks around the last misses, nearest first, because files that are read together lie together
 *   4. the rest of the disk, from the last miss on
 *
 * A missed chunk queues behind all chunks that were requested before it. So fewer other chunks are requested while a
 * guest misses chunks. The functions are pure.
 */
import { REQUESTS_PER_SOURCE_MAX } from '../../protocols/limits.ts'
import { isSet } from '../../protocols/swarm/have-map.ts'
import { mayRequest } from './chunk-choice.ts'
import { type DownloadState, HERE, NEEDED, relist, updateChunk } from './download-state.ts'
import { budgetOf, expectedMs, type Source } from './source.ts'

export type ReadOrder = {
  /** The missed chunks that have not arrived yet, oldest first. */
  readonly missed: Set<number>
  /** The missed chunks that the download had counted as held, because another chunk of the image has the same content. */
  readonly repeated: Set<number>
  readonly recorded: readonly number[]
  /** The position in `recorded` before which every chunk has been requested. */
  recordedAt: number
  /** The last misses, newest first. */
  readonly recent: number[]
  /** The next chunk behind the last miss. */
  behind: number
  missedMs: number
  /** Whether a guest is reading another image that this peer downloads. download.ts sets it. */
  isOtherRead: boolean
}

/** A guest counts as reading for this long after a miss. A boot has pauses of a second or two between its reads. */
const READING_MS = 3_000
/** The number of unrequested chunks that are tried for a source that lacks the next chunk in the order. */
const WINDOW = 64
/**
 * The number of misses whose neighbours are fetched, and how many chunks behind each miss that covers. Half as many are
 * fetched before it. In the boot of a Debian server, larger numbers prevent no further misses.
 */
const RECENT_MAX = 16
const REACH = 16

export const newReadOrder = (recorded: readonly number[]): ReadOrder => ({
  missed: new Set(),
  repeated: new Set(),
  recorded,
  recordedAt: 0,
  recent: [],
  behind: 0,
  missedMs: -Infinity,
  isOtherRead: false,
})

/** Whether a guest waits for chunks of this image, or is expected to read the chunks that are being requested. */
export const isRead = ({ missedMs, recorded, recordedAt }: ReadOrder, nowMs: number): boolean =>
  nowMs - missedMs < READING_MS || recordedAt < recorded.length

/** Records that a guest needs a chunk that the store lacks. */
export function addMiss(download: DownloadState, order: ReadOrder, index: number, nowMs: number): void {
  if (index >= download.chunks) return
  if (download.state[index] === HERE) {
    updateChunk(download, index, () => (download.state[index] = NEEDED))
    download.needed++
    order.repeated.add(index)
    relist(download, index)
  }
  order.missed.add(index)
  if (order.recent.unshift(index) > RECENT_MAX) order.recent.pop()
  order.behind = index + 1
  order.missedMs = nowMs
}

/** Returns the missed chunks that are not requested yet, and that `source` would deliver before any other source. */
export function missedFor(download: DownloadState, { missed }: ReadOrder, source: Source): number[] {
  const waitOf = (each: Source): number =>
    (expectedMs(each, download.chunkBytes) ?? each.rttMs) + (each.isMetered ? READING_MS : 0)
  const better = download.sources.filter(
    (other) => other.lateSinceMs === undefined && waitOf(other) < waitOf(source),
  )
  return [...missed].filter(
    (index) =>
      isUnrequested(download, index) &&
      canSend(source, index) &&
      !better.some((other) => canSend(other, index)),
  )
}

/**
 * Returns how many chunks of about `frameBytes` may be requested from a source. While a guest reads, that is the least
 * that keeps the link full: the chunks of one round trip, the chunk that is arriving, and the chunk behind it.
 */
export function budgetWithin(order: ReadOrder, source: Source, frameBytes: number, nowMs: number): number {
  if (source.isOnProbation || !isRead(order, nowMs))
    return order.isOtherRead ? 1 : budgetOf(source, frameBytes)
  return Math.min(REQUESTS_PER_SOURCE_MAX, 2 + Math.round((source.bytesPerMs * source.rttMs) / frameBytes))
}

/** Returns the next chunk in the order that may be requested from the source. */
export function nextInOrder(download: DownloadState, order: ReadOrder, source: Source): number | undefined {
  const { recent, recorded } = order
  const isWanted = (index: number): boolean =>
    isUnrequested(download, index) && canSend(source, index) && mayRequest(download, source, index)
  const first = (from: number, end: number, indexAt: (at: number) => number): number | undefined => {
    for (let at = from, tried = 0; at < end && tried < WINDOW; at++) {
      const index = indexAt(at)
      if (isWanted(index)) return index
      if (isUnrequested(download, index)) tried++
    }
    return undefined
  }
  while (order.recordedAt < recorded.length && !isUnrequested(download, recorded[order.recordedAt] ?? 0))
    order.recordedAt++
  const expected = first(order.recordedAt, recorded.length, (at) => recorded[at] ?? 0)
  if (expected !== undefined || download.free === 0) return expected
  const neighbour = neighboursOf(recent).find(isWanted)
  if (neighbour !== undefined) return neighbour
  if (!neighboursOf(recent).some((index) => isUnrequested(download, index))) recent.length = 0
  // The search wraps round at the end of the disk. It ends, because some chunk is free.
  while (!isUnrequested(download, order.behind)) order.behind = (order.behind + 1) % download.chunks
  return first(order.behind, Math.min(download.chunks, order.behind + WINDOW), (at) => at)
}

/** Yields the chunks around the misses, nearest first. An index may lie outside the disk. */
function* neighboursOf(misses: readonly number[]): Generator<number> {
  for (let distance = 1; distance <= REACH; distance++)
    for (const miss of misses) {
      yield miss + distance
      if (distance % 2 === 0) yield miss - distance / 2
    }
}

const isUnrequested = ({ due, state }: DownloadState, index: number): boolean =>
  state[index] === NEEDED && due[index] === 0

const canSend = ({ have, requests }: Source, index: number): boolean =>
  isSet(have, index) && !requests.has(index)
