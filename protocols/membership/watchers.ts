/** Chooses which peers probe a member often. */
import { weightOf } from '../rendezvous.ts'

/**
 * Whether `watcher` is one of the `count` watchers of `peer` among all `candidates`, by rendezvous hashing: peers that
 * know the same candidates agree without a message, and a candidate that comes or goes changes few watchers.
 */
export function watches(
  watcher: number,
  peer: number,
  candidates: readonly number[],
  count: number,
): boolean {
  const own = weightOf(watcher, peer)
  let nearer = 0
  for (const candidate of candidates) {
    if (candidate === watcher || candidate === peer) continue
    if (weightOf(candidate, peer) < own && ++nearer >= count) return false
  }
  return true
}
