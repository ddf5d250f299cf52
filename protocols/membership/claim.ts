/**
 * A claim says in which state a member is, and at which incarnation. Of two claims the one with the higher incarnation wins; if those
 * are equal, the one with the worse state does. Only the member itself raises its incarnation, so only it can refute a claim.
 * A member is `unknown` until this peer hears of it after its start; any claim replaces that.
 */
import type { State, Update } from './messages.ts'
import { NO_SLOT, peerAt, type Roster, type Slot, slotOf } from './roster.ts'

export type Standing = State | 'unknown'

/** The states of a member, indexed by rank. A worse state has a higher rank. */
const STANDINGS = ['unknown', 'alive', 'suspect', 'unreachable', 'lost'] as const
export const RANK = { unknown: 0, alive: 1, suspect: 2, unreachable: 3, lost: 4 } as const
export const standingOf = (rank: number): Standing => STANDINGS[rank] as Standing

/**
 * A statement about a member's state at an incarnation. `by` is the peer that suspects the member. It is NO_SLOT if the
 * member is not a suspect, and when the statement names no known peer.
 */
export type Claim = {
  readonly slot: Slot
  readonly rank: number
  readonly incarnation: number
  readonly by: Slot
}

/**
 * Positive if the claim (a member's reported state and incarnation) is newer than what is known, 0 if both are the
 * same, negative if it is older.
 */
export function compareClaim(
  claim: Pick<Claim, 'rank' | 'incarnation'>,
  rank: number,
  incarnation: number,
): number {
  if (claim.rank === RANK.unknown || rank === RANK.unknown)
    return Number(rank === RANK.unknown) - Number(claim.rank === RANK.unknown)
  return claim.incarnation - incarnation || claim.rank - rank
}

/**
 * Converts an update from a membership message into a claim, a statement about a member's state at an incarnation. The
 * slot is NO_SLOT for a peer that is not in the roster.
 */
export const claimOf = (roster: Roster, { peer, state, incarnation, by }: Update): Claim => ({
  slot: slotOf(roster, peer),
  rank: RANK[state],
  incarnation,
  by: slotOf(roster, by),
})

/**
 * Converts a claim (a member's state at one incarnation) into an update for a membership message. Messages cannot say
 * that a member is `unknown`.
 */
export function updateOf(roster: Roster, { slot, rank, incarnation, by }: Claim): Update {
  const peer = peerAt(roster, slot)
  const state = standingOf(rank) as State
  return by === NO_SLOT ? { peer, state, incarnation } : { peer, state, incarnation, by: peerAt(roster, by) }
}
