/** Builds the operator's view of a metered site and its traffic budget. */
import type { SiteView } from '../../rpc/views.ts'
import type { Context } from './context.ts'

export function showMetering({ budgets }: Context, site: string): Pick<SiteView, 'budget' | 'metered'> {
  if (!budgets.isMetered(site)) return {}
  const report = budgets.of(site)
  if (report === undefined) return { metered: true }
  const { bytes, state, untilMs } = report
  const overdrawsMs = budgets.overdrawsUntilMs(site)
  const overdrawsUntil = overdrawsMs === undefined ? null : new Date(overdrawsMs).toISOString()
  return {
    metered: true,
    budget: { bytes, state, renewsAt: new Date(untilMs).toISOString(), overdrawsUntil },
  }
}
