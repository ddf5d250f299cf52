/** Decides whether a peer needs relays and chooses them, from other peers' attempts to dial it (messages.ts). */
import type { PeerId } from '../ids.ts'
import type { ReachAnswer } from './messages.ts'

/** The number of relays that a peer uses. With two, the peer stays reachable when one relay fails. */
export const RELAYS = 2

/**
 * Returns whether at least one peer could dial this peer and none failed to. This peer can then be a relay for other
 * peers.
 */
export function isReachable(answers: ReadonlyMap<PeerId, ReachAnswer>): boolean {
  const all = [...answers.values()]
  return all.length > 0 && all.every(({ dialled }) => dialled)
}

/**
 * Chooses this peer's relays, or none while every asked peer can dial it. The candidates are reachable peers that this
 * peer dialled itself. In order of priority, it prefers:
 *
 * - peers that could not dial this peer, because they are outside its NAT;
 * - the current relays, so that this peer's addresses stay the same;
 * - peers with a lower `rank`, which spreads peers over relays.
 *
 * A peer of a metered site is chosen only if no other peer outside the NAT can be a relay.
 */
export function chooseRelays(
  answers: ReadonlyMap<PeerId, ReachAnswer>,
  dialledByUs: ReadonlySet<PeerId>,
  held: ReadonlySet<PeerId>,
  rank: (peer: PeerId) => string,
  metered: ReadonlySet<PeerId> = new Set(),
): PeerId[] {
  if ([...answers.values()].every(({ dialled }) => dialled)) return []
  const able = [...answers].filter(([peer, { relays }]) => relays && dialledByUs.has(peer))
  const hasOther = able.some(([peer, { dialled }]) => !dialled && !metered.has(peer))
  return able
    .filter(([peer]) => !hasOther || !metered.has(peer))
    .map(([peer, { dialled }]) => ({
      peer,
      key: `${Number(dialled)} ${Number(!held.has(peer))} ${rank(peer)}`,
    }))
    .toSorted((a, b) => (a.key < b.key ? -1 : 1))
    .slice(0, RELAYS)
    .map(({ peer }) => peer)
}
