/**
 * Groups sites into *sides*, which are likely to be cut off together, judging by round trips. Sites on one side of a
 * long link are near to each other, and far from the others. Single-linkage clustering: the shortest links that connect
 * all sites form a tree, and where a few of them are much longer than the rest, the mesh is likely to break.
 *
 *    a─12─b─14─c─────90─────d─11─e     two sides: a b c, and d e
 *
 * Only connected peers know their round trip. A site that has not measured any other site yet is on no side.
 */
import type { PeerId } from '../ids.ts'

type Measured = {
  readonly peer: PeerId
  readonly site: string
  readonly rttMs: Readonly<Record<PeerId, number>>
}

type Link = { readonly a: string; readonly b: string; readonly rttMs: number }

/** A group of nearby sites, sorted by id, that a link with a long round trip separates from the other sites. */
export type Side = readonly string[]

/** The shortest round trip that can separate two sides of the mesh. Sites that are closer are in the same region. */
const LONG_MS = 30
/**
 * The factor by which links between sides of the mesh (groups of nearby sites) must be longer than all other links of
 * the sites' spanning tree.
 */
const LONGER = 2
const MEASURED_MIN = 8
/**
 * The most sides (groups of nearby sites) into which the mesh is divided. Smaller clusters count as parts of larger
 * sides.
 */
const SIDES_MAX = 6

/**
 * A leader's observations of how the mesh divides into sides (groups of nearby sites). A new division affects the
 * choice of voters only after it has been stable for a while.
 */
export type SidesSeen = {
  inForce: readonly Side[]
  latest: readonly Side[]
  sinceMs: number
  lookedMs: number
}

export const newSidesSeen = (nowMs: number): SidesSeen => ({
  inForce: [],
  latest: [],
  sinceMs: nowMs,
  lookedMs: -Infinity,
})

/**
 * The interval at which the mesh's sides (groups of nearby sites) are recomputed. Candidates measure their round trips
 * about as often.
 */
const LOOK_MS = 5_000
/**
 * The time for which a division of the mesh into sides (groups of nearby sites) must be stable before it takes effect.
 * To replace an earlier division, it must outlast most outages and transfers, which stretch round trips.
 */
const LASTING_MS = { first: 5_000, next: 120_000 }

export function lookAtSides(seen: SidesSeen, peers: readonly Measured[], nowMs: number): void {
  if (nowMs - seen.lookedMs < LOOK_MS) return
  seen.lookedMs = nowMs
  const sides = sidesOf(peers)
  if (JSON.stringify(sides) !== JSON.stringify(seen.latest)) {
    seen.latest = sides
    seen.sinceMs = nowMs
  }
  // If the number of sites has doubled, the old division of the mesh into sides (groups of nearby sites) is obsolete,
  // and the new division takes effect as quickly as a first one.
  const isOutgrown = sitesIn(seen.inForce) * 2 <= sitesIn(sides)
  if (nowMs - seen.sinceMs >= (isOutgrown ? LASTING_MS.first : LASTING_MS.next)) seen.inForce = sides
}

const sitesIn = (sides: readonly Side[]): number => sides.reduce((sum, side) => sum + side.length, 0)

/**
 * Maps each site to its side (a group of nearby sites that are likely to be cut off together), for the sides that must
 * not have a majority of the voters. If the mesh breaks, the largest part should go on: so a side with most of the
 * sites has the majority, and all others share the rest. Without such a side every side has a minority, so the other
 * sides can outvote it.
 */
export function minorSides(sides: readonly Side[]): ReadonlyMap<string, string> {
  if (sides.length < 2) return new Map()
  const hasMain = sides.length === 2 || (sides[0]?.length ?? 0) * 2 > sitesIn(sides)
  return new Map(
    sides.flatMap((side, at) => {
      if (hasMain && at === 0) return []
      return side.map((site): [string, string] => [site, hasMain ? 'others' : `side ${at}`])
    }),
  )
}

/**
 * Divides the sites of a mesh into sides (groups of nearby sites that are likely to be cut off together), the largest
 * first. Returns one side when no links are much longer than the rest.
 */
export function sidesOf(peers: readonly Measured[]): Side[] {
  const tree = spanning(linksOf(peers)).toSorted((one, other) => other.rttMs - one.rttMs)
  let cuts = 0
  for (let count = 1; count < Math.min(SIDES_MAX, tree.length); count++) {
    const longest = tree[count - 1]?.rttMs ?? 0
    const next = tree[count]?.rttMs ?? 0
    if (longest >= LONG_MS && longest >= LONGER * next) cuts = count
  }
  const sides = new Sets()
  for (const { a, b } of tree) {
    sides.find(a)
    sides.find(b)
  }
  for (const { a, b } of tree.slice(cuts)) sides.join(a, b)
  const peersIn = (side: Side): number => peers.filter(({ site }) => side.includes(site)).length
  return sides
    .all()
    .toSorted((a, b) => b.length - a.length || peersIn(b) - peersIn(a) || (a.join() < b.join() ? -1 : 1))
}

/**
 * Returns the shortest measured round trip between each pair of sites. A site is included only once it has round trips
 * to several other sites, because measurements from the leader alone make all distant sites look far from each other.
 */
function linksOf(peers: readonly Measured[]): Link[] {
  const siteOf = new Map(peers.map(({ peer, site }) => [peer, site]))
  const links = new Map<string, Link>()
  for (const { site, rttMs } of peers) {
    for (const [peer, ms] of Object.entries(rttMs)) {
      const other = siteOf.get(peer)
      if (other === undefined || other === site) continue
      const [a, b] = site < other ? [site, other] : [other, site]
      const key = `${a} ${b}`
      if (ms < (links.get(key)?.rttMs ?? Infinity)) links.set(key, { a, b, rttMs: ms })
    }
  }
  const all = [...links.values()]
  const sites = new Set(peers.map(({ site }) => site)).size
  const counts = new Map<string, number>()
  for (const site of all.flatMap(({ a, b }) => [a, b])) counts.set(site, (counts.get(site) ?? 0) + 1)
  const isKnown = (site: string): boolean => (counts.get(site) ?? 0) >= Math.min(MEASURED_MIN, sites - 1)
  return all.filter(({ a, b }) => isKnown(a) && isKnown(b))
}

/** Returns the minimum spanning tree, by Kruskal's algorithm. */
function spanning(links: readonly Link[]): Link[] {
  const joined = new Sets()
  return links.toSorted((one, other) => one.rttMs - other.rttMs).filter(({ a, b }) => joined.join(a, b))
}

/** Disjoint sets of names. */
class Sets {
  readonly #parents = new Map<string, string>()

  find(name: string): string {
    const parent = this.#parents.get(name) ?? name
    const root = parent === name ? name : this.find(parent)
    this.#parents.set(name, root)
    return root
  }

  /**
   * Merges the sets of two names.
   * @returns Whether the names were in different sets.
   */
  join(a: string, b: string): boolean {
    const one = this.find(a)
    const other = this.find(b)
    this.#parents.set(one, other)
    return one !== other
  }

  all(): string[][] {
    const names = [...this.#parents.keys()].toSorted()
    return [...Map.groupBy(names, (name) => this.find(name)).values()]
  }
}
