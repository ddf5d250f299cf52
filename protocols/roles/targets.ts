/**
 * How many voters a group should have, and how they are spread over sites and uplinks (design.md, section 2). Pure tables
 * and choices.
 */
import type { Candidate } from './candidate.ts'
import { type Caps, countOf, fits, roomFor } from './spread.ts'

export type Kind = 'mesh' | 'site'

/**
 * The most voters of the mesh's group. The first row applies for which there are enough sites and peers. etcd
 * recommends five voters, and at most seven.
 */
const MESH: readonly (readonly [sites: number, peers: number, voters: number])[] = [
  [7, 7, 7],
  [3, 5, 5],
  [2, 3, 3],
  [1, 5, 5],
  [1, 3, 3],
  [1, 1, 1],
]
const SITE: typeof MESH = [
  [1, 5, 5],
  [1, 3, 3],
  [1, 1, 1],
]

/** Returns the number of voters of a site's group in which all peers may vote. */
export const siteVoters = (peers: number): number => SITE.find((row) => peers >= row[1])?.[2] ?? 1

export type Target = {
  readonly voters: number
  readonly caps: Caps
  /**
   * The fraction of all sites that is on each side of the mesh (a group of nearby sites). A side should have about the
   * same fraction of the voters.
   */
  readonly shares: ReadonlyMap<string, number>
}

/**
 * Returns how many voters a group should have, and the limits on their spread.
 *
 * @param eligible All candidates that may vote, reachable or not: a site that is cut off still counts as a site.
 *
 * @param sides The sides of the mesh that must not have a majority (sides.ts).
 */
export function targetOf(kind: Kind, eligible: readonly Sided[], sides: ReadonlySet<string>): Target {
  const sites = countOf(eligible, 'site').size
  const uplinks = countOf(eligible, 'uplink').size
  const rows = kind === 'mesh' ? MESH : SITE
  const sitesOn = countOf([...new Map(eligible.map((each) => [each.site, each])).values()], 'side')
  // A side (sites that are likely to be cut off together) that consists of a single distant site gets no share of the
  // votes, because its vote would only be slow.
  const shares = new Map([...sitesOn].map(([side, count]) => [side, count === 1 ? 0 : count / sites]))
  const most = rows.find((row) => sites >= row[0] && eligible.length >= row[1])?.[2] ?? 1
  // Fewer voters are better than a majority behind one uplink, or on the smaller side of a long link that divides the
  // mesh. The spread of voters over sites is never given up.
  for (const [heedSides, heedUplinks] of HEEDED) {
    for (let voters = most; voters > 1; voters -= 2) {
      const caps = {
        ...capsOf(kind, voters, sites, heedUplinks ? uplinks : 0),
        ...(heedSides &&
          sides.size > 0 && { sides: new Map([...sides].map((side) => [side, (voters - 1) / 2])) }),
      }
      if (roomFor(eligible, [], caps, voters) === voters) return { voters, caps, shares }
    }
  }
  return { voters: 1, caps: { site: Infinity, uplink: Infinity }, shares }
}

/**
 * Whether to enforce the limits on voters per side (sites that are likely to be cut off together) and per uplink, as
 * pairs in the order in which they are tried. The limit per side is relaxed first.
 */
const HEEDED = [
  [true, true],
  [false, true],
  [true, false],
  [false, false],
] as const

/**
 * Returns the most voters per site and per uplink. With three sites or uplinks none has a majority; with two sites one
 * of them must have it.
 */
function capsOf(kind: Kind, voters: number, sites: number, uplinks: number): Caps {
  const minority = (voters - 1) / 2
  const siteCap = sites >= 3 ? minority : sites === 2 ? minority + 1 : Infinity
  return {
    site: kind === 'mesh' ? siteCap : Infinity,
    uplink: kind === 'mesh' && uplinks >= 3 ? minority : Infinity,
  }
}

/** A candidate voter together with its site's side of the mesh, a group of sites that are likely to be cut off together. */
export type Sided = Candidate & { readonly side?: string }
export type Scored = Sided & {
  /** The candidate's score, including a bonus if it is already a voter. */
  readonly points: number
}

/**
 * Chooses the best voters, as many as the limits per side of the mesh, site and uplink allow and at most
 * `target.voters`. Each pick prefers sites with fewer voters, then sides that have less than their share, then uplinks
 * with fewer voters, then the site with the best candidate, and then the better candidate.
 */
export function choose(from: readonly Scored[], { voters, caps, shares }: Target): Scored[] {
  const best = new Map<string, number>()
  for (const { site, points } of from) best.set(site, Math.max(best.get(site) ?? 0, points))
  const chosen: Scored[] = []
  let left = [...from]
  const count = roomFor(left, [], caps, voters)
  while (chosen.length < count) {
    const bySite = countOf(chosen, 'site')
    const byUplink = countOf(chosen, 'uplink')
    const bySide = countOf(chosen, 'side')
    const isFull = ({ side = '' }: Scored): boolean =>
      (bySide.get(side) ?? 0) >= Math.round(voters * (shares.get(side) ?? 1))
    const order = (a: Scored, b: Scored): number =>
      (bySite.get(a.site) ?? 0) - (bySite.get(b.site) ?? 0) ||
      Number(isFull(a)) - Number(isFull(b)) ||
      (byUplink.get(a.uplink) ?? 0) - (byUplink.get(b.uplink) ?? 0) ||
      (best.get(b.site) ?? 0) - (best.get(a.site) ?? 0) ||
      b.points - a.points ||
      (a.member < b.member ? -1 : 1)
    // A candidate is skipped if choosing it would leave too little room for the remaining voters under the limits per
    // site and per uplink.
    const next = left.toSorted(order).find((each) => {
      const taken = [...chosen, each]
      const rest = left.filter((other) => other !== each)
      return fits(taken, caps) && taken.length + roomFor(rest, taken, caps, count - taken.length) >= count
    })
    if (next === undefined) break
    chosen.push(next)
    left = left.filter((each) => each !== next)
  }
  return chosen
}
