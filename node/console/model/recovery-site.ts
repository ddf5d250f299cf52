/** Chooses the site that the console proposes for the recovery of another site, or for its rehearsal. */
import { mayAdvise } from '../../state/advised-sites.ts'
import type { SiteView } from '../../rpc/views.ts'

/** The console's own site is the first choice, because the operator can reach it. A limited site is never proposed. */
export function recoverySiteFor(
  lost: string,
  sites: readonly Pick<SiteView, 'limited' | 'name' | 'self'>[],
): string | undefined {
  const others = sites.filter((site) => site.name !== lost && mayAdvise(site, lost))
  return (others.find(({ self }) => self) ?? others[0])?.name
}
