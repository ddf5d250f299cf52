/** What the site's policy, its load and the administrator's program add to the placement of one VM: points and vetoes by host. */
import type { Words } from '../../../protocols/phrases.ts'
import type { Host, PlaceRequest } from '../../placement/filters.ts'
import { weighing } from '../../placement/planner/plan.ts'
import type { Snapshot } from '../../placement/planner/snapshot.ts'
import { applying, type Opinion } from '../../placement/policy/program.ts'
import { policyOf } from '../../placement/policy/site-policy.ts'
import { inSlices } from '../../placement/slices.ts'
import { specOf } from '../../vm/stored-spec.ts'
import { newcomer } from '../../placement/snapshots.ts'
import type { Context } from '../../toolkit/context.ts'
import { snapshotting } from './site-snapshot.ts'
import { hostsWithoutLoad } from './reachable-hosts.ts'
import { askProgram, withLoad } from './informed.ts'
import { hostsOfSite, readLoadCb } from './load.ts'
import { staysOnHost } from '../../vm/runtimes.ts'
import { suspend } from '../../base/routine.ts'

export type SiteTerms = {
  readonly scores: Map<string, number>
  readonly vetoes: Map<string, Words>
  /** What the scores consist of. */
  readonly parts: Map<string, { rule: string; points: number }[]>
}

/** The planner checks the spare room for the best hosts only, and those that the VM may get have to be among them. */
const CANDIDATE_POINTS = 1e6

/**
 * With the load that the leader's last round has read. `done` is called at once if there is nothing to add.
 *
 * @param isNew It is refused where it would take the room for a failure. A VM that exists is not.
 */
export function termsForCb(
  context: Context,
  request: PlaceRequest,
  candidates: readonly Host[],
  isNew: boolean,
  done: (terms: SiteTerms) => void,
  load = context.balance.load,
): void {
  const { agreement, ports } = context
  const { planner } = policyOf(agreement.site.state)
  const keepsSpare = isNew && planner.keepsSpare && hostsOfSite(context).length > 1
  const terms: SiteTerms = { scores: new Map(), vetoes: new Map(), parts: new Map() }
  if (load === undefined && !keepsSpare && ports.placementProgram === undefined) return done(terms)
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
      const [ofLoad, ofProgram] = [
        verdict.refusal === undefined ? verdict.parts.load : 0,
        scores?.get(host) ?? 0,
      ]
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
  inSlices(ports.clock, including(), (snapshot) =>
    askProgram(context, snapshot, (opinion) => inSlices(ports.clock, judging(snapshot, opinion), done)),
  )
}

/** For `vm explain`, which any peer of the site answers. One that does not lead has to read the load first. */
export function explainedTerms(
  context: Context,
  request: PlaceRequest,
  hosts: readonly Host[],
  done: (terms: SiteTerms) => void,
): void {
  const { planner, stepMs } = policyOf(context.agreement.site.state)
  const judge = (load = context.balance.load): void =>
    termsForCb(context, request, hosts, request.id === undefined, done, load)
  if (context.balance.load !== undefined || hostsOfSite(context).length < 2) judge()
  else readLoadCb(context, stepMs, planner.windowMs, undefined, judge)
}

export const termsFor = (
  context: Context,
  request: PlaceRequest,
  candidates: readonly Host[],
  isNew: boolean,
  load = context.balance.load,
) => suspend<SiteTerms>((resume) => termsForCb(context, request, candidates, isNew, resume, load))
