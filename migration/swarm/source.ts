/**
 * One source of a download, as the picker sees it: the chunks it holds, its open requests, its measured speed.
 *
 * A source's budget is twice its measured bandwidth-delay product, as in BBR. So the product doubles each round trip
 * until the link is full, and then stays. With a smaller budget TCP's congestion window would shrink between two
 * chunks.
 */
import type { PeerId } from '../../protocols/ids.ts'
import {
  IN_FLIGHT_BYTES_MAX,
  IN_FLIGHT_BYTES_MIN,
  LATE_MS_MIN,
  REQUESTS_PER_SOURCE_MAX,
} from '../../protocols/limits.ts'
import { isSet } from '../../protocols/swarm/have-map.ts'

export type Request = {
  readonly atMs: number
  /**
   * The total bytes that the source had delivered when this request was made. With `deliveredAtMs` it marks the start
   * of a speed sample.
   */
  readonly deliveredBefore: number
  readonly deliveredAtMs: number
  /** Number of this request among all requests to the source. */
  readonly order: number
  /**
   * Whether the request budget was far from full. The speed sample is then limited by this peer's requests and not by
   * the link.
   */
  readonly isUnderBudget: boolean
  /**
   * An `overdue` chunk may be requested from other sources once every chunk has a request. An `off` request is written
   * off, so other sources are asked at once. In both cases the chunk is still accepted from this source.
   */
  status: 'due' | 'overdue' | 'off'
}

export type Source = {
  readonly peer: PeerId
  readonly isSameSite: boolean
  /** Whether the source is at another site that pays for each byte. */
  readonly isMetered: boolean
  /** Whether the source super-seeds. It then shows each chunk to only one peer of this site. */
  superSeeds: boolean
  /** A bitmap of the image's chunks that the source holds. */
  readonly have: Uint8Array
  /** Chunks that may be worth requesting; some may have become useless since, so each is checked when it is picked. */
  readonly candidates: number[]
  /** Whether the source holds further chunks that did not fit into `candidates`. */
  hasUnlisted: boolean
  /** The chunk index at which the next refill of `candidates` starts. */
  cursor: number
  readonly requests: Map<number, Request>
  /** New chunks of this source count as progress, and so delay the failure of the download. */
  countsAsProgress: boolean
  deliveredBytes: number
  deliveredAtMs: number
  /**
   * The shortest time from a request to its chunk. Until a chunk has arrived, it is the round-trip time of the first
   * answer.
   */
  rttMs: number
  /** The source's measured speed, or 0 until it is measured. */
  bytesPerMs: number
  /** The longest recent time between two deliveries while requests were open. */
  longestGapMs: number
  requestCount: number
  /** The highest `order` of any request that the source has answered. */
  newestOrder: number
  /** When a part of a chunk arrived last. */
  partialDataMs: number
  /** The time at which the source was marked late, because it was silent with open requests. */
  lateSinceMs: number | undefined
  /**
   * Whether the chunk picker counts on this source. Metered sources are then not asked for its chunks. If it is at this
   * site, no other site is asked for its chunks, or for the share of the chunks that it is to fetch for this site. The
   * flag stays true for a while after the source becomes late with its answers.
   */
  isReliedOn: boolean
  /** A source that was late gets a single request, not before `probeAtMs`. */
  isOnProbation: boolean
  probeAtMs: number
  /** Whether none of the source's chunks can be requested at the moment. */
  isExhausted: boolean
  /** The most chunks whose missing blocks may be fetched from the source at once. With 0, all chunks are fetched whole. */
  blockCapacity: number
  readonly byBlocks: Set<number>
}

/**
 * The most candidates of one source, which take 512 KiB of memory. That covers every chunk of an image of up to 16 GiB.
 * For a larger image, the list is refilled from the source's bitmap. The full list for a terabyte would take 32 MiB for
 * each source.
 */
const CANDIDATES_MAX = 64 * 1024

/** Adds a chunk that the source holds and that may be worth requesting. */
export function addCandidate(source: Source, index: number): void {
  if (source.candidates.length < CANDIDATES_MAX) source.candidates.push(index)
  else source.hasUnlisted = true
  source.isExhausted = false
}

/**
 * Refills the list of chunks that may be requested from a source, from its bitmap of held chunks, starting at its
 * cursor.
 */
export function refillCandidates(source: Source, chunks: number, isWanted: (index: number) => boolean): void {
  const { candidates, have } = source
  candidates.length = 0
  for (let left = chunks; left > 0; left--) {
    const index = source.cursor
    if (candidates.length === CANDIDATES_MAX) return
    // Skip eight chunks at once where the source holds none of them.
    const skips = (index & 7) === 0 && have[index >> 3] === 0 ? Math.min(8, chunks - index) : 1
    source.cursor = index + skips >= chunks ? 0 : index + skips
    left -= skips - 1
    if (skips === 1 && isSet(have, index) && isWanted(index)) candidates.push(index)
  }
  source.hasUnlisted = false
}

