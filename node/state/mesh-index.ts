/**
 * Cached indexes of the mesh's peers and sites. They are looked up several times a second, and a mesh may have
 * thousands of peers, so each index is built once for each version of the dictionary.
 */
import type { PeerId } from '../../protocols/ids.ts'

type Sleep = { readonly isAsleep: boolean; readonly level: number }
type Peers = Readonly<
  Record<
    string,
    {
      readonly id: PeerId
      readonly site: string
      readonly draining?: boolean
      readonly metered?: boolean
      readonly sleep?: Sleep
    }
  >
>
type Site = { readonly id: string; readonly name: string; readonly founder: PeerId }

export type Admitted = {
  readonly peer: PeerId
  readonly site: string
  readonly draining: boolean
  /** Whether the peer's site is metered. */
  readonly metered: boolean
}

const NONE: readonly Admitted[] = []

/** Returns the ids of the sites that any of their peers reports as metered. */
export const meteredSites = derived(
  (peers: Peers): ReadonlySet<string> =>
    new Set(Object.values(peers).flatMap(({ site, metered }) => (metered === true ? [site] : []))),
)

/**
 * Returns the peers that are asleep or going to sleep. For hosts of its own site, a peer reads the site's log instead,
 * which is newer.
 */
export const restingPeers = derived(
  (peers: Peers): ReadonlyMap<PeerId, Sleep> =>
    new Map(Object.values(peers).flatMap(({ id, sleep }) => (sleep ? [[id, sleep]] : []))),
)

export const allAdmitted = derived((peers: Peers): readonly Admitted[] =>
  Object.values(peers).map(({ id, site, draining }) => ({
    peer: id,
    site,
    draining: draining === true,
    metered: meteredSites(peers).has(site),
  })),
)

export const admittedById = derived(
  (peers: Peers): ReadonlyMap<PeerId, Admitted> =>
    new Map(allAdmitted(peers).map((each) => [each.peer, each])),
)

/** Returns the admitted peers, grouped by the id of their site. */
export const admittedBySite = derived((peers: Peers): ReadonlyMap<string, readonly Admitted[]> =>
  Map.groupBy(allAdmitted(peers), ({ site }) => site),
)

export const admittedOf = (peers: Peers, site: string): readonly Admitted[] =>
  admittedBySite(peers).get(site) ?? NONE

export const sitesByName = derived(
  (sites: Readonly<Record<string, Site>>): ReadonlyMap<string, Site> =>
    new Map(Object.values(sites).map((site) => [site.name, site])),
)

export function derived<From extends object, T>(make: (from: From) => T): (from: From) => T {
  const made = new WeakMap<From, T>()
  return (from) => {
    let value = made.get(from)
    if (value === undefined) made.set(from, (value = make(from)))
    return value
  }
}
