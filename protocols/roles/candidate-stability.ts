/**
 * Tracks how steadily the leader can reach each candidate for a vote. A candidate that flaps must stay reachable for
 * longer before the leader relies on it.
 */
import type { Candidate } from './candidate.ts'

type Sight = { reachable: boolean; sinceMs: number; losses: number; lostMs: number }
export type Sights = Map<string, Sight>

export const newSights = (): Sights => new Map()

/** One earlier outage of a candidate is forgotten each time that this much time passes without another outage. */
const FORGIVEN_MS = 600_000
/**
 * The most outages that are counted for a peer that may become a voter. This many multiply the time for which it must
 * stay reachable by 32.
 */
const LOSSES_MAX = 5

/**
 * Records which candidates are reachable. A new candidate is credited with the time for which the membership protocol
 * has already seen it in that state.
 */
export function observe(sights: Sights, candidates: readonly Candidate[], nowMs: number): void {
  const there = new Set(candidates.map(({ member }) => member))
  for (const member of sights.keys()) if (!there.has(member)) sights.delete(member)
  for (const { member, reachable, standingMs } of candidates) {
    const sight = sights.get(member)
    if (sight === undefined) {
      sights.set(member, { reachable, sinceMs: nowMs - standingMs, losses: 0, lostMs: 0 })
    } else if (sight.reachable !== reachable) {
      if (!reachable) Object.assign(sight, { losses: lossesOf(sights, member, nowMs) + 1, lostMs: nowMs })
      Object.assign(sight, { reachable, sinceMs: nowMs })
    }
  }
}

/** Returns how long a candidate has been continuously reachable, or continuously unreachable. */
export const stableMs = (sights: Sights, member: string, nowMs: number): number =>
  nowMs - (sights.get(member)?.sinceMs ?? nowMs)

export function lossesOf(sights: Sights, member: string, nowMs: number): number {
  const sight = sights.get(member)
  if (sight === undefined) return 0
  const forgiven = Math.floor((nowMs - sight.lostMs) / FORGIVEN_MS)
  return Math.min(LOSSES_MAX, Math.max(0, sight.losses - forgiven))
}