export const newSource = (
  peer: PeerId,
  isSameSite: boolean,
  chunks: number,
  rttMs: number,
  isMetered = false,
): Source => ({
  peer,
  isSameSite,
  isMetered,
  superSeeds: false,
  have: new Uint8Array(Math.ceil(chunks / 8)),
  candidates: [],
  hasUnlisted: false,
  cursor: 0,
  requests: new Map(),
  countsAsProgress: true,
  deliveredBytes: 0,
  deliveredAtMs: 0,
  rttMs,
  bytesPerMs: 0,
  longestGapMs: 0,
  requestCount: 0,
  newestOrder: 0,
  partialDataMs: 0,
  lateSinceMs: undefined,
  isReliedOn: true,
  isOnProbation: false,
  probeAtMs: 0,
  isExhausted: true,
  blockCapacity: 0,
  byBlocks: new Set(),
})

/** A source's request budget covers at least what the source sends in this time, however short its round trip is. */
const LEAST_MS = 100
/**
 * The upper limit on the minimum request budget that LEAST_MS gives a download's source. It is enough to keep both ends
 * of a local link busy.
 */
const LEAST_BYTES = 4 * 1024 * 1024

/** Returns how many chunks of about `frameBytes` may be requested from the source at once, open requests included. */
export function budgetOf(source: Source, frameBytes: number): number {
  if (source.isOnProbation) return 1
  const product = 2 * source.bytesPerMs * source.rttMs + frameBytes
  // Chunks that queue at a slow source might arrive sooner from another one, so the minimum of open requests follows
  // the source's speed.
  const least =
    source.bytesPerMs === 0 ? IN_FLIGHT_BYTES_MIN : Math.min(LEAST_BYTES, LEAST_MS * source.bytesPerMs)
  const bytes = Math.min(IN_FLIGHT_BYTES_MAX, Math.max(2 * frameBytes, least, product))
  return Math.min(REQUESTS_PER_SOURCE_MAX, Math.max(1, Math.floor(bytes / frameBytes)))
}

/** Returns how long a newly requested chunk would take to arrive, or undefined until the source's speed is measured. */
export const expectedMs = (source: Source, frameBytes: number): number | undefined =>
  source.bytesPerMs === 0
    ? undefined
    : source.rttMs + ((source.requests.size + 1) * frameBytes) / source.bytesPerMs

/**
 * Returns how long a source may be silent before it is late: four times what one chunk takes, or one and a half times
 * the longest recent gap (a source that serves many peers sends in bursts).
 */
export function silenceLimitMs(source: Source, frameBytes: number): number {
  const oneMs = source.rttMs + (source.bytesPerMs === 0 ? 0 : frameBytes / source.bytesPerMs)
  return Math.max(LATE_MS_MIN, 4 * oneMs, 1.5 * source.longestGapMs)
}

export function addRequest(source: Source, index: number, budget: number, nowMs: number): void {
  const idle = source.requests.size === 0
  source.requests.set(index, {
    atMs: nowMs,
    deliveredBefore: source.deliveredBytes,
    deliveredAtMs: idle ? nowMs : Math.max(source.deliveredAtMs, oldestRequestMs(source, nowMs)),
    order: source.requestCount++,
    isUnderBudget: source.requests.size + 1 < budget / 2,
    status: 'due',
  })
}

/** A source reads several chunks at once, so it may answer this many later requests before an earlier one. */
const OVERTAKEN_MAX = 32

/** Returns whether the source has answered so many later requests that this request must be lost. */
export const isOvertaken = (source: Source, { order }: Request): boolean =>
  source.newestOrder - order > OVERTAKEN_MAX

/** Returns the time of the oldest open request, from which the source's silence is counted. */
export function oldestRequestMs(source: Source, nowMs: number): number {
  for (const { atMs } of source.requests.values()) return atMs
  return nowMs
}

/** A chunk has waited in a queue if it took more than this many of the source's shortest round trips. */
const QUEUED_TRIPS = 1.5

/** Updates the measured speed and round trip with a delivered chunk. */
export function recordDelivery(
  source: Source,
  index: number,
  bytes: number,
  nowMs: number,
): Request | undefined {
  const asked = source.requests.get(index)
  const gapMs = nowMs - Math.max(source.deliveredAtMs, oldestRequestMs(source, nowMs))
  source.longestGapMs = Math.max(gapMs, source.longestGapMs * 0.98)
  source.deliveredBytes += bytes
  source.deliveredAtMs = nowMs
  source.isOnProbation = false
  if (asked === undefined) return undefined
  source.requests.delete(index)
  source.newestOrder = Math.max(source.newestOrder, asked.order)
  // The first chunk replaces the initial round-trip time. That time measured only the link, but chunks also wait for
  // the source's disk.
  const tookMs = Math.max(1, nowMs - asked.atMs)
  source.rttMs = source.bytesPerMs === 0 ? tookMs : Math.min(source.rttMs, tookMs)
  const sample = (source.deliveredBytes - asked.deliveredBefore) / Math.max(1, nowMs - asked.deliveredAtMs)
  // The speed estimate rises at once and falls slowly. A sample does not lower it if the link was not the limit, because
  // too few chunks were requested, or because they were so small that they did not queue.
  const hasQueued = tookMs > QUEUED_TRIPS * source.rttMs
  if (sample > source.bytesPerMs) source.bytesPerMs = sample
  else if (!asked.isUnderBudget && hasQueued) source.bytesPerMs += (sample - source.bytesPerMs) / 16
  return asked
}
