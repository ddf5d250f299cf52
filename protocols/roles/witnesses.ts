/**
 * When a witness may vote in a site's group. Pure.
 *
 * Invariant: a witness is never chosen as the only voter of a site that has a host to vote, and one of another site never as more than
 * the third. So the site's own peers are a majority while its WAN is cut.
 */
import type { Candidate } from './candidate.ts'

/** A site with a witness and a single voter takes its other voters after this time, whatever their history: until then no VM is armed. */
export const WITNESS_STABLE_MS = 2_000

export const mayVote = ({ draining, noVote }: Candidate): boolean => !noVote && !draining

/**
 * The same candidates, with `noVote` on the witnesses that are not needed.
 *
 * @param isUsable Whether a candidate votes and may stay, or is ready to vote.
 */
export function withIdleWitnesses(
  candidates: readonly Candidate[],
  isUsable: (candidate: Candidate) => boolean,
): readonly Candidate[] {
  if (candidates.every(({ witness }) => witness === undefined)) return candidates
  const own = candidates.filter((each) => mayVote(each) && each.witness !== 'remote')
  // Beside three peers it stands in for one that is lost, or has just joined.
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
