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
  /** Bytes that the source had delivered when this was requested, and when it had: the start of a speed sample. */
  readonly deliveredBefore: number
  readonly deliveredAtMs: number
  /** Number of this request among all requests to the source. */
  readonly order: number
  /** The budget was not used up, so the sample measures this peer's requests and not the link. */
  readonly isUnderBudget: boolean
  /**
   * `overdue`: other sources may be asked once no chunk is without a request. `off`: written off, so other sources are
   * asked at once. The chunk is accepted from this source all the same.
   */
  status: 'due' | 'overdue' | 'off'
}

export type Source = {
  readonly peer: PeerId
  readonly isSameSite: boolean
  /** In another site, which pays for each byte. */
  readonly isMetered: boolean
  /** It super-seeds: a chunk that it shows to this peer it shows to no other peer of this site. */
  superSeeds: boolean
  /** One bit for each chunk of the image: the source holds it. */
  readonly have: Uint8Array
  /** Chunks that may be worth requesting; some may have become useless since, so each is checked when it is picked. */
  readonly candidates: number[]
  /** It holds further chunks for which `candidates` has no room. */
  hasUnlisted: boolean
  /** Where the search for those continues. */
  cursor: number
  readonly requests: Map<number, Request>
  /** New chunks of this source count as progress, and so delay the failure of the download. */
  countsAsProgress: boolean
  deliveredBytes: number
  deliveredAtMs: number
  /** Shortest time from a request to its chunk, ms; until a chunk has arrived, the round trip of the first answer. */
  rttMs: number
  /** 0 until it is measured. */
  bytesPerMs: number
  /** Longest recent time between two deliveries while requests were open, ms. */
  longestGapMs: number
  requestCount: number
  /** Highest `order` that was delivered. */
  newestOrder: number
  /** When a part of a chunk arrived last. */
  partialDataMs: number
  /** Since when it has been silent although requests are open. */
  lateSinceMs: number | undefined
  /**
   * Metered sources are not asked for its chunks. In this site: no source of another site is, nor for its share. Stays true for a
   * while after it became late.
   */
  isReliedOn: boolean
  /** A source that was late gets a single request, not before `probeAtMs`. */
  isOnProbation: boolean
  probeAtMs: number
  /** No candidate can be requested at the moment. */
  isExhausted: boolean
  /** How many chunks may be fetched from it by blocks at once; 0: all come whole. */
  blockCapacity: number
  readonly byBlocks: Set<number>
}

/**
 * Candidates of one source, at most 512 KiB of memory. That is every chunk of an image of up to 16 GiB; of a larger
 * image the list is refilled from the source's bits. The full list of a terabyte would take 32 MiB a source.
 */
const CANDIDATES_MAX = 64 * 1024

/** Adds a chunk that the source holds and that may be worth requesting. */
export function addCandidate(source: Source, index: number): void {
  if (source.candidates.length < CANDIDATES_MAX) source.candidates.push(index)
  else source.hasUnlisted = true
  source.isExhausted = false
}

/** Replaces the candidates by the next ones after the cursor. */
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

/** A budget holds at least what the source sends in this time, however short its round trip is. */
const LEAST_MS = 100
/** But no more than this: enough to keep both ends of a local link busy. */
const LEAST_BYTES = 4 * 1024 * 1024

/** How many chunks of about `frameBytes` may be requested from the source at once, open requests included. */
export function budgetOf(source: Source, frameBytes: number): number {
  if (source.isOnProbation) return 1
  const product = 2 * source.bytesPerMs * source.rttMs + frameBytes
  // Chunks that queue at a slow source might arrive sooner from another one, so the minimum follows the source's speed.
  const least =
    source.bytesPerMs === 0 ? IN_FLIGHT_BYTES_MIN : Math.min(LEAST_BYTES, LEAST_MS * source.bytesPerMs)
  const bytes = Math.min(IN_FLIGHT_BYTES_MAX, Math.max(2 * frameBytes, least, product))
  return Math.min(REQUESTS_PER_SOURCE_MAX, Math.max(1, Math.floor(bytes / frameBytes)))
}

/** How long a chunk requested now would take, ms; undefined until the speed is measured. */
export const expectedMs = (source: Source, frameBytes: number): number | undefined =>
  source.bytesPerMs === 0
    ? undefined
    : source.rttMs + ((source.requests.size + 1) * frameBytes) / source.bytesPerMs

/**
 * How long a source may be silent before it is late: four times what one chunk takes, or one and a half times the
 * longest recent gap (a source that serves many peers sends in bursts).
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

/** The source has answered so many later requests that this one must be lost. */
export const isOvertaken = (source: Source, { order }: Request): boolean =>
  source.newestOrder - order > OVERTAKEN_MAX

/** When the oldest open request was made: the source's silence counts from then. */
export function oldestRequestMs(source: Source, nowMs: number): number {
  for (const { atMs } of source.requests.values()) return atMs
  return nowMs
}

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
  // The first answer measured the link alone; chunks also wait for a disk, which belongs to the round trip.
  const tookMs = Math.max(1, nowMs - asked.atMs)
  source.rttMs = source.bytesPerMs === 0 ? tookMs : Math.min(source.rttMs, tookMs)
  const sample = (source.deliveredBytes - asked.deliveredBefore) / Math.max(1, nowMs - asked.deliveredAtMs)
  // Rise at once, fall slowly; and a sample that too few requests limited must not lower the speed.
  if (sample > source.bytesPerMs) source.bytesPerMs = sample
  else if (!asked.isUnderBudget) source.bytesPerMs += (sample - source.bytesPerMs) / 16
  return asked
}
