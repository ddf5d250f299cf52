/** `fleet delete`: frees the name of a fleet that has no VMs any more. Each site then drops its own record (site-fleets.ts). */
import { failed, ok } from '../../../protocols/outcome.ts'
import { until } from '../../base/tasks.ts'
import type { CallOfCb } from '../../rpc/operations.ts'
import { newestNumber } from '../../state/mesh-fleets.ts'
import type { Context } from '../../toolkit/context.ts'
import { withCurrent } from '../../toolkit/old/logs.ts'
import { findFleet, heardOf, survey, type SurveyedSite } from './survey.ts'
import { showFleet } from './views.ts'

/** For the sites to drop their records, so that a new fleet of that name does not inherit them. */
const FORGET_MS = 15_000

/** @throws GodwitError NOT_FOUND */
export function deleteFleet(
  context: Context,
  { params: { dryRun, name }, done }: CallOfCb<'fleet.delete'>,
): void {
  const { agreement, ports } = context
  const fleet = findFleet(context, name)
  const { isComplete, sites } = survey(context, fleet)
  // Without its table, any site may be one of the fleet.
  const all = isComplete
    ? sites
    : [...heardOf(context, name)].map(([site, heard]) => ({ ...heard, name: site, row: undefined }))
  for (const site of all) {
    const why = whyInUse(site)
    if (why !== undefined) return done(failed({ code: 'FLEET_IN_USE', fleet: name, site: site.name, why }))
  }
  const { sites: _, ...view } = showFleet(context, fleet)
  if (dryRun) return done(ok(view))
  agreement.proposeMesh({ kind: 'fleet-delete', name, newest: newestNumber(fleet) }, (outcome) => {
    if (!outcome.ok) return done(outcome)
    const isForgotten = (): boolean =>
      heardOf(context, name)
        .values()
        .every(({ contact, report }) => contact !== 'reachable' || report === undefined)
    withCurrent(context, ['mesh'], () => until(ports.clock, FORGET_MS, isForgotten, () => done(ok(view))))
  })
}

function whyInUse({
  contact,
  report,
  row,
}: Pick<SurveyedSite, 'contact' | 'report' | 'row'>): string | undefined {
  if (contact === 'absent') return undefined
  if (contact === 'cut-off') return 'is cut off, and may have VMs of it'
  if (report !== undefined && report.revision + report.running > 0) return 'has VMs of it'
  const isIdle = report?.state === 'left' || report?.state === 'blocked'
  return row === 'listed' && !isIdle ? 'is about to create its VMs' : undefined
}
