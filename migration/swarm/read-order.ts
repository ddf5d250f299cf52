/**
 * Orders the chunks of an image on which a guest already runs. The picker (picker.ts) requests them in this order,
 * instead of the rarest first:
 *
 *   1. the chunks that the guest has missed, at once and beyond the request budget
 *   2. the chunks that an earlier boot of the same disk has read, in that boot's order
 *   3. the chunks behind the last miss, because guests read on where they are
 *
 * A missed chunk queues behind all chunks that were requested before it. So fewer other chunks are requested while a
 * guest misses chunks. The functions are pure.
 */
import { isSet } from '../../protocols/swarm/have-map.ts'
import { mayRequest } from './chunk-choice.ts'
import { type DownloadState, HERE, NEEDED, relist, updateChunk } from './download-state.ts'
import { expectedMs, type Source } from './source.ts'

export type ReadOrder = {
  /** The missed chunks that have not arrived yet, oldest first. */
  readonly missed: Set<number>
  /** The missed chunks that the download had counted as held, because another chunk of the image has the same content. */
  readonly repeated: Set<number>
  readonly recorded: readonly number[]
  /** The position in `recorded` before which every chunk has been requested. */
  recordedAt: number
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

export const newReadOrder = (recorded: readonly number[]): ReadOrder => ({
  missed: new Set(),
  repeated: new Set(),
  recorded,
  recordedAt: 0,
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

/** Returns how many chunks may be requested from a source whose link takes `budget`, which is twice what fills the link. */
export function budgetWithin(order: ReadOrder, budget: number, nowMs: number): number {
  if (!isRead(order, nowMs)) return order.isOtherRead ? 1 : budget
  return Math.ceil(budget / 2)
}

/** Returns the next chunk in the order that may be requested from the source. */
export function nextInOrder(download: DownloadState, order: ReadOrder, source: Source): number | undefined {
  const { recorded } = order
  const first = (from: number, end: number, indexAt: (at: number) => number): number | undefined => {
    for (let at = from, tried = 0; at < end && tried < WINDOW; at++) {
      const index = indexAt(at)
      if (!isUnrequested(download, index)) continue
      if (canSend(source, index) && mayRequest(download, source, index)) return index
      tried++
    }
    return undefined
  }
  while (order.recordedAt < recorded.length && !isUnrequested(download, recorded[order.recordedAt] ?? 0))
    order.recordedAt++
  const expected = first(order.recordedAt, recorded.length, (at) => recorded[at] ?? 0)
  if (expected !== undefined || download.free === 0) return expected
  // The search wraps round at the end of the disk. It ends, because some chunk is free.
  while (!isUnrequested(download, order.behind)) order.behind = (order.behind + 1) % download.chunks
  return first(order.behind, Math.min(download.chunks, order.behind + WINDOW), (at) => at)
}

const isUnrequested = ({ due, state }: DownloadState, index: number): boolean =>
  state[index] === NEEDED && due[index] === 0

const canSend = ({ have, requests }: Source, index: number): boolean =>
  isSet(have, index) && !requests.has(index)
