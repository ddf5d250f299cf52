/** Names the grants that limited sites lack for the VMs in the files, each with the command that gives it. */
import { listed } from '../../base/text.ts'
import type { SiteView } from '../../rpc/views.ts'
import type { NewSpec } from '../../vm/spec/spec.ts'
import { isAway, isDenied, type World } from './kind.ts'

/** A VM that the files want at a site. The site may have yet to join. */
export type Demand = { readonly site: string; readonly spec: Pick<NewSpec, 'nics' | 'protect'> }
type Limited = SiteView['limited']
type Lack = { readonly site: string; readonly right: string; readonly flags: string }

/** The most sites that get a command of their own for one grant. */
const COMMANDS_MAX = 3

export async function lackingGrants(world: World, demands: readonly Demand[]): Promise<string[]> {
  const limits = new Map(world.sites.map(({ limited, name }) => [name, limited]))
  const absent = demands.flatMap(({ site }) => (limits.has(site) ? [] : site))
  for (const [site, limited] of await limitsOnJoining(world, absent)) limits.set(site, limited)
  const lacks: Lack[] = []
  for (const demand of demands) lacks.push(...(await lacksOf(world, demand, limits)))
  return [...Map.groupBy(lacks, ({ flags }) => flags)].flatMap(([flags, same]) => {
    const sites = [...new Set(same.map(({ site }) => site))]
    const right = same[0]?.right
    const present = sites.filter((site) => !absent.includes(site))
    const later = sites.filter((site) => absent.includes(site))
    const grant = (subject: string): string => `godwit site grant ${subject} ${flags}`
    const commands =
      present.length > COMMANDS_MAX
        ? `${grant(present[0] ?? '')}, and so for each; or, for every limited site, ${grant('--all')}`
        : present.map(grant).join('; ')
    return [
      ...(present.length > 0
        ? [`${listed(present)} ${present.length === 1 ? 'lacks' : 'lack'} ${right}: ${commands}`]
        : []),
      ...(later.length > 0 ? [`${listed(later)} will join without ${right}: ${grant('--new')}`] : []),
    ]
  })
}

async function lacksOf(
  world: World,
  { site, spec: { nics, protect } }: Demand,
  limits: ReadonlyMap<string, Limited>,
): Promise<Lack[]> {
  const own = limits.get(site)
  if (own === undefined) return []
  const lacks = nics.flatMap(({ network }) =>
    network === undefined || own.networks.includes(network)
      ? []
      : { site, right: `the network ${network}`, flags: `--network ${network}` },
  )
  for (const target of protect?.replicas ?? []) {
    const at = await siteOfTarget(world, site, target)
    const hasRole = own.grants.some((grant) => grant.site === at && grant.role !== 'viewer')
    if (at !== site && limits.get(at) !== undefined && !hasRole)
      lacks.push({
        site,
        right: `the right to store replicas at ${at}`,
        flags: `--role operator --site ${at}`,
      })
  }
  return lacks
}

/** Returns the site of a replica's target, which is a site, `site/peer`, or a peer's name. */
async function siteOfTarget(world: World, own: string, target: string): Promise<string> {
  const [first = '', peer] = target.split('/')
  if (peer !== undefined || world.sites.some(({ name }) => name === first)) return first
  const sites = (await world.list('peer.list')).flatMap(({ name, site }) => (name === target ? site : []))
  return sites.includes(own) ? own : (sites[0] ?? own)
}

/** Returns the limits that sites will have when they join. It is empty for an operator who may not see the tokens. */
async function limitsOnJoining(world: World, sites: readonly string[]): Promise<[string, Limited][]> {
  if (sites.length === 0) return []
  try {
    const { newLimitedSites = { grants: [], networks: [] }, newSites } = await world.session.get('status')
    const open = (await world.list('token.list')).filter(({ state }) => state === 'open')
    return sites.map((name) => {
      const token = open.find(({ role, site }) => role === 'peer' && site === name)
      // A site without a token is limited only if the mesh limits all new sites, because its owner has yet to choose.
      const isLimited = token === undefined ? newSites !== undefined : token.limited !== false
      return [name, isLimited ? (newSites ?? newLimitedSites) : undefined]
    })
  } catch (error) {
    if (isDenied(error) || isAway(error)) return []
    throw error
  }
}
