/** Collects the state of a fleet's sites from the fleet's revisions and the sites' digests, without asking other peers. */
import type { FleetReport } from '../../../protocols/fleets.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { DISK_ALARMS } from '../../observation/history/disk-trend.ts'
import { judge, type JudgedSite, type Verdict } from '../../state/fleets/fleet-judge.ts'
import {
  candidateOf,
  fleetNamed,
  type ListedRevision,
  type MeshFleet,
  stableOf,
} from '../../state/fleets/mesh-fleets.ts'
import { admittedOf } from '../../state/mesh-index.ts'
import type { Context } from './context.ts'
import { revisionsOf } from './revisions.ts'
import { hostStatus } from '../../observation/host-status.ts'
import type { PeerId } from '../../../protocols/ids.ts'

type Heard = Pick<JudgedSite, 'contact'> & { readonly report: FleetReport | undefined }

export type SurveyedSite = JudgedSite & Heard & { readonly row: 'listed' | 'pruned' | 'removed' | undefined }

/** The state of a fleet's sites. `verdict` is absent if the fleet has no candidate revision. */
export type Survey = {
  readonly sites: readonly SurveyedSite[]
  readonly isComplete: boolean
  readonly verdict?: Verdict
}

/** @throws GodwitError NOT_FOUND */
export const findFleet = ({ agreement }: Context, name: string): MeshFleet =>
  fleetNamed(agreement.mesh.state, name) ?? refuse({ code: 'NOT_FOUND', what: 'fleet', name })

/** Returns the revision of the fleet whose table of sites currently applies. */
export const leadingOf = (fleet: MeshFleet): ListedRevision | undefined =>
  candidateOf(fleet) ?? stableOf(fleet) ?? fleet.revisions.at(-1)

/**
 * Returns the state of a fleet's sites. Until this peer has fetched the revision, the result has only the sites that
 * report the fleet.
 */
export function survey(context: Context, fleet: MeshFleet): Survey {
  const listed = leadingOf(fleet)
  const candidate = candidateOf(fleet)
  const revision = listed && revisionsOf(context).peek(listed)
  const heard = heardOf(context, fleet.name)
  const rows = new Map(Object.entries(revision?.sites ?? {}))
  const pruned = new Map(Object.entries(revision?.pruned ?? {}))
  const names = new Set([
    ...rows.keys(),
    ...pruned.keys(),
    ...heard.keys().filter((name) => heard.get(name)?.report),
  ])
  const sites = [...names].map((name): SurveyedSite => ({
    name,
    wave: (rows.get(name) ?? pruned.get(name))?.wave,
    row: revision && (rows.has(name) ? 'listed' : pruned.has(name) ? 'pruned' : 'removed'),
    ...(heard.get(name) ?? { contact: 'absent', report: undefined }),
  }))
  if (revision === undefined || candidate === undefined) return { sites, isComplete: revision !== undefined }
  const { acceptedSilent = 0, isPaused, wave } = fleet
  const pausedBy = isPaused ? (candidate.stoppedBy ? 'silence' : 'operator') : undefined
  const stable = stableOf(fleet)
  const older = stable && revisionsOf(context).peek(stable)?.sites
  const isNew = ({ name }: SurveyedSite): boolean => older !== undefined && !Object.hasOwn(older, name)
  const onlyAdds = candidate.number === 1 || sites.filter((site) => site.wave).every(isNew)
  return {
    sites,
    isComplete: true,
    verdict: judge(
      { ...candidate, acceptedSilent, onlyAdds, wave, pausedBy, maxFailed: revision.maxFailed ?? '0' },
      sites,
    ),
  }
}

/** Returns the reachability and the fleet report of every site of the mesh, keyed by site name. */
export function heardOf(context: Context, fleet: string): Map<string, Heard> {
  const { budgets, observation } = context
  const { mesh } = context.agreement
  const known = fleetNamed(mesh.state, fleet)
  const due = (known && leadingOf(known)?.number) ?? 0
  const hear = (site: string): Heard => {
    const peers = admittedOf(mesh.state.peers, site)
    const digest = observation.digest(site)?.digest
    const report = digest?.fleets?.find(({ name }) => name === fleet)
    const answers = peers.some(({ peer }) => mayAnswer(context, peer))
    if (peers.length === 0) return { contact: 'absent', report }
    if (!answers || digest?.missing !== undefined)
      return { contact: digest === undefined ? 'unknown' : 'cut-off', report }
    if (digest && (digest.level ?? 0) < mesh.level) return { contact: 'outdated', report }
    const needsImages = report === undefined || report.state === 'fetching' || report.target < due
    // The state of the disk is read from the digest that the site publishes, because a site whose disk is full or
    // unwritable cannot commit a report to its log either.
    const { diskFreeBytes = Infinity, writeFault } =
      digest?.hosts?.find(({ id }) => id === digest.author) ?? {}
    if (needsImages && (diskFreeBytes < DISK_ALARMS.fullBytes || writeFault !== undefined))
      return { contact: 'disk-full', report }
    return { contact: needsImages && budgets.spent(site) !== undefined ? 'over-budget' : 'reachable', report }
  }
  return new Map(Object.values(mesh.state.sites).map(({ id, name }) => [name, hear(id)]))
}

function mayAnswer(context: Context, peer: PeerId): boolean {
  switch (hostStatus(context, peer)) {
    case 'serving':
      return true
    case 'unknown':
      // A peer counts as answering until it is known to be gone. Otherwise this peer, right after its start, would
      // treat all sites as cut off and end a wave without them.
      return context.observation.liveness.goneMs(peer) === undefined
    case 'asleep':
    case 'removed':
      return false
  }
}
