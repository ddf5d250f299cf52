/**
 * Chooses the backbone of a network: the shared line that the operator names, or the line whose failure separates the
 * most sites.
 */
import type { MeshPlan, SharedLine } from '../plan/mesh-plan.ts'

/**
 * Returns the line (an uplink that sites share) that counts as the backbone.
 *
 * @param named The name of a line, an area or a site. If it is `undefined`, the line that separates the most sites is
 * chosen.
 */
export function backboneOf(plan: MeshPlan, named: string | undefined): SharedLine | undefined {
  if (named === undefined)
    return mostSeparating(plan, plan.lines) ?? mostSeparating(plan, areasOf(plan)) ?? byDistance(plan)
  const own = plan.sites.flatMap(({ name }) =>
    name === named ? [{ name, sites: [name], alone: false }] : [],
  )
  return [...plan.lines, ...areasOf(plan), ...own].find(({ name }) => name === named)
}

function mostSeparating(plan: MeshPlan, lines: readonly SharedLine[]): SharedLine | undefined {
  return lines.toSorted((a, b) => parted(plan, b) - parted(plan, a)).find((line) => parted(plan, line) > 0)
}

/** Returns the number of pairs of sites that a failure of the shared uplink separates. */
const parted = ({ sites }: MeshPlan, { sites: inside }: SharedLine): number =>
  inside.length * (sites.length - inside.length)

function areasOf({ sites }: MeshPlan): SharedLine[] {
  const areas = new Set(sites.map(({ area }) => area).filter((area) => area !== ''))
  return [...areas].map((area) => ({
    name: area,
    sites: sites.flatMap((site) => (site.area === area ? [site.name] : [])),
    alone: false,
  }))
}

/**
 * Makes up a backbone for a planned network that names no shared uplinks and no areas. It finds the two sites that are
 * farthest apart, and puts every other site on the side of the nearer of the two.
 */
function byDistance({ sites, roundTripMs }: MeshPlan): SharedLine | undefined {
  const ms = (a: number, b: number): number => roundTripMs[a]?.[b] ?? 0
  let west = 0
  let east = 1
  for (let a = 0; a < sites.length; a++)
    for (let b = a + 1; b < sites.length; b++) if (ms(a, b) > ms(west, east)) [west, east] = [a, b]
  const inside = sites.flatMap(({ name }, at) => (ms(at, east) < ms(at, west) ? [name] : []))
  const one = sites[west]?.name
  const other = sites[east]?.name
  return inside.length === 0
    ? undefined
    : { name: `the backbone between ${one} and ${other}`, sites: inside, alone: false }
}
