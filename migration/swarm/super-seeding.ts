/**
 * Super-seeding (as in BEP 16): decides which chunks a source that holds all of an image shows to which receiver, so
 * that each chunk leaves the source once and the receivers exchange it. Pure: time comes in events, randomness from
 * `dice`.
 *
 *   fresh ──shown to one receiver──▶ shown ──the receiver gained it──▶ out
 *     ▲                                │                                │
 *     └── the receiver left or is silent, and no other peer has it ─────┘
 *
 * A receiver reports the chunks that it does not need, and each chunk that it gains, from any peer. For each gain it is
 * shown another fresh chunk, so the fastest receivers are shown most. The number of chunks shown at once is twice its
 * bandwidth-delay product. A chunk that a receiver held from the start is not fresh. A chunk that another peer holds is
 * shown after those that only this source has. A receiver that is alone is shown as much as it gains in a second; what
 * it has not requested of that when a second receiver joins is fresh again. A receiver that fetches by blocks is shown
 * as many chunks as it examines together.
 *
 * When no chunk is fresh, the source sends a chunk again only where that saves time. A site qualifies if it could take
 * more than the other sites send it, and would save a good part of its remaining time or, near the end, of the time
 * spent so far. It is shown what it lacks, rarest first. If it does not request such a chunk, it gets that one from
 * other peers and is shown another. This makes up for receivers whose uplinks are too slow together, and for a receiver
 * that keeps its chunks to itself. A receiver that gained nothing for LATE_MS_MIN is shown what it lacks even if its
 * site holds that.
 *
 * Invariant: a chunk that a receiver lacks is shown when no responsive receiver holds it or was shown it and no other
 * chunk is fresh. A receiver's death delays its chunks by a timeout (`silenceLimitMs`) and a tick, or not at all when
 * its channel closes.
 *
 * If second copies were sent sooner, all sites would wait in the source's queue. If a lone receiver were shown everything
 * after one round trip, it would fetch from the source what later receivers hold.
 */
import type { PeerId } from '../../protocols/ids.ts'
import {
  IN_FLIGHT_BYTES_MIN,
  LATE_MS_MIN,
  LEND_CHUNKS_MIN,
  PRINTS_CHUNKS_MAX,
  REQUESTS_PER_SOURCE_MAX,
} from '../../protocols/limits.ts'
import { isSet, set } from '../../protocols/swarm/have-map.ts'
import { isInShare } from './chunk-shares.ts'
import {
  unmarkShown,
  type Site,
  addGain,
  isUnseen,
  addReceiver,
  removeReceiver,
  removeChunk,
  markShown,
  type Rate,
  type Receiver,
  type SuperSeeding,
  setResponsive,
} from './receivers.ts'

/** The number of chunks announced to a downloader whose rate is unknown: one in flight and one queued behind it. */
const SHOWN_MIN = 2
/** The time allowed from a chunk's arrival to the receiver's report of it, including disk I/O at both ends. */
const ANSWER_MS = 250
/**
 * The source announces the minimum number of chunks to a slow receiver only while fewer than this many chunks are
 * announced to all receivers together. With more than half as many receivers, they take turns.
 */
const SHOWN_TOTAL = 32
/** To a sole receiver, the source announces as many chunks as the receiver downloads in this time. */
const ALONE_MS = 1_000
/**
 * Once a sole receiver has reported what it needs, the source announces this many times the chunks that its first
 * requests take. If a second receiver joins, that receiver gets the chunks that were not requested.
 */
const ALONE_SHOWN = 8
/**
 * The least time that sending chunks twice must save, as a fraction of the time spent so far. Near the end a smaller
 * saving is not worth the traffic, and all sites that need help would compete.
 */
const HELP_SHARE = 0.08
const HELP_MS_MIN = LATE_MS_MIN
/**
 * A site is behind if it lacks more than this share of the image when every chunk has been handed out to some receiver.
 * The source sends it duplicate chunks whenever that saves BEHIND_SAVED_SHARE of its remaining time, until it lacks
 * less than STILL_BEHIND_SHARE. Among equal sites none is so far behind.
 */
const BEHIND_SHARE = 1 / 4
const STILL_BEHIND_SHARE = 1 / 16
const BEHIND_SAVED_SHARE = 0.2
/** A chunk that another source holds counts as held by this many receivers: that source's whole uplink serves them. */
const ELSEWHERE_HOLDERS = 2
/** How often rates are measured. */
const RATE_MS = 250
/** Weight of a new measurement: a receiver's rate covers about a second, a site's some seconds. */
const RATE_WEIGHT = 0.25
const SITE_RATE_WEIGHT = 0.05
/**
 * A site's best rate decays by this factor with each measurement: a link that became slower is noticed after a minute.
 */
