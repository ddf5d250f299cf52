/**
 * What is said of one member, and which of two claims about it wins: the higher incarnation, then the worse state. So only
 * the member itself can refute a claim, with a new incarnation. A member of which this peer has not heard since it
 * started is `unknown`; any claim replaces that.
 */
import type { State, Update } from './messages.ts'
import { NO_SLOT, peerAt, type Roster, type Slot, slotOf } from './roster.ts'

export type Standing = State | 'unknown'

/** By their rank: the worse, the higher. */
const STANDINGS = ['unknown', 'alive', 'suspect', 'unreachable', 'lost'] as const
export const RANK = { unknown: 0, alive: 1, suspect: 2, unreachable: 3, lost: 4 } as const
export const standingOf = (rank: number): Standing => STANDINGS[rank] as Standing

/** `by`: who accuses a suspect; NO_SLOT when that is not known. */
export type Claim = {
  readonly slot: Slot
  readonly rank: number
  readonly incarnation: number
  readonly by: Slot
}

/** Positive if the claim is newer than what is known, 0 if both are the same, negative if it is older. */
export function compareClaim(
  claim: Pick<Claim, 'rank' | 'incarnation'>,
  rank: number,
  incarnation: number,
): number {
  if (claim.rank === RANK.unknown || rank === RANK.unknown)
    return Number(rank === RANK.unknown) - Number(claim.rank === RANK.unknown)
  return claim.incarnation - incarnation || claim.rank - rank
}

/** Its slot is NO_SLOT for a stranger. */
export const claimOf = (roster: Roster, { peer, state, incarnation, by }: Update): Claim => ({
  slot: slotOf(roster, peer),
  rank: RANK[state],
  incarnation,
  by: slotOf(roster, by),
})

/** Not for a member that is unknown. */
export function updateOf(roster: Roster, { slot, rank, incarnation, by }: Claim): Update {
  const [peer, state] = [peerAt(roster, slot), standingOf(rank) as State]
  return by === NO_SLOT ? { peer, state, incarnation } : { peer, state, incarnation, by: peerAt(roster, by) }
}
