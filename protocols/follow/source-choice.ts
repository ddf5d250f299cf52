/**
 * Chooses the peer from which a follower gets the log. Loops cannot last: inside a site a follower asks only peers with
 * a lower id than its own, so one peer of each site uses the WAN. Each answer also lists the peers that the data came
 * through (a path vector), and a follower that finds itself in the list asks another peer.
 */
import type { PeerId } from '../ids.ts'
import { FOLLOW_AGAIN_MS_MAX, FOLLOW_AGAIN_MS_MIN } from '../limits.ts'
import { backoffMs } from '../tasks.ts'

export type Candidate = {
  readonly peer: PeerId
  /** Whether the peer is in the follower's own site. */
  readonly near: boolean
  /** Whether the peer is a voter or learner of the group. */
  readonly member: boolean
  readonly connected: boolean
  /**
   * Whether the peer may hold a long poll for a long time: it is at another site, the mesh is in quiet mode (which
   * saves idle traffic), and SWIM considers it alive.
   */
  readonly quiet?: boolean
  /** The round-trip time to the peer, or undefined until it is measured. */
  readonly rttMs: number | undefined
}

/** The backoff of each peer that failed to deliver the log. */
export type Resting = Map<PeerId, { readonly untilMs: number; readonly rests: number }>

/** Sorts the peers from which this follower could get the log, the best first. */
export function ranked(self: PeerId, candidates: readonly Candidate[]): Candidate[] {
  return candidates
    .filter(({ peer }) => peer !== self)
    .map((candidate) => ({ candidate, rank: rankOf(self, candidate) }))
    .sort((a, b) => a.rank - b.rank || order(a.candidate, b.candidate))
    .map(({ candidate }) => candidate)
}

/**
 * Returns the rank of a candidate, where lower is better. Connected peers come first. Then the order is: a member in
 * the follower's site, a peer of that site with a lower id, a member elsewhere, another peer of that site, any other
 * peer.
 */
export function rankOf(self: PeerId, { peer, near, member, connected }: Candidate): number {
  const far = connected ? 0 : 5
  if (near && member) return far
  if (near && peer < self) return far + 1
  if (member) return far + 2
  return near ? far + 3 : far + 4
}

/**
 * Orders candidates of equal rank by round-trip time. Non-members of the follower's site are ordered by id instead, so
 * that the whole site uses the same source.
 */
const order = (a: Candidate, b: Candidate): number =>
  (a.near && b.near && !a.member && !b.member ? 0 : (a.rttMs ?? Infinity) - (b.rttMs ?? Infinity) || 0) ||
  (a.peer < b.peer ? -1 : 1)

/** Starts a backoff for a peer. The backoff doubles each time that the peer fails to deliver. */
export function rest(resting: Resting, peer: PeerId, nowMs: number, maxMs = FOLLOW_AGAIN_MS_MAX): void {
  const rests = resting.get(peer)?.rests ?? 0
  resting.set(peer, {
    untilMs: nowMs + backoffMs(FOLLOW_AGAIN_MS_MIN, maxMs, rests),
    rests: rests + 1,
  })
}

export const isResting = (resting: Resting, peer: PeerId, nowMs: number): boolean =>
  nowMs < (resting.get(peer)?.untilMs ?? -Infinity)