const BEST_DECAY = 0.998
/**
 * How long a receiver may be silent before it gets its first chunk, which may queue behind those of all other
 * receivers. On a slow link the limit is twice the shortest time that any receiver needed for its first chunk. While no
 * receiver has a chunk, the link itself is slow.
 */
const FIRST_CHUNK_MS = 2_000
const NEIGHBOURS_FACTOR = 4
/**
 * The number of random picks that try to find a chunk that is not handed out yet, among the chunks that the receiver
 * fetches for its site.
 */
const SHARE_TRIES = 16
/** The number of candidates among which the rarest chunk is picked. */
const SAMPLE_SIZE = 256

export type Event =
  /** A receiver has joined. If its `site` is undefined, it counts as a site of its own. */
  | {
      readonly kind: 'receiver'
      readonly key: number
      readonly peer: PeerId
      readonly site: string | undefined
    }
  /** Bit i of `bits` is set if the receiver does not need chunk `from + i`. `last` marks the report's final section. */
  | {
      readonly kind: 'needs-not'
      readonly key: number
      readonly from: number
      readonly count: number
      readonly bits: Uint8Array
      readonly last: boolean
    }
  /** Bit i of `bits` is set if another source of this receiver holds chunk `from + i`. */
  | {
      readonly kind: 'elsewhere'
      readonly key: number
      readonly from: number
      readonly count: number
      readonly bits: Uint8Array
    }
  | { readonly kind: 'gained' | 'wanted'; readonly key: number; readonly indexes: readonly number[] }
  /** The receiver fetches only the 4 KiB blocks that it lacks, instead of whole chunks (decision 13). */
  | { readonly kind: 'by-blocks'; readonly key: number }
  | { readonly kind: 'gone'; readonly key: number }
  /** This source turned out not to hold the chunk. */
  | { readonly kind: 'lost'; readonly index: number }
  | { readonly kind: 'tick' }

export type Effect = { readonly kind: 'show'; readonly key: number; readonly indexes: number[] }

/** Advances `seeding` by one event; returns which chunks to show to which receiver. */
export function step(seeding: SuperSeeding, event: Event, nowMs: number): Effect[] {
  if (event.kind === 'tick') return measureRates(seeding, nowMs)
  if (event.kind === 'lost') {
    removeChunk(seeding, event.index)
    return showAll(seeding, nowMs)
  }
  if (event.kind === 'receiver') return show(seeding, addReceiver(seeding, event, nowMs), nowMs)
  const receiver = seeding.receivers.get(event.key)
  if (receiver === undefined) return []
  if (event.kind === 'gone') {
    removeReceiver(seeding, receiver)
    return showAll(seeding, nowMs)
  }
  receiver.lastMessageMs = nowMs
  const { missing } = receiver
  if (receiver.isSilent) setResponsive(seeding, receiver, true)
  switch (event.kind) {
    case 'needs-not':
      if (receiver.rttMs === 0) receiver.rttMs = nowMs - receiver.joinedMs
      for (let i = 0; i < event.count; i++)
        if (isSet(event.bits, i)) addGain(seeding, receiver, event.from + i, nowMs)
      receiver.hasReported ||= event.last
      break
    case 'elsewhere':
      for (let i = 0; i < event.count; i++)
        if (isSet(event.bits, i) && seeding.holders[event.from + i] === 0)
          set(seeding.elsewhere, event.from + i)
      break
    case 'gained':
      if (event.indexes.length === 0) break
      receiver.longestGapMs = Math.max(nowMs - receiver.lastGainMs, receiver.longestGapMs * 0.98)
      receiver.lastGainMs = nowMs
      for (const index of event.indexes)
        if (addGain(seeding, receiver, index, nowMs)) receiver.site.rate.count++
      seeding.fastestFirstMs = Math.min(seeding.fastestFirstMs, nowMs - receiver.joinedMs)
      receiver.gains += missing - receiver.missing
      break
    case 'by-blocks':
      receiver.usesBlocks = true
      break
    case 'wanted':
      for (const index of event.indexes)
        if (index < seeding.chunks && !isSet(receiver.held, index) && !isSet(seeding.lost, index)) {
          markShown(seeding, receiver, index, nowMs)
          receiver.requested.add(index)
        }
  }
  return [
    ...show(seeding, receiver, nowMs),
    ...(seeding.shownCount < SHOWN_TOTAL ? showAll(seeding, nowMs) : []),
  ]
}

// Time -------------------------------------------------------------------------------------------------------------

