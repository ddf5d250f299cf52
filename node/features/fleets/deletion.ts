/**
 * Implements `fleet delete`, which frees the name of a fleet that has no VMs any more. Each site then drops its own
 * record (site-deletion.ts).
 */
import { refuse } from '../../../protocols/outcome.ts'
import { poll, type Routine } from '../../base/routine.ts'
import type { Answer, Params } from '../../rpc/operations.ts'
import { candidateOf, type MeshFleet, newestNumber } from '../../state/fleets/mesh-fleets.ts'
import { changeMesh, tryToCatchUp } from '../../toolkit/logs.ts'
import { findFleet, heardOf, survey, type SurveyedSite } from './survey.ts'
import { showFleet } from './views.ts'
import type { Context } from './context.ts'

/**
 * The time to wait for the sites to drop their records of a deleted fleet, so that a new fleet of that name does not
 * inherit them.
 */
const FORGET_MS = 15_000

export function* deleteFleet(
  context: Context,
  { dryRun, name }: Params<'fleet.delete'>,
): Routine<Answer<'fleet.delete'>> {
  const fleet = findFleet(context, name)
  const { isComplete, sites } = survey(context, fleet)
  // If the fleet's table of sites is unavailable, all sites are checked, because any site may belong to the fleet.
  const all = isComplete
    ? sites
    : [...heardOf(context, name)].map(([site, heard]) => ({ ...heard, name: site, row: undefined }))
  for (const site of all) {
    const why = fleet.isOfHosts ? whyUpgrading(fleet, site) : whyInUse(site)
    if (why !== undefined) refuse({ code: 'FLEET_IN_USE', fleet: name, site: site.name, why })
  }
  const { sites: _, ...view } = showFleet(context, fleet)
  yield* changeMesh(context, { kind: 'fleet-delete', name, newest: newestNumber(fleet) }, dryRun)
  if (dryRun) return view
  yield* tryToCatchUp(context, 'mesh')
  const isForgotten = (): boolean =>
    heardOf(context, name)
      .values()
      .every(({ contact, report }) => contact !== 'reachable' || report === undefined)
  yield* poll(FORGET_MS, isForgotten)
  return view
}

function whyInUse({
  contact,
  report,
  row,
}: Pick<SurveyedSite, 'contact' | 'report' | 'row'>): string | undefined {
  if (contact === 'absent') return undefined
  if (contact === 'cut-off' || contact === 'unknown') return 'is cut off, and may have VMs of it'
  if (report !== undefined && report.revision + report.running > 0) return 'has VMs of it'
  const isIdle = report?.state === 'left' || report?.state === 'blocked'
  return row === 'listed' && !isIdle ? 'is about to create its VMs' : undefined
}

/**
 * Returns why a site blocks the deletion of the fleet of hosts. A host left in the middle of an upgrade would hold the
 * feature level back permanently.
 */
function whyUpgrading(
  fleet: MeshFleet,
  { contact, report }: Pick<SurveyedSite, 'contact' | 'report'>,
): string | undefined {
  if (contact === 'absent') return undefined
  if (contact === 'cut-off' || contact === 'unknown')
    return 'is cut off, and may be in the middle of an upgrade'
  const isBusy = candidateOf(fleet) !== undefined || report?.state === 'updating' || report?.isUnkept
  return isBusy ? 'may be in the middle of an upgrade' : undefined
}
