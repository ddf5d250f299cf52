/**
 * Chooses the peers of two other sites that keep a copy of a site's log, so that its records survive the loss of the
 * site (design.md, section 2). Pure.
 *
 * These peers follow the log (protocols/follow/) and are not members: they never vote, and no commit waits for them. A
 * learner would get two to twenty heartbeats a second over the WAN, and would keep a group with a sole voter from
 * sleeping; a follower costs two requests an hour. The choice is agreed in the site's own log, so that later leaders
 * and the peers themselves know it.
 *
 *   (none) ──best score, reachable for STABLE_MS, behind no site or uplink of another copy──▶ keeps a copy
 *   keeps a copy ──unreachable for COPY_LOST_MS while another peer has room, draining, removed──▶ replaced
 *
 * A better peer is no reason to move a copy, because each move sends the whole log over the WAN. A metered site or a
 * draining peer keeps a copy only if there would be no other.
 */
import type { PeerId } from '../ids.ts'
import { type Candidate, scoreOf } from './candidate.ts'
import { STABLE_MS } from './plan.ts'

export const COPIES = 2
/**
 * The time after which an unreachable holder of a log copy is replaced. It is longer than most outages, because a peer
 * that returns has little to catch up on.
 */
export const COPY_LOST_MS = 600_000

export type Offer = Pick<
  Candidate,
  'peer' | 'site' | 'uplink' | 'uptimeMs' | 'power' | 'rttMs' | 'draining' | 'metered'
> & {
  /** Whether the peer is reachable and has answered. */
  readonly reachable: boolean
  /** The time for which `reachable` has been unchanged. */
  readonly forMs: number
  /** Whether the peer can keep one more log copy. */
  readonly hasRoom: boolean
}

export type Look = {
  /** The peers that keep a copy of the site's log now, according to that log. */
  readonly current: readonly PeerId[]
  /**
   * One entry for each peer of another site that is a candidate to keep a copy of this site's log: the peers of
   * `current` that are still admitted, and some peers that have answered.
   */
  readonly offers: readonly Offer[]
  /** The leader, and the uplink of its site. */
  readonly self: PeerId
  readonly uplink: string
}

/** Returns the peers that should keep a copy of the log, sorted by id. */
export function chooseLogHolders(look: Look): PeerId[] {
  const { current, offers, self, uplink } = look
  const score = (offer: Offer): number => scoreOf(offer, [{ peer: self, rttMs: {} }], 0)
  const best = offers
    .filter((each) => each.reachable && each.forMs >= STABLE_MS && each.hasRoom && !each.draining)
    .toSorted((a, b) => score(b) - score(a) || (a.peer < b.peer ? -1 : 1))
  const held = current.flatMap((peer) => offers.find((each) => each.peer === peer) ?? [])
  const sound = held.filter(({ draining }) => !draining)
  const isLost = ({ reachable, forMs }: Offer): boolean => !reachable && forMs >= COPY_LOST_MS
  const chosen: Offer[] = []
  const take = (from: readonly Offer[], fits: (offer: Offer) => boolean): void => {
    for (const offer of from)
      if (chosen.length < COPIES && offer.metered !== true && fits(offer)) chosen.push(offer)
  }
  const apart = (by: 'site' | 'uplink') => (offer: Offer) => chosen.every((other) => other[by] !== offer[by])
  const spread = (offer: Offer): boolean => apart('site')(offer) && apart('uplink')(offer)
  const present = sound.filter((each) => !isLost(each))
  take(present, apart('site'))
  take(best, (offer) => spread(offer) && offer.uplink !== uplink)
  take(best, spread)
  // A copy of the site's log behind the same uplink is better than no copy, and so is a copy on a metered, unreachable
  // or draining peer.
  take(best, apart('site'))
  if (chosen.length === 0) chosen.push(...[...present, ...best, ...sound, ...held].slice(0, 1))
  take(sound, apart('site'))
  return chosen.map(({ peer }) => peer).toSorted()
}
