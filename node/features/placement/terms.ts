/**
 * Computes the points and vetoes for each host that the site's policy, its load and the administrator's program add to
 * the placement of one VM.
 */
import type { Words } from '../../../protocols/wording/phrases.ts'
import type { Routine } from '../../base/routine.ts'
import type { Host, PlaceRequest } from '../../placement/filters.ts'
import { weighing } from '../../placement/planner/plan.ts'
import type { Snapshot } from '../../placement/planner/snapshot.ts'
import { applying, type Opinion } from '../../placement/policy/program.ts'
import { policyOf } from '../../placement/policy/site-policy.ts'
import { newcomer } from '../../placement/snapshots.ts'
import { staysOnHost } from '../../vm/runtime-limits.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { askProgram, withLoad } from './informed.ts'
import { hostsOfSite, readLoad } from './load.ts'
import { hostsWithoutLoad } from './reachable-hosts.ts'
import { runSearch } from './search.ts'
import { snapshotting } from './site-snapshot.ts'
import type { Context } from './context.ts'

export type SiteTerms = {
  readonly scores: Map<string, number>
  readonly vetoes: Map<string, Words>
  /** The components of each host's score. */
  readonly parts: Map<string, { rule: string; points: number }[]>
}

/**
 * The bonus that ranks the VM's candidate hosts first, because the planner checks spare capacity only for the best
 * hosts.
 */
const CANDIDATE_POINTS = 1e6

/**
 * Returns each host's score and any veto against it for placing a VM. By default it uses the load from the leader's
 * last balancing run. It returns at once if there is nothing to add.
 *
 * @param isNew Whether the VM is new. Only a new VM is refused where it would use the spare capacity for the failure of
 * a host.
 */
export function* termsFor(
  context: Context,
  request: PlaceRequest,
  candidates: readonly Host[],
  isNew: boolean,
  load = context.balance.load,
): Routine<SiteTerms> {
  const { agreement, ports } = context
  const { planner } = policyOf(agreement.site.state)
  const keepsSpare = isNew && planner.keepsSpare && hostsOfSite(context).length > 1
  const terms: SiteTerms = { scores: new Map(), vetoes: new Map(), parts: new Map() }
  if (load === undefined && !keepsSpare && ports.placementProgram === undefined) return terms
  const given = new Map(candidates.map((host) => [host.id, host]))
  const asked = newcomer(
    request,
    hostsWithoutLoad(context).map((host) => given.get(host.id) ?? host),
  )
  function* including(): Generator<void, Snapshot> {
    const site = yield* withLoad(context, yield* snapshotting(context), load)
    const own = site.vms.find(({ id }) => id === asked.id)
    const scores = new Map(candidates.map(({ id }) => [id, CANDIDATE_POINTS + (asked.scores?.get(id) ?? 0)]))
    const isPinned = request.spec !== undefined && staysOnHost(specOf({ spec: request.spec }))
    return own ? site : { ...site, vms: [...site.vms, { ...asked, scores, needsNoSpare: isPinned }] }
  }
  function* judging(
    snapshot: Snapshot,
    opinion: Opinion = { scores: [], vetoes: [] },
  ): Generator<void, SiteTerms> {
    const { refusals: _, scores: __, ...bare } = snapshot.vms.find(({ id }) => id === asked.id) ?? asked
    const { refusals, scores } = applying(opinion, snapshot.hosts)(bare)
    const loose = yield* weighing(snapshot, { ...planner, keepsSpare: false }, asked.id)
    const strict = keepsSpare ? yield* weighing(snapshot, planner, asked.id) : loose
    for (const [at, verdict] of loose.entries()) {
      const { host } = verdict
      const ofLoad = verdict.refusal === undefined ? verdict.parts.load : 0
      const ofProgram = scores?.get(host) ?? 0
      const veto = refusals?.get(host) ?? (verdict.refusal === undefined ? strict[at]?.refusal : undefined)
      if (veto !== undefined) terms.vetoes.set(host, veto)
      terms.scores.set(host, ofLoad + ofProgram)
      terms.parts.set(host, [
        { rule: 'load', points: ofLoad },
        { rule: 'placement.command', points: ofProgram },
      ])
    }
    return terms
  }
  const snapshot = yield* runSearch(including())
  const opinion = yield* askProgram(context, snapshot)
  return yield* runSearch(judging(snapshot, opinion))
}

/**
 * Returns the hosts' scores and vetoes for `vm explain`, which any peer of the site answers. A peer that is not the
 * leader has to read the load first.
 */
export function* explainedTerms(
  context: Context,
  request: PlaceRequest,
  hosts: readonly Host[],
): Routine<SiteTerms> {
  const { planner, stepMs } = policyOf(context.agreement.site.state)
  let { load } = context.balance
  if (hostsOfSite(context).length > 1) load ??= yield* readLoad(context, stepMs, planner.windowMs, undefined)
  return yield* termsFor(context, request, hosts, request.id === undefined, load)
}
