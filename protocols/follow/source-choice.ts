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
  /** In the follower's own site. */
  readonly near: boolean
  /** A voter or learner of the group. */
  readonly member: boolean
  readonly connected: boolean
  /** It is at another site of a quiet mesh, and membership holds it to be alive: it may hold a request for long. */
  readonly quiet?: boolean
  /** Undefined until it is measured. */
  readonly rttMs: number | undefined
}

/** Peers that had nothing to give, and how long they are not asked again. */
export type Resting = Map<PeerId, { readonly untilMs: number; readonly rests: number }>

/** The best candidate first. */
export function ranked(self: PeerId, candidates: readonly Candidate[]): Candidate[] {
  return candidates
    .filter(({ peer }) => peer !== self)
    .map((candidate) => ({ candidate, rank: rankOf(self, candidate) }))
    .sort((a, b) => a.rank - b.rank || order(a.candidate, b.candidate))
    .map(({ candidate }) => candidate)
}

/**
 * Connected peers come before others. Then the order is: a member in the own site, a neighbour with a lower id, a
 * member elsewhere, another neighbour, any other peer.
 */
export function rankOf(self: PeerId, { peer, near, member, connected }: Candidate): number {
  const far = connected ? 0 : 5
  if (near && member) return far
  if (near && peer < self) return far + 1
  if (member) return far + 2
  return near ? far + 3 : far + 4
}

/** Among neighbours the lowest id, so that all of them use the same one; otherwise the shortest round trip. */
const order = (a: Candidate, b: Candidate): number =>
  (a.near && b.near && !a.member && !b.member ? 0 : (a.rttMs ?? Infinity) - (b.rttMs ?? Infinity) || 0) ||
  (a.peer < b.peer ? -1 : 1)

/** The time doubles as long as the peer has nothing to give. */
export function rest(resting: Resting, peer: PeerId, nowMs: number, maxMs = FOLLOW_AGAIN_MS_MAX): void {
  const rests = resting.get(peer)?.rests ?? 0
  resting.set(peer, {
    untilMs: nowMs + backoffMs(FOLLOW_AGAIN_MS_MIN, maxMs, rests),
    rests: rests + 1,
  })
}

export const isResting = (resting: Resting, peer: PeerId, nowMs: number): boolean =>
  nowMs < (resting.get(peer)?.untilMs ?? -Infinity)
