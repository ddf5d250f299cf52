/** Metered sites as operators see them. */
import type { SiteView } from '../rpc/views.ts'
import { meteredSites } from '../state/mesh-index.ts'
import type { Context } from './context.ts'

export function showMetering({ agreement, config }: Context, site: string): Pick<SiteView, 'metered'> {
  const isOwn = site === config.identity.site
  return meteredSites(agreement.mesh.state.peers).has(site) || (isOwn && config.metered)
    ? { metered: true }
    : {}
}
