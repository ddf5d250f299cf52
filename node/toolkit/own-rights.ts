/**
 * Checks what this peer's site may ask of other sites. Those sites enforce the rights themselves, so these checks only
 * avoid requests that would be refused.
 */
import type { Failure } from '../../protocols/errors.ts'
import type { PeerId } from '../../protocols/ids.ts'
import type { Rights } from '../state/access/rights.ts'
import { hasRole } from '../state/access/site-rights.ts'
import type { Context } from './context.ts'

type Own = Pick<Context, 'agreement' | 'config'>

/** Whether this peer's site may view the given site. Lists of the whole mesh leave out the sites that it may not view. */
export const seesSite = ({ agreement, config }: Own, site: string): boolean =>
  hasRole(agreement.mesh.state, config.identity.site, 'viewer', site)

export const seesPeer = (own: Own, peer: PeerId): boolean =>
  seesSite(own, own.agreement.mesh.state.peers[peer]?.site ?? own.config.identity.site)

/**
 * Returns a failure if this peer's site lacks the role.
 * @param at The id of the site at which the role is needed. The default is the whole mesh.
 */
export function lacksRole(own: Own, what: string, role: Rights['role'], at?: string): Failure | undefined {
  const { state } = own.agreement.mesh
  const { site, siteName } = own.config.identity
  if (hasRole(state, site, role, at)) return undefined
  return { code: 'SITE_LIMITED', what, site: siteName, ...(at && { role, at: state.sites[at]?.name ?? at }) }
}
