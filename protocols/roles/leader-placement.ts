/**
 * Places leadership on the voter that reaches a majority fastest. A transfer never affects safety, but no proposal is
 * accepted for a few round trips, so there is hysteresis.
 */
import { type Candidate, medianRttMs } from './candidate.ts'

/**
 * Leadership moves only to a voter whose latency is at most BETTER_SHARE of the leader's and at least BETTER_MS lower.
 * That must hold for BETTER_FOR_MS, and LEAD_MS_MIN must have passed since the last change of leader.
 */
const BETTER_SHARE = 0.8
const BETTER_MS = 5
const BETTER_FOR_MS = 30_000
const LEAD_MS_MIN = 300_000
/**
 * The latency penalty of a voter on battery power. A leader on battery is replaced unless the alternative is about this
 * much farther away.
 */
const BATTERY_MS = 50

export type Placing = {
  /** When this peer became the leader, or last tried to transfer leadership. */
  lastMs: number
  better: { readonly member: string; readonly sinceMs: number } | undefined
  /** The time of the last attempt to transfer leadership to each voter. */
  readonly tried: Map<string, number>
}

export const newPlacing = (nowMs: number): Placing => ({ lastMs: nowMs, better: undefined, tried: new Map() })

/** @returns The voter that should lead instead of `self`; undefined if it need not change. */
export function placeLeader(
  placing: Placing,
  self: string,
  voters: readonly Candidate[],
  nowMs: number,
): string | undefined {
  const cost = (voter: Candidate): number =>
    medianRttMs(voter, voters) + (voter.power === 'battery' ? BATTERY_MS : 0)
  const own = voters.find(({ member }) => member === self)
  if (own === undefined) return undefined
  const enough = Math.min(cost(own) * BETTER_SHARE, cost(own) - BETTER_MS)
  const better = voters
    .filter((each) => each.reachable && each.caughtUp && !each.draining && !each.leaving && !each.noVote)
    .filter((each) => each.witness !== 'remote' && cost(each) <= enough)
    .toSorted((a, b) => cost(a) - cost(b) || (a.member < b.member ? -1 : 1))
    .map(({ member }) => member)
  const [best] = better
  if (best === undefined) {
    placing.better = undefined
    return undefined
  }
  // Among voters at the same distance, each measurement may prefer a different voter as leader. That does not restart
  // the wait before leadership is transferred.
  if (placing.better === undefined || !better.includes(placing.better.member))
    placing.better = { member: best, sinceMs: nowMs }
  if (nowMs - placing.better.sinceMs < BETTER_FOR_MS || nowMs - placing.lastMs < LEAD_MS_MIN) return undefined
  placing.lastMs = nowMs
  return placing.better.member
}
