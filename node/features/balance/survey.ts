/**
 * Collects this site's load and move costs from its hosts, runs the planner, and starts the steps as a job. Both the
 * leader's loop and the commands use it.
 */
import { newUlid } from '../../../protocols/ids.ts'
import { REBALANCE_STEPS_MAX } from '../../../protocols/limits.ts'
import type { Routine } from '../../base/routine.ts'
import { listed } from '../../base/text.ts'
import type { Host } from '../../placement/filters.ts'
import { planning } from '../../placement/planner/plan.ts'
import type { Policy } from '../../placement/planner/policy.ts'
import type { Snapshot, SnapshotVm } from '../../placement/planner/snapshot.ts'
import { type Plan as PlannerResult, problemOf, type Unmet } from '../../placement/planner/steps.ts'
import { advisedSteps, type Fixes, jobSteps } from '../../placement/policy/advice.ts'
import { policyOf } from '../../placement/policy/site-policy.ts'
import type { Plan } from '../../state/plans.ts'
import type { AdvisedStep } from '../../state/policies.ts'
import { openPlans, store } from '../moves/plans/plans.ts'
import { runSearch } from '../placement/search.ts'
import { snapshotting } from '../placement/site-snapshot.ts'
import { type Costs, readCosts } from '../moves/costs.ts'
import { informed, mapVms } from '../placement/informed.ts'
import { readLoad } from '../placement/load.ts'
import type { Context } from './context.ts'

/** The most moves in one job. The job's remaining 16 steps are for waking hosts and putting them to sleep. */
export const MOVES_MAX = REBALANCE_STEPS_MAX - 16

export type Proposal = Fixes & {
  readonly unmet: readonly Unmet[]
  /** At most one notice about the guests that stay only because they cannot move live. */
  readonly cold: readonly string[]
}

/**
 * Returns the planner's snapshot of this site, with its load.
 * @param added Hypothetical hosts to include.
 */
export function* survey(context: Context, added: readonly Host[]): Routine<Snapshot> {
  const { agreement, balance } = context
  const { planner, stepMs } = policyOf(agreement.site.state)
  const load = yield* readLoad(context, stepMs, planner.windowMs, balance.load)
  balance.load = load
  const bare = yield* runSearch(snapshotting(context, added))
  return yield* informed(context, bare, load)
}

export const withCosts =
  ({ priced, whyCold }: Costs, movesCold: boolean) =>
  (vm: SnapshotVm): SnapshotVm =>
    movesCold || whyCold(vm.id) === '' ? priced(vm) : { ...priced(vm), movesOnlyIfForced: true }

/**
 * Runs the planner. The hosts are asked for move costs only if a first plan without costs has a move, so a balanced
 * site sends no such requests.
 */
export function* propose(
  context: Context,
  snapshot: Snapshot,
  terms: Policy,
  movesCold: boolean,
): Routine<Proposal> {
  const policy = { ...terms, movesMax: Math.min(terms.movesMax, MOVES_MAX) }
  const first = yield* runSearch(planning(snapshot, policy))
  const wanted = proposalOf(snapshot, first)
  if (wanted.steps.every(({ kind }) => kind !== 'move')) return wanted
  const costs = yield* readCosts(context)
  function* planningWithCosts() {
    return yield* planning(yield* mapVms(snapshot, withCosts(costs, movesCold)), policy)
  }
  const plan = yield* runSearch(planningWithCosts())
  const cold = movesCold ? [] : coldNotice(snapshot, wanted.steps, costs)
  return { ...proposalOf(snapshot, plan), cold }
}

function proposalOf(snapshot: Snapshot, plan: PlannerResult): Proposal {
  const problems = plan.steps.map(({ reason }) => problemOf(reason))
  return { steps: advisedSteps(snapshot, plan), problems, unmet: plan.unmet, cold: [] }
}

function coldNotice({ hosts }: Snapshot, wanted: readonly AdvisedStep[], { whyCold }: Costs): string[] {
  const held = wanted.filter(({ goal, subject }) => goal !== 'hosts' && whyCold(subject) !== '')
  if (held[0] === undefined) return []
  const names = hosts.filter(({ id }) => held.some(({ from }) => from === id)).map(({ name }) => name)
  return [
    `VMs stay on ${listed(names)} because a move would restart them (${whyCold(held[0].subject)}); rebalance --cold, or coldMoves in the policy, allows that`,
  ]
}

/** Returns the rebalancing or drain in progress. It blocks a new plan, which would not know its destinations. */
export const planInProgress = (context: Context): Plan | undefined =>
  openPlans(context).find(({ drains, kind }) => kind === 'rebalance' || drains !== undefined)

/** Starts a rebalancing job with these steps. `policy` is the policy's version, and is set only if the job is automatic. */
export function* startSteps(
  context: Context,
  steps: readonly AdvisedStep[],
  { movesCold, policy }: { readonly movesCold: boolean; readonly policy?: number },
): Routine<{ job: string }> {
  const { config, ports } = context
  return yield* store(context, {
    id: newUlid(ports.clock.wallMs(), ports.dice),
    kind: 'rebalance',
    subject: config.identity.siteName,
    terms: JSON.stringify({ mode: movesCold ? 'auto' : 'live' }),
    isEager: true,
    isStrict: false,
    isForeign: false,
    ...(policy !== undefined && { policy }),
    steps: jobSteps(steps.slice(0, REBALANCE_STEPS_MAX)),
  })
}
