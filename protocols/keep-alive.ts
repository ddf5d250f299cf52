/**
 * Decides when a connection is pinged, and when it is closed. Whatever arrives on it is a sign of life for all
 * protocols.
 *
 *   need      for                                        is pinged
 *   brisk     the own site, open channels, a loud mesh   every PING_EVERY_MS
 *   standing  neighbours, relays, held requests          after KEEP_ALIVE_MS of silence, or when an answer is overdue
 *   spare     all others                                 when an answer is overdue; closed after UNUSED_MS of silence
 *
 * A loud mesh is a mesh that is not in quiet mode. The two ends negotiate nothing: the end that needs a connection
 * pings it before the other one would close it. A peer of an earlier version pings all its connections, and so keeps
 * them.
 */
import assert from 'node:assert/strict'
import type { PeerId } from './ids.ts'
import { DIAL_MS_MAX, KEEP_ALIVE_MS, UNUSED_MS } from './limits.ts'
import { PROTOCOL as SWIM } from './membership/messages.ts'
import type { Neighbours } from './transport.ts'

export type Need = 'brisk' | 'standing' | 'spare'

export type Activity = {
  /**
   * When anything but a SWIM message last arrived. SWIM gossips to any connected peer, which must not keep a connection
   * open.
   */
  usedMs: number
  /** Since when this peer expects an answer; Infinity while it expects none. */
  askedMs: number
  pingedMs: number
}

/** How often `dueOf` is called. */
export const PING_EVERY_MS = 5_000
/**
 * The time after which an answer is overdue: one round trip with a retransmission. A frame that this peer sends sooner
 * after an arrival counts as a reply, and expects no answer.
 */
const ANSWER_MS = 1_000
/** The round trip of a connection that is never silent is measured this often. */
const MEASURE_MS = 1_800_000
/** The idle time after which the other end may close the connection at any moment. */
const EXPIRING_MS = UNUSED_MS - 2 * PING_EVERY_MS
assert(KEEP_ALIVE_MS + 4 * PING_EVERY_MS < EXPIRING_MS)

export const newActivity = (nowMs: number): Activity => ({
  usedMs: nowMs,
  askedMs: Infinity,
  pingedMs: nowMs,
})

export function needOf(
  { near, standing }: Neighbours,
  peer: PeerId,
  use: { hasChannel(): boolean; isHeld(): boolean },
): Need {
  if (standing === undefined || near.has(peer) || use.hasChannel()) return 'brisk'
  return standing.has(peer) || use.isHeld() ? 'standing' : 'spare'
}

export function dueOf(
  { askedMs, pingedMs, usedMs }: Activity,
  need: Need,
  nowMs: number,
): 'ping' | 'close' | undefined {
  if (need === 'brisk' || nowMs - askedMs >= ANSWER_MS) return 'ping'
  if (need === 'spare') return nowMs - usedMs >= UNUSED_MS && askedMs === Infinity ? 'close' : undefined
  return nowMs - usedMs >= KEEP_ALIVE_MS || nowMs - pingedMs >= MEASURE_MS ? 'ping' : undefined
}

export function heard(activity: Activity, protocol: string, nowMs: number): void {
  activity.askedMs = Infinity
  if (protocol !== SWIM) activity.usedMs = nowMs
}

export function sent(activity: Activity, what: 'frame' | 'request', nowMs: number): void {
  if (what === 'request' || nowMs - activity.usedMs >= ANSWER_MS)
    activity.askedMs = Math.min(activity.askedMs, nowMs)
}

/**
 * Whether an idle connection that this peer does not need is about to be closed. It then takes no new request, and its
 * closing says nothing about the peer's health.
 */
export const isExpiring = ({ usedMs }: Activity, need: () => Need, nowMs: number): boolean =>
  nowMs - usedMs >= EXPIRING_MS && need() === 'spare'

/**
 * Returns the extra timeout for a request that first has to dial on demand. `isKnown` means that the peer is connected,
 * or that its last dial has failed.
 */
export const dialAllowanceMs = ({ standing }: Neighbours, peer: PeerId, isKnown: boolean): number =>
  isKnown || standing === undefined || standing.has(peer) ? 0 : DIAL_MS_MAX
