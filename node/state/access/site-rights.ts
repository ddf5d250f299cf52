/**
 * The rights of a site's hosts at other sites (docs/guides/access.md). A site without `limits` is *trusted*: it is an
 * admin of the mesh. A *limited* site is an admin of itself, and has only the further rights that it was granted.
 */
import { SAFE_DEFAULTS, SITE_RIGHTS } from '../../../protocols/features.ts'
import { name, type PeerId, ulid } from '../../../protocols/ids.ts'
import { NETWORKS_MAX, SITE_GRANTS_MAX } from '../../../protocols/limits.ts'
import { list, type Of, oneOf, optional, record, since } from '../../../protocols/shape.ts'
import { derived } from '../mesh-index.ts'
import { ALL_RIGHTS, type Rights, ROLES } from './rights.ts'

const shape = record({
  /** The limited site's roles at other sites, which are given by name. */
  grants: list(record({ role: oneOf(...ROLES), site: name }), SITE_GRANTS_MAX),
  /** The networks that the limited site's VMs may be on. */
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

/** Returns the limits with which a limited site is founded. */
export const limitsOfNewSite = (mesh: { newSites?: Limits; newLimitedSites?: Limits }): Limits =>
  mesh.newSites ?? mesh.newLimitedSites ?? NO_GRANTS

/** Whether the site that a token founds is limited. Only a token whose maker has said so founds a trusted site. */
export const foundsLimited = (
  mesh: { newSites?: Limits },
  token: { limited?: boolean | undefined },
  level: number,
): boolean => token.limited ?? (level >= SAFE_DEFAULTS || mesh.newSites !== undefined)

export const isLimited = ({ sites }: Pick<Mesh, 'sites'>, site: string): boolean =>
  sites[site]?.limits !== undefined

export const hasLimitedSites = derived((sites: Mesh['sites']): boolean =>
  Object.values(sites).some((site) => site.limits !== undefined),
)

/** Whether a peer's site is trusted. An unknown peer is trusted only if the mesh has no limited site. */
export function isTrusted(mesh: Mesh, peer: PeerId): boolean {
  const site = mesh.peers[peer]?.site
  return site === undefined ? !hasLimitedSites(mesh.sites) : !isLimited(mesh, site)
}

/**
 * Returns a site's rights, with its rights over itself last. The result is cached as long as the site's record is the
 * same object.
 */
export const rightsOfSite = derived((site: Site): readonly Rights[] =>
  site.limits === undefined ? [ALL_RIGHTS] : [...site.limits.grants, { role: 'admin', site: site.name }],
)

/**
 * Whether the hosts of `site` have the role at the site `at`, or in the whole mesh if `at` is absent. Both sites are
 * given by id.
 */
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