function measureRates(seeding: SuperSeeding, nowMs: number): Effect[] {
  const ms = nowMs - seeding.measuredMs
  if (ms >= RATE_MS) {
    seeding.measuredMs = nowMs
    for (const site of seeding.sites.values()) {
      measure(site.rate, ms, SITE_RATE_WEIGHT)
      measure(site.exchangeRate, ms, SITE_RATE_WEIGHT)
      site.bestPerMs = Math.max(site.bestPerMs * BEST_DECAY, site.rate.perMs)
    }
    for (const { rate } of seeding.receivers.values()) measure(rate, ms, RATE_WEIGHT)
  }
  for (const receiver of seeding.receivers.values()) {
    declineLate(seeding, receiver, nowMs)
    if (
      !receiver.isSilent &&
      receiver.shown.size > 0 &&
      nowMs - receiver.lastMessageMs > silenceLimitMs(seeding, receiver)
    )
      setResponsive(seeding, receiver, false)
  }
  return showAll(seeding, nowMs)
}

/**
 * Withdraws the announced ("shown") chunks that the receiver has not requested in time and that other receivers hold.
 * It gets those chunks from them, so it can be shown other chunks instead.
 */
function declineLate(seeding: SuperSeeding, receiver: Receiver, nowMs: number): void {
  const { requested, declined, shown, rttMs } = receiver
  for (const [index, shownMs] of shown)
    if (
      !requested.has(index) &&
      nowMs - shownMs > rttMs + ANSWER_MS &&
      (seeding.holders[index] as number) > 0
    ) {
      declined.add(index)
      unmarkShown(seeding, receiver, index)
    }
}

function measure(pace: Rate, ms: number, weight: number): void {
  pace.perMs += (pace.count / ms - pace.perMs) * weight
  pace.count = 0
}

/** Returns how long a receiver may be silent: usually one and a half times its longest recent gap between chunks. */
function silenceLimitMs({ fastestFirstMs }: SuperSeeding, { longestGapMs, hasReported }: Receiver): number {
  if (!hasReported) return FIRST_CHUNK_MS
  return longestGapMs === 0
    ? Math.max(FIRST_CHUNK_MS, 2 * fastestFirstMs)
    : Math.max(LATE_MS_MIN, 1.5 * longestGapMs)
}

// Showing ----------------------------------------------------------------------------------------------------------

function showAll(seeding: SuperSeeding, nowMs: number): Effect[] {
  return [...seeding.receivers.values()].flatMap((receiver) => show(seeding, receiver, nowMs))
}

function show(seeding: SuperSeeding, receiver: Receiver, nowMs: number): Effect[] {
  if (receiver.isSilent || receiver.missing === 0) return []
  const indexes: number[] = []
  while (roomOf(seeding, receiver, nowMs) > 0) {
    const index = pickFresh(seeding, receiver) ?? pickHelp(seeding, receiver, nowMs)
    if (index === undefined) break
    markShown(seeding, receiver, index, nowMs)
    indexes.push(index)
  }
  if (indexes.length === 0) return []
  // Moves the receiver to the end of the map, so that receivers take turns.
  seeding.receivers.delete(receiver.key)
  seeding.receivers.set(receiver.key, receiver)
  return [{ kind: 'show', key: receiver.key, indexes }]
}

function roomOf(
  { receivers, chunkBytes, shownCount }: SuperSeeding,
  receiver: Receiver,
  nowMs: number,
): number {
  const { rate, delayMs, rttMs, shown, joinedMs, gains } = receiver
  // The receiver's delay is capped, because time queued behind other receivers' chunks is not latency of the link.
  // Announcing more chunks to cover that time would make all receivers wait longer.
  const product = Math.ceil(2 * rate.perMs * Math.min(delayMs, rttMs + ANSWER_MS))
  // With several receivers, only one chunk is announced to each until its first chunk has arrived, because chunks sent
  // side by side all arrive late.
  const minEach = gains === 0 && receivers.size > 2 ? 1 : SHOWN_MIN
  const min = shownCount < SHOWN_TOTAL ? minEach : 0
  // A super-seeding source first announces enough chunks to a sole receiver for its first requests, and more after a
  // round trip without a second receiver. Then it announces as many as the receiver has gained, which doubles each
  // round trip, up to what it gains in one second.
  const first = ((receiver.hasReported ? ALONE_SHOWN : 1) * IN_FLIGHT_BYTES_MIN) / chunkBytes
  const share = ALONE_MS / Math.max(ALONE_MS, nowMs - joinedMs)
  const alone = receivers.size > 1 ? 0 : Math.max(first, Math.floor(gains * share))
  // Blocks of many chunks are compressed together, so a sole receiver is offered as many chunks as it examines at once.
  if (receiver.usesBlocks)
    return (receivers.size > 1 ? Math.max(LEND_CHUNKS_MIN, product) : 2 * PRINTS_CHUNKS_MAX) - shown.size
  return Math.min(REQUESTS_PER_SOURCE_MAX, Math.max(min, product, alone)) - shown.size
}

