/**
 * Chooses the peers that are asked for chunks of an image, whether or not they are known to have it: the peers of this
 * site, and two peers of each of the nearest other sites. The function is pure.
 */
import type { PeerId } from '../../../../protocols/ids.ts'
import { NEIGHBOUR_SITES_MAX, NEIGHBOURS_MAX } from '../../../../protocols/limits.ts'

/** Two peers of each site are asked, in case one is busy. */
const PEERS_PER_SITE = 2

export type Neighbour = {
  readonly peer: PeerId
  readonly site: string
  /** The round-trip time to the peer. It is `undefined` until it is measured, which needs a connection. */
  readonly rttMs: number | undefined
}

/**
 * Returns at most NEIGHBOURS_MAX peers, the nearest first. Peers of other sites are included only if their round-trip
 * time is known.
 */
export function neighboursOf(ownSite: string, peers: readonly Neighbour[]): PeerId[] {
  const byDistance = peers.toSorted((a, b) => (a.rttMs ?? Infinity) - (b.rttMs ?? Infinity))
  const sameSite = byDistance.filter(({ site }) => site === ownSite)
  const measured = byDistance.filter(({ rttMs, site }) => site !== ownSite && rttMs !== undefined)
  const sites = [...Map.groupBy(measured, ({ site }) => site).values()].slice(0, NEIGHBOUR_SITES_MAX)
  const otherSites = sites.flatMap((each) => each.slice(0, PEERS_PER_SITE))
  const sameSiteMax = NEIGHBOURS_MAX - otherSites.length
  return [...sameSite.slice(0, sameSiteMax), ...otherSites].map(({ peer }) => peer)
}
