/**
 * Chooses the peers that are asked for parts of an image, whether they are known to have it or not: those of the own
 * site, and two each of the nearest other sites. Pure.
 */
import type { PeerId } from '../../../../protocols/ids.ts'
import { NEIGHBOUR_SITES_MAX, NEIGHBOURS_MAX } from '../../../../protocols/limits.ts'

/** Two, in case one is busy. */
const PEERS_PER_SITE = 2

export type Neighbour = {
  readonly peer: PeerId
  readonly site: string
  /** Undefined until it is measured, which needs a connection. */
  readonly rttMs: number | undefined
}

/**
 * @returns At most NEIGHBOURS_MAX peers, the nearest first. Peers of other sites only if their round-trip time is
 * known.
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