/** Picks a random chunk that no receiver holds or was offered, preferring the chunks that only this source has. */
function pickFresh(seeding: SuperSeeding, receiver: Receiver): number | undefined {
  return pickFrom(seeding, seeding.fresh, receiver) ?? pickFrom(seeding, seeding.deferred, receiver)
}

function pickFrom(seeding: SuperSeeding, list: number[], receiver: Receiver): number | undefined {
  const { isListed, dice } = seeding
  while (list.length > 0) {
    let at = Math.floor(dice() * list.length)
    for (let tries = SHARE_TRIES; tries > 0 && !isOwnShare(receiver, list[at] as number); tries--)
      at = Math.floor(dice() * list.length)
    const index = list[at] as number
    const last = list.pop() as number
    if (at < list.length) list[at] = last
    if (list === seeding.fresh && isSet(seeding.elsewhere, index)) {
      seeding.deferred.push(index)
      continue
    }
    isListed[index >> 3] = (isListed[index >> 3] as number) & ~(0x80 >> (index & 7))
    if (isUnseen(seeding, index) && !isSet(seeding.lost, index)) return index
  }
  return undefined
}

/**
 * Picks a chunk to send a second time because the receiver's site would wait too long for it. It takes the rarest chunk
 * in a sample that starts at a random index.
 */
function pickHelp(seeding: SuperSeeding, receiver: Receiver, nowMs: number): number | undefined {
  const { site } = receiver
  if (!receiver.hasReported) return undefined
  const isStalled = nowMs - receiver.lastGainMs > stallMs(receiver)
  if (!isStalled && !needsHelp(seeding, site, nowMs)) return undefined
  const lacked = isStalled ? receiver.held : site.held
  let best: number | undefined
  let at = Math.floor(seeding.dice() * seeding.chunks)
  for (let left = seeding.chunks, seen = 0; left > 0 && seen < SAMPLE_SIZE; left--, at++) {
    if (at >= seeding.chunks) at = 0
    if (isSet(lacked, at) || isSet(seeding.lost, at)) continue
    if (receiver.shown.has(at) || receiver.declined.has(at)) continue
    if (!isStalled && !isOwnShare(receiver, at)) continue
    // A chunk that was announced to another receiver of the site is skipped, because it will reach the site anyway.
    if (!isStalled && [...site.receivers].some(({ shown, isSilent }) => !isSilent && shown.has(at))) continue
    seen++
    if (best === undefined || weight(seeding, at) < weight(seeding, best)) best = at
  }
  return best
}

/**
 * Returns how long a receiver of a super-seeded image may go without a new chunk before it counts as stalled. The time
 * is longer if its site has other receivers, for which it may be waiting.
 */
const stallMs = ({ longestGapMs, site }: Receiver): number =>
  Math.max(LATE_MS_MIN, 1.5 * longestGapMs) * (site.receivers.size > 1 ? NEIGHBOURS_FACTOR : 1)

/** Returns whether this receiver, and not another receiver of its site, is responsible for fetching the chunk. */
const isOwnShare = ({ site, hash }: Receiver, index: number): boolean =>
  isInShare(hash, index, site.receivers, ({ isSilent }) => !isSilent)

const weight = ({ holders, shownTo, elsewhere }: SuperSeeding, index: number): number =>
  (holders[index] as number) + (shownTo[index] as number) + (isSet(elsewhere, index) ? ELSEWHERE_HOLDERS : 0)

function needsHelp(seeding: SuperSeeding, site: Site, nowMs: number): boolean {
  const { missing, rate, exchangeRate, bestPerMs, receivers } = site
  if (missing === 0) return false
  if (rate.perMs === 0) return [...receivers].every(({ lastGainMs }) => nowMs - lastGainMs > LATE_MS_MIN)
  const savedMs = missing / exchangeRate.perMs - missing / bestPerMs
  site.isBehind = missing > (site.isBehind ? STILL_BEHIND_SHARE : BEHIND_SHARE) * seeding.chunks
  // The site's download rate so far does not predict its rate for the remaining chunks, because peers that hold much of
  // the image may all lack the same chunks.
  const isWorthIt = site.isBehind && savedMs > BEHIND_SAVED_SHARE * (missing / bestPerMs)
  return savedMs > (isWorthIt ? HELP_MS_MIN : Math.max(HELP_MS_MIN, HELP_SHARE * (nowMs - seeding.startedMs)))
}
