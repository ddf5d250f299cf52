/** Whether a peer needs relays, and which, from the answers of others (messages.ts). */
import type { PeerId } from '../ids.ts'
import type { ReachAnswer } from './messages.ts'

/** With two, the peer stays reachable when one of them fails. */
export const RELAYS = 2

/** At least one peer could dial this one and none failed to, so it can be a relay for others. */
export function isReachable(answers: ReadonlyMap<PeerId, ReachAnswer>): boolean {
  const all = [...answers.values()]
  return all.length > 0 && all.every(({ dialled }) => dialled)
}

/**
 * No relays while all asked peers can dial this one. Otherwise reachable peers that this peer dialled itself, in this
 * order: those that could not dial it, as they are outside of its NAT; the current relays, so that addresses stay the
 * same; then by `rank`, which spreads peers over relays. A peer of a metered site is a relay only if no other peer outside
 * of the NAT can be.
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
