/**
 * Rendezvous hashing (Thaler and Ravishankar, 1998): peers that know the same candidates choose the same one without a
 * message, and a candidate that comes or goes changes few choices.
 *
 * Each peer computes this alone and relies on the others' result, also across versions: membership chooses who probes
 * whom, the swarm who fetches which chunk. So the values never change (test/protocols/rendezvous.test.ts).
 */

/** Returns the 32-bit FNV-1a hash of a text. */
export function hashOf(text: string): number {
  let hash = 0x811c9dc5
  for (let at = 0; at < text.length; at++) hash = Math.imul(hash ^ text.charCodeAt(at), 0x01000193)
  return hash >>> 0
}

/** Returns the 32-bit weight of a candidate for a key, by applying murmur3's finaliser to both. */
export function weightOf(candidate: number, key: number): number {
  let x = candidate ^ Math.imul(key, 0x9e3779b1)
  x = Math.imul(x ^ (x >>> 16), 0x85ebca6b)
  x = Math.imul(x ^ (x >>> 13), 0xc2b2ae35)
  return (x ^ (x >>> 16)) >>> 0
}
