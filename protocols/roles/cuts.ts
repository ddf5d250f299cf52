/**
 * Computes which failures would stop changes to a group, from the locations of its voters. For each likely single
 * failure (a site, an uplink that several sites share, a long link between regions) it reports which sites keep a
 * quorum. It also reports how many sites would have to fail together. Pure.
 */
import type { Side } from './sides.ts'

type Voter = { readonly site: string; readonly uplink: string }

export type Cut = {
  /**
   * The kind of failure: one site, a shared uplink, the links between `sites` and all other sites, or any `count` of
   * `sites` together.
   */
  readonly what: 'site' | 'uplink' | 'region' | 'any'
  /** The name of the shared uplink that fails. */
  readonly uplink?: string
  readonly count: number
  readonly sites: readonly string[]
  /** The number of voters at `sites`. For the kind `any`, only the `count` sites with the most voters are counted. */
  readonly lost: number
  readonly voters: number
  /** Which sites can still change the group's state during the failure. `these` means the sites in `sites`. */
  readonly goesOn: 'others' | 'these' | 'nobody'
}

/**
 * Returns the likely failures of a group. Failures that stop all changes come first, then failures that leave most
 * sites without a quorum.
 */
export function cutsOf(voters: readonly Voter[], sides: readonly Side[]): Cut[] {
  const votersAt = (sites: readonly string[]): number =>
    voters.filter(({ site }) => sites.includes(site)).length
  const isMajority = (count: number): boolean => count * 2 > voters.length
  const cut = (what: Cut['what'], sites: readonly string[], lost: number, more: Partial<Cut> = {}): Cut => ({
    what,
    count: sites.length,
    sites,
    lost,
    voters: voters.length,
    goesOn: isMajority(voters.length - lost) ? 'others' : 'nobody',
    ...more,
  })
  const sites = [...new Set(voters.map(({ site }) => site))].toSorted(
    (a, b) => votersAt([b]) - votersAt([a]) || (a < b ? -1 : 1),
  )
  const single = sites.filter((site) => !isMajority(voters.length - votersAt([site])))
  const uplinks = [...Map.groupBy(voters, ({ uplink }) => uplink)].flatMap(([uplink, behind]) => {
    const there = [...new Set(behind.map(({ site }) => site))]
    return there.length < 2 ? [] : [cut('uplink', there, behind.length, { uplink })]
  })
  const regions = (sides.length < 2 ? [] : sides).flatMap((side) => {
    const there = votersAt(side)
    // With only two regions, cutting off either region is the same failure, so it is listed once.
    if (sides.length === 2 && side === sides[0]) return []
    return [cut('region', side, there, isMajority(there) ? { goesOn: 'these' } : {})]
  })
  const needed = sites.findIndex((_, at) => !isMajority(voters.length - votersAt(sites.slice(0, at + 1)))) + 1
  const together =
    needed < 2
      ? []
      : [cut('any', sites, votersAt(sites.slice(0, needed)), { count: needed, goesOn: 'nobody' })]
  const rank = { nobody: 0, these: 1, others: 2 }
  return [
    ...single.map((site) => cut('site', [site], votersAt([site]))),
    ...uplinks,
    ...regions,
    ...together,
  ].toSorted((a, b) => rank[a.goesOn] - rank[b.goesOn] || a.count - b.count)
}
