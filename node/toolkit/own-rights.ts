/** What this peer's site may ask of others. They check it themselves; this only spares requests that they would refuse. */
import type { Failure } from '../../protocols/errors.ts'
import type { PeerId } from '../../protocols/ids.ts'
import type { Rights } from '../state/rights.ts'
import { hasRole } from '../state/site-rights.ts'
import type { Context } from './context.ts'

type Own = Pick<Context, 'agreement' | 'config'>

/** A list of the whole mesh leaves the other sites out. */
export const seesSite = ({ agreement, config }: Own, site: string): boolean =>
  hasRole(agreement.mesh.state, config.identity.site, 'viewer', site)

export const seesPeer = (own: Own, peer: PeerId): boolean =>
  seesSite(own, own.agreement.mesh.state.peers[peer]?.site ?? own.config.identity.site)

/** @param at The id of a site; without it, the whole mesh. */
export function lacksRole(own: Own, what: string, role: Rights['role'], at?: string): Failure | undefined {
  const [{ state }, { site, siteName }] = [own.agreement.mesh, own.config.identity]
  if (hasRole(state, site, role, at)) return undefined
  return { code: 'SITE_LIMITED', what, site: siteName, ...(at && { role, at: state.sites[at]?.name ?? at }) }
}
