/** Builds the views of fleets and their sites for commands, problems, metrics and the status page. */
import { listed } from '../../base/text.ts'
import type { MetricValues } from '../../observation/metrics.ts'
import { countBy } from '../../observation/vm-facts.ts'
import type { FleetSiteView, FleetStatus, FleetView, RevisionView } from '../../rpc/operations/rollouts.ts'
import {
  candidateOf,
  fleetsOf,
  type ListedRevision,
  type MeshFleet,
  stableOf,
} from '../../state/fleets/mesh-fleets.ts'
import { uniqueNameOf } from '../../toolkit/lookup.ts'
import { leadingOf, type Survey, survey, type SurveyedSite } from './survey.ts'
import { siteNamed } from '../../state/mesh.ts'
import type { Context } from './context.ts'
import { readCause } from '../../../protocols/causes.ts'

export const showFleets = (context: Context): FleetStatus[] =>
  fleetsOf(context.agreement.mesh.state).map((fleet) => showFleet(context, fleet))

export function showFleet(context: Context, fleet: MeshFleet): FleetStatus {
  const found = survey(context, fleet)
  const candidate = candidateOf(fleet)
  const sites = found.sites.map((site) => showSite(context, fleet, site))
  const members = sites.filter(({ state }) => state !== 'removed' && state !== 'pruned')
  const count = (is: (site: FleetSiteView) => boolean): number => members.filter(is).length
  const stoppedBy = fleet.revisions.at(-1)?.stoppedBy
  const { ageMs, stale } = context.agreement.mesh.freshness()
  return {
    name: fleet.name,
    project: fleet.project,
    ...progressOf(fleet, found),
    since: stoppedBy ? new Date(stoppedBy.atMs).toISOString() : null,
    stable: stableOf(fleet)?.number ?? null,
    candidate: candidate?.number ?? null,
    wave: candidate ? fleet.wave : null,
    waves: candidate?.waves ?? null,
    total: members.length,
    updated: count(({ revision, state }) => state === 'current' && revision === leadingOf(fleet)?.number),
    failed: count(({ state }) => state === 'failed' || state === 'stuck'),
    away: count(({ contact }) => contact !== 'reachable'),
    ageMs: Math.round(ageMs),
    stale,
    sites,
  }
}

export const showRevision = (context: Context, revision: ListedRevision): RevisionView => ({
  revision: revision.number,
  state: revision.end ?? 'candidate',
  publishedAt: new Date(revision.atMs).toISOString(),
  waves: revision.waves,
  restores: revision.restores ?? null,
  images: revision.images,
  keepers: revision.keepers.map((peer) => uniqueNameOf(context, peer)),
  why: revision.end === 'withdrawn' ? whyWithdrawn(revision) : '',
})

export function fleetMetrics(
  context: Context,
): Pick<MetricValues, keyof MetricValues & `godwit_fleet_${string}`> {
  const fleets = showFleets(context)
  const each = (value: (fleet: FleetView) => number | null) =>
    fleets.map((fleet) => ({ fleet: fleet.name, value: value(fleet) ?? 0 }))
  return {
    godwit_fleet_state: fleets.map(({ name, state }) => ({ fleet: name, state, value: 1 })),
    godwit_fleet_stable_revision: each(({ stable }) => stable),
    godwit_fleet_wave: each(({ wave }) => wave),
    godwit_fleet_sites_updated: each(({ updated }) => updated),
    godwit_fleet_sites: fleets.flatMap(({ name, sites }) =>
      [...countBy(sites.map(({ contact, state }) => (contact === 'reachable' ? state : contact)))].map(
        ([state, value]) => ({ fleet: name, state, value }),
      ),
    ),
  }
}

function progressOf(
  fleet: MeshFleet,
  { isComplete, verdict }: Survey,
): Pick<FleetView, 'awaitsPromotion' | 'state' | 'why'> {
  const newest = fleet.revisions.at(-1)
  const names = listed(verdict?.sites ?? [])
  if (newest?.end === 'withdrawn')
    return { state: newest.stoppedBy ? 'failed' : 'withdrawn', why: whyWithdrawn(newest) }
  if (fleet.isPaused)
    return newest?.stoppedBy
      ? {
          state: 'stalled',
          why: `paused, because ${namesOf(newest.stoppedBy)} fell silent during the update`,
        }
      : { state: 'paused', why: 'an operator has paused it' }
  const state = candidateOf(fleet) ? 'rolling' : 'stable'
  if (!isComplete) return { state, why: 'this peer has not fetched the table of sites yet' }
  if (verdict?.step === 'ask') {
    const why = `its guests at ${names} give no sign of life, so Godwit cannot tell whether they work`
    return { state: 'stalled', why, awaitsPromotion: true }
  }
  if (verdict?.step === 'stall')
    return { state: 'stalled', why: `too few sites have passed; unavailable: ${names}` }
  return { state, why: verdict?.step === 'wait' ? `waits for ${names}` : '' }
}

const whyWithdrawn = ({ number, stoppedBy }: ListedRevision): string =>
  stoppedBy
    ? `revision ${number} has failed at ${namesOf(stoppedBy)}${stoppedBy.why ? `: ${stoppedBy.why}` : ''}`
    : `an operator has withdrawn revision ${number}`

const namesOf = ({ count, names }: NonNullable<ListedRevision['stoppedBy']>): string =>
  count > names.length ? `${names.join(', ')} and ${count - names.length} more` : listed(names)

function showSite(
  { agreement, config, observation }: Context,
  fleet: MeshFleet,
  { contact, name, report, row, wave }: SurveyedSite,
): FleetSiteView {
  const candidate = candidateOf(fleet)
  const isOpen = (wave ?? Infinity) <= fleet.wave && (!fleet.isPaused || report?.target === candidate?.number)
  const target = (candidate && isOpen ? candidate : stableOf(fleet))?.number
  const isAboutAnother = row !== undefined && target !== undefined && report?.target !== target
  const lasts = report?.state === 'held' || report?.state === 'left' || report?.state === 'stuck'
  const reported = isAboutAnother && !lasts ? 'pending' : report?.state
  const state = row === 'removed' || (row === 'pruned' && !report) ? row : (reported ?? 'pending')
  const seen = observation.digest(siteNamed(agreement.mesh.state, name)?.id ?? '')
  // A site that is cut off is assumed to keep running as last reported. This peer's own digest is exempt too: it looks
  // stale only because no peer probes itself.
  const isReporterGone = seen?.stale && contact !== 'cut-off' && seen.digest.author !== config.identity.peer
  const down = seen?.digest.fleetsDown?.find((each) => each.name === fleet.name)?.vms ?? 0
  return {
    id: `${name}/${fleet.name}`,
    fleet: fleet.name,
    site: name,
    revision: report?.revision || null,
    target: row === 'removed' ? null : (target ?? null),
    wave: (candidate && wave) ?? null,
    state,
    contact: contact === 'unknown' ? 'cut-off' : contact,
    running: isReporterGone ? 0 : Math.max(0, (report?.running ?? 0) - down),
    changes: report?.changes ?? 0,
    conflicts: report?.conflicts ?? 0,
    ...(report?.code && { cause: readCause({ code: report.code }) }),
    why:
      contact === 'outdated'
        ? `install godwit ${config.version} (feature level ${agreement.mesh.level}) or newer on all its hosts`
        : report?.why ||
          (down > 0 ? `${down} of its VMs should run, and ${down === 1 ? 'does' : 'do'} not` : ''),
  }
}
