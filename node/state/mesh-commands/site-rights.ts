/** Commands that change what sites may do (../access/site-rights.ts). Without `site` they are about the sites that join later. */
import { SITE_RIGHTS, WAYS_BACK } from '../../../protocols/features.ts'
import { name, siteId, ulid } from '../../../protocols/ids.ts'
import { SITE_GRANTS_MAX } from '../../../protocols/limits.ts'
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { boolean, type Of, oneOf, optional, record, tagged } from '../../../protocols/shape.ts'
import { meshRow } from '../commands.ts'
import { including, type MeshState } from '../mesh.ts'
import { networksOf } from '../networks.ts'
import { confineTokens } from '../access/operator-tokens.ts'
import { OPERATOR } from '../access/proposers.ts'
import { ALL_RIGHTS, ROLES } from '../access/rights.ts'
import { isLimited, type Limits, limitsOfNewSite } from '../access/site-rights.ts'
import { noteDeparture } from '../access/sponsors.ts'

const grant = tagged({
  trust: record({}),
  /** Gives the limited site a role at another site. Without `role`, its role there is removed. */
  role: record({ site: name, role: optional(oneOf(...ROLES)) }),
  network: record({ id: ulid, isMember: boolean }),
})
export type Grant = Of<typeof grant>

/**
 * The shared settings of the commands that change a site's rights. A recovery applies them even if they may be
 * uncommitted, because a command that takes rights away must not be lost.
 */
const OF_ADMIN = { level: SITE_RIGHTS, by: OPERATOR, uncommitted: 'applied' } as const

export const SITE_RIGHTS_COMMANDS = {
  /**
   * Limits a site's rights in the mesh. The site stays on the networks that it uses. Its tokens are revoked, and its
   * operators keep their roles only at that site.
   */
  'site-limit': meshRow({ site: optional(siteId) })({
    ...OF_ADMIN,
    apply(state, { site: id }, { level }) {
      if (id === undefined) {
        state.newSites = limitsOfNewSite(state)
        delete state.newLimitedSites
        return ok(undefined)
      }
      const site = state.sites[id]
      if (site === undefined) return failed({ code: 'NOT_FOUND', what: 'site', name: id })
      if (site.limits !== undefined) return ok(undefined)
      if (Object.values(state.peers).every((peer) => peer.site === id || isLimited(state, peer.site)))
        return failed({ code: 'LAST_TRUSTED', site: site.name })
      const networks = networksOf(state).flatMap(({ blocks, entries = {}, id: network }) =>
        Object.values(blocks).some((block) => block.site === id) ||
        Object.keys(entries).some((host) => state.peers[host]?.site === id)
          ? network
          : [],
      )
      setLimits(state, id, { grants: [], networks: networks.toSorted() })
      narrowAdmitted(state, id, site.name, level)
      return ok(undefined)
    },
  }),

  'site-grant': meshRow({ site: optional(siteId), grant })({
    ...OF_ADMIN,
    apply(state, { site: id, grant: given }, { level }) {
      if (id === undefined) return grantToNewSites(state, given, level)
      const site = state.sites[id]
      if (site === undefined) return failed({ code: 'NOT_FOUND', what: 'site', name: id })
      const changed = granted(state, site.limits, given)
      if (!changed.ok) return changed
      setLimits(state, id, changed.value)
      return ok(undefined)
    },
  }),
}

/** Sets a site's limits. A site without limits is trusted. */
export function setLimits(state: MeshState, id: string, limits: Limits | undefined): void {
  const known = state.sites[id]
  if (known === undefined) return
  const { limits: _, ...site } = known
  state.sites = including(state.sites, { ...site, ...(limits && { limits }) })
}

/**
 * Changes the grants of the sites that join later. Unless the mesh limits all new sites, the grants wait for the
 * new sites that their tokens limit.
 */
function grantToNewSites(state: MeshState, given: Grant, level: number): Outcome<undefined> {
  const isForAll = state.newSites !== undefined
  if (!isForAll && (level < WAYS_BACK || given.kind === 'trust')) return ok(undefined)
  const before = limitsOfNewSite(state)
  const changed = granted(state, before, given)
  if (!changed.ok) return changed
  if (changed.value !== undefined) state[isForAll ? 'newSites' : 'newLimitedSites'] = changed.value
  else {
    delete state.newSites
    if (level >= WAYS_BACK) state.newLimitedSites = before
  }
  return ok(undefined)
}

function granted(state: MeshState, limits: Limits | undefined, given: Grant): Outcome<Limits | undefined> {
  if (limits === undefined || given.kind === 'trust') return ok(undefined)
  if (given.kind === 'network') {
    const others = limits.networks.filter((id) => id !== given.id && state.networks?.[id] !== undefined)
    const isMember = given.isMember && state.networks?.[given.id] !== undefined
    return ok({ ...limits, networks: isMember ? [...others, given.id] : others })
  }
  const { role, site } = given
  const others = limits.grants.filter((each) => each.site !== site)
  if (role !== undefined && others.length >= SITE_GRANTS_MAX)
    return failed({ code: 'RATE_LIMITED', what: 'grants of a site', retryAfterMs: 0 })
  return ok({ ...limits, grants: role === undefined ? others : [...others, { role, site }] })
}

/**
 * Revokes a newly limited site's tokens and narrows its operators' rights, so that nobody keeps more rights than the
 * site that admitted them.
 */
function narrowAdmitted(state: MeshState, site: string, siteName: string, level: number): void {
  const isOfSite = ({ issuer }: { readonly issuer: string }): boolean => state.peers[issuer]?.site === site
  for (const token of Object.values(state.tokens).filter(isOfSite))
    if (token.state === 'open') token.state = 'revoked'
  for (const token of Object.values(state.viewerTokens ?? {}).filter(isOfSite)) token.isRevoked = true
  for (const operator of Object.values(state.operators ?? {}).filter(isOfSite)) {
    const { rights = ALL_RIGHTS } = operator
    if ((rights.site ?? siteName) === siteName) operator.rights = { ...rights, site: siteName }
    else {
      noteDeparture(state, operator.id, level)
      delete state.operators?.[operator.id]
    }
    confineTokens(state, operator.id, level)
  }
}
