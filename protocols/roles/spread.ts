/**
 * Computes how many voters can be chosen under limits per side, site and uplink. A `FailureDomains` is the location of one
 * candidate. The answer is a maximum flow from sides over sites to uplinks (Edmonds and Karp 1972). The graph is small.
 * Sites may share an uplink, and a site may have several; each site is on one side of the mesh (sides.ts).
 */
export type FailureDomains = { readonly site: string; readonly uplink: string; readonly side?: string }
export type Caps = {
  readonly site: number
  readonly uplink: number
  /** The most voters on each side of the mesh (a group of nearby sites). A side that is not listed has no limit. */
  readonly sides?: ReadonlyMap<string, number>
}

/**
 * Returns how many of the candidates in `places` can be added to the voters in `taken` within `caps`, the limits per
 * side of the mesh, site and uplink. Counting stops at `enough`. Returns 0 if `taken` already exceeds the limits.
 */
export function roomFor(
  places: readonly FailureDomains[],
  taken: readonly FailureDomains[],
  caps: Caps,
  enough: number,
): number {
  if (isUnlimited(caps)) return Math.min(places.length, enough)
  if (!fits(taken, caps)) return 0
  const left = new Flow()
  const used = {
    site: countOf(taken, 'site'),
    uplink: countOf(taken, 'uplink'),
    side: countOf(taken, 'side'),
  }
  for (const { side = '', site, uplink } of places) {
    left.set('', `side ${side}`, capOf(caps, side) - (used.side.get(side) ?? 0))
    left.set(`side ${side}`, `site ${site}`, caps.site - (used.site.get(site) ?? 0))
    left.add(`site ${site}`, `uplink ${uplink}`)
    left.set(`uplink ${uplink}`, END, caps.uplink - (used.uplink.get(uplink) ?? 0))
  }
  let chosen = 0
  while (chosen < enough && left.push()) chosen++
  return chosen
}

export function fits(places: readonly FailureDomains[], caps: Caps): boolean {
  if (isUnlimited(caps)) return true
  return (
    mostOf(places, 'site') <= caps.site &&
    mostOf(places, 'uplink') <= caps.uplink &&
    excessOf(places, caps) === 0
  )
}

/** Returns the total number of voters by which the sides of the mesh exceed their voter limits in `caps`. */
export const excessOf = (places: readonly FailureDomains[], caps: Caps): number =>
  [...countOf(places, 'side')].reduce((sum, [side, count]) => sum + Math.max(0, count - capOf(caps, side)), 0)

const capOf = ({ sides }: Caps, side: string): number => sides?.get(side) ?? Infinity

/**
 * Returns whether there is no limit on the voters per side, site or uplink. This is a fast path for a site's group,
 * whose leader plans twice a second.
 */
const isUnlimited = ({ site, sides, uplink }: Caps): boolean =>
  site === Infinity && uplink === Infinity && sides === undefined

/** Returns the largest number of `places` that share one site, or one uplink. */
export const mostOf = (places: readonly FailureDomains[], by: 'site' | 'uplink'): number =>
  Math.max(0, ...countOf(places, by).values())

export function countOf(places: readonly FailureDomains[], by: keyof FailureDomains): Map<string, number> {
  const counts = new Map<string, number>()
  for (const { [by]: name = '' } of places) counts.set(name, (counts.get(name) ?? 0) + 1)
  return counts
}

const END = 'end'

/** A flow network from the source '' to the sink END, stored as the residual capacity of each edge. */
class Flow {
  readonly #edges = new Map<string, Map<string, number>>()

  set(from: string, to: string, capacity: number): void {
    this.#from(from).set(to, capacity)
  }

  add(from: string, to: string): void {
    const edges = this.#from(from)
    edges.set(to, (edges.get(to) ?? 0) + 1)
  }

  /**
   * Sends one more unit of flow along the shortest augmenting path, which may reroute earlier units. Returns false if
   * there is no such path.
   */
  push(): boolean {
    const before = new Map([['', '']])
    for (const [node] of before) {
      for (const [next, capacity] of this.#from(node))
        if (capacity > 0 && !before.has(next)) before.set(next, node)
      if (before.has(END)) break
    }
    if (!before.has(END)) return false
    for (let node = END; node !== ''; node = before.get(node) ?? '') {
      const from = before.get(node) ?? ''
      this.set(from, node, (this.#from(from).get(node) ?? 0) - 1)
      this.add(node, from)
    }
    return true
  }

  #from(node: string): Map<string, number> {
    let edges = this.#edges.get(node)
    if (edges === undefined) this.#edges.set(node, (edges = new Map()))
    return edges
  }
}
