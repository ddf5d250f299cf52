/**
 * Divides the chunks that only other sites have among the peers of one site that download the same image, by rendezvous
 * hashing (Thaler and Ravishankar, 1998). The peers, and a source that super-seeds to them, compute the same shares
 * without a message. The share of a peer that leaves falls to all others.
 */
import { weightOf } from '../../protocols/rendezvous.ts'

/**
 * Returns whether a chunk is among those that the peer with this rendezvous hash fetches from other sites for its own
 * site. Only the `others` for which `counts` is true compete for it.
 */
export function isInShare<Other extends { readonly hash: number }>(
  hash: number,
  index: number,
  others: Iterable<Other>,
  counts: (other: Other) => boolean,
): boolean {
  const ownWeight = chunkWeight(hash, index)
  for (const other of others) if (counts(other) && chunkWeight(other.hash, index) > ownWeight) return false
  return true
}

/**
 * Returns a peer's weight for a chunk. The peer with the greatest weight fetches the chunk. The index counts from 1, and
 * all peers must agree on that.
 */
export const chunkWeight = (hash: number, index: number): number => weightOf(hash, index + 1)
