/**
 * Decides when a witness may vote in a site's group. Pure.
 *
 * Invariant: a witness is never chosen as the only voter of a site that has a host that can vote, and a witness in
 * another site is only ever the third voter. So the site's own peers are a majority while its WAN is cut.
 */
import type { Candidate } from './candidate.ts'

/**
 * The time for which a candidate must be reachable to get a vote in a site that has a witness and fewer than three
 * voters. It is short and ignores earlier outages, because no VM can fail over automatically until the site has its
 * voters.
 */
export const WITNESS_STABLE_MS = 2_000

export const mayVote = ({ draining, noVote }: Candidate): boolean => !noVote && !draining

/**
 * Returns the candidates with `noVote` set on the witnesses that are not needed.
 *
 * @param isUsable Whether a candidate votes and may stay, or is ready to vote.
 */
export function withIdleWitnesses(
  candidates: readonly Candidate[],
  isUsable: (candidate: Candidate) => boolean,
): readonly Candidate[] {
  if (candidates.every(({ witness }) => witness === undefined)) return candidates
  const own = candidates.filter((each) => mayVote(each) && each.witness !== 'remote')
  // In a site of three peers, the remote witness stands in for a peer that is lost or has just joined.
  const needsRemote = own.length === 2 || (own.length === 3 && !own.every(isUsable))
  const needsLocal =
    own.length >= 3 ||
    own.every(({ witness }) => witness === 'local') ||
    (needsRemote && candidates.some((each) => mayVote(each) && each.witness === 'remote'))
  const isNeeded = { local: needsLocal, remote: needsRemote }
  return candidates.map((each) =>
    each.witness && !isNeeded[each.witness] ? { ...each, noVote: true } : each,
  )
}
