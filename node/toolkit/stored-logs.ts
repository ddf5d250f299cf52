/** Finds the log of a site among those that this peer stores. */
import { siteGroupOf } from '../state/genesis.ts'
import type { SiteState } from '../state/site.ts'
import type { Context } from './context.ts'

/** Returns the state of this peer's own site, or of its copy of another site's log, which may lag. */
export const storedLogOf = (
  { agreement, config, copies }: Pick<Context, 'agreement' | 'config' | 'copies'>,
  siteName: string,
): SiteState | undefined =>
  siteName === config.identity.siteName ? agreement.site.state : copies.get(siteGroupOf({ siteName }))?.state
