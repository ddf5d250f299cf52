/** Searches for a smaller mesh in which a seed fails in the same way. */

/**
 * The most attempts to reproduce a failure with fewer peers. Each attempt is a whole run, which takes up to half a
 * minute.
 */
const TRIES_MAX = 8

/** Returns the name of the broken rule from a failure's text. */
const ruleOf = (why: string): string => why.split(':')[0] ?? ''

/**
 * Bisects for the fewest peers with which a seed breaks the same rule. Whether a seed fails is not a matter of size
 * alone, so the result is small and not always the smallest.
 *
 * @param attempt Runs the seed with that many peers, and returns why it failed, or an empty string if it passed.
 */
export function fewestPeers(peers: number, why: string, attempt: (peers: number) => string): number {
  let held = 0
  let failed = peers
  for (let tries = 0; tries < TRIES_MAX && failed - held > 1; tries++) {
    const middle = Math.floor((held + failed) / 2)
    if (ruleOf(attempt(middle)) === ruleOf(why)) failed = middle
    else held = middle
  }
  return failed
}
