/**
 * What the hosts of a site may do at others (docs/guides/access.md). A site without `limits` is *trusted*: it is an admin of the mesh.
 * A *limited* one is an admin of itself, and has what it was granted.
 */
import { SITE_RIGHTS } from '../../protocols/features.ts'
import { name, type PeerId, ulid } from '../../protocols/ids.ts'
import { NETWORKS_MAX, SITE_GRANTS_MAX } from '../../protocols/limits.ts'
import { list, type Of, oneOf, optional, record, since } from '../../protocols/shape.ts'
import { derived } from './mesh-index.ts'
import { ALL_RIGHTS, type Rights, ROLES } from './rights.ts'

const shape = record({
  /** Its roles at other sites, by their names. */
  grants: list(record({ role: oneOf(...ROLES), site: name }), SITE_GRANTS_MAX),
  /** Those that its VMs may be on. */
  networks: list(ulid, NETWORKS_MAX),
})
export type Limits = Of<typeof shape>
export const limits = since(SITE_RIGHTS, optional(shape))
export const NO_GRANTS: Limits = { grants: [], networks: [] }

type Site = { readonly name: string; readonly limits?: Limits }
type Mesh = {
  readonly sites: Readonly<Record<string, Site>>
  readonly peers: Readonly<Record<string, { readonly site: string }>>
}

export const isLimited = ({ sites }: Pick<Mesh, 'sites'>, site: string): boolean =>
  sites[site]?.limits !== undefined

export const hasLimitedSites = derived((sites: Mesh['sites']): boolean =>
  Object.values(sites).some((site) => site.limits !== undefined),
)

/** A peer that the log lacks is trusted only where all are. */
export function isTrusted(mesh: Mesh, peer: PeerId): boolean {
  const site = mesh.peers[peer]?.site
  return site === undefined ? !hasLimitedSites(mesh.sites) : !isLimited(mesh, site)
}

/** The same objects for as long as the site's record is. Its own come last. */
export const rightsOfSite = derived((site: Site): readonly Rights[] =>
  site.limits === undefined ? [ALL_RIGHTS] : [...site.limits.grants, { role: 'admin', site: site.name }],
)

/** Whether the hosts of `site` have this role at another. Both by id; without `at`, in the whole mesh. */
export function hasRole(
  { sites }: Pick<Mesh, 'sites'>,
  site: string,
  role: Rights['role'],
  at?: string,
): boolean {
  const own = sites[site]
  if (own === undefined) return site === at || !hasLimitedSites(sites)
  return rightsOfSite(own).some(
    (each) =>
      (each.site === undefined || each.site === sites[at ?? '']?.name) &&
      ROLES.indexOf(each.role) >= ROLES.indexOf(role),
  )
}

export const isOnNetwork = ({ sites }: Pick<Mesh, 'sites'>, site: string, network: string): boolean =>
  sites[site]?.limits?.networks.includes(network) ?? true
