/**
 * Connects the placement planner to the plans in a site's log: chooses the destinations of a drain, rechecks a step
 * before it starts, and reports the step's reason.
 */
import type { Routine } from '../../base/routine.ts'
import { planning } from '../../placement/planner/plan.ts'
import type { Snapshot, SnapshotHost } from '../../placement/planner/snapshot.ts'
import { advisedSteps, areOne, jobSteps, stepText } from '../../placement/policy/advice.ts'
import { isOpen, policyOf } from '../../placement/policy/site-policy.ts'
import type { Plan, PlanDraft, Step } from '../../state/plans.ts'
import type { JobView } from '../../rpc/views.ts'
import { tiesOf } from '../../state/ties.ts'
import { runSearch } from '../placement/search.ts'
import { snapshotting } from '../placement/site-snapshot.ts'
import { type Costs, readCosts } from './costs.ts'
import { informed, mapVms } from '../placement/informed.ts'
import { hostsOfSite } from '../placement/load.ts'
import type { Context } from './context.ts'

/**
 * Plans the destinations of all VMs of a drain together. If they were placed one by one, small VMs could take the only
 * space for a large VM. A VM that gets no destination here is tried with `auto`.
 */
export function* withDestinations(context: Context, draft: PlanDraft): Routine<PlanDraft> {
  const { site } = context.agreement
  const isAuto = draft.drains !== undefined && draft.terms.includes('"to":"auto"')
  if (!isAuto || hostsOfSite(context).length < 2) return draft
  const moving = new Set(
    draft.steps.flatMap(({ state, subject, waits }) => (state === 'pending' && waits ? subject : [])),
  )
  const stateOf = ({ id, state }: SnapshotHost): SnapshotHost['state'] => {
    if (id === draft.drains) return 'draining'
    return state === 'draining' ? 'closed' : state
  }
  function* placing(all: Snapshot, { priced }: Costs): Generator<void, PlanDraft> {
    const hosts = all.hosts.map((host) => ({ ...host, state: stateOf(host) }))
    const snapshot = yield* mapVms({ ...all, hosts }, (vm) =>
      moving.has(vm.id) ? priced(vm) : { stays: 'is not drained', ...vm },
    )
    const steps = advisedSteps(
      snapshot,
      yield* planning(snapshot, { ...policyOf(site.state).planner, goals: ['hosts'] }),
    )
    const wakes = jobSteps(steps.filter(({ kind }) => kind === 'wake'))
    const moves = draft.steps.map((step): Step => {
      const { to, why = '' } = steps.findLast(({ subject }) => subject === step.subject) ?? {}
      const awaits = wakes.flatMap(({ subject }, at) => (subject === to ? at : []))
      return {
        ...step,
        needs: step.needs.map((at) => at + wakes.length),
        ...(to && { planned: { why, awaits, to } }),
      }
    })
    return { ...draft, steps: [...wakes, ...moves] }
  }
  const costs = yield* readCosts(context)
  const bare = yield* runSearch(snapshotting(context))
  const snapshot = yield* informed(context, bare)
  return yield* runSearch(placing(snapshot, costs))
}

/**
 * Returns why a step of a rebalancing is not wanted any more. Capacity and placement rules are not checked here,
 * because the step's own job checks them.
 */
export function whyDropped(
  { agreement, config, ports }: Context,
  plan: Plan,
  at: number,
): string | undefined {
  const { state } = agreement.site
  const { kind, name, planned, subject } = plan.steps[at] as Step
  const before = plan.steps[at - 1]?.planned
  if (plan.kind !== 'rebalance' || planned === undefined) return undefined
  if (kind === 'move' && state.vms[subject]?.host !== planned.from)
    return `${name} has left its host meanwhile`
  if (
    kind === 'sleep' &&
    Object.values(state.vms).some(({ host, move }) => host === subject || move?.host === subject)
  )
    return `${name} has got a VM meanwhile`
  const vm = state.vms[subject]
  // A VM that follows a member of its `together` group moves regardless of the policy, so that the group is not left
  // split.
  const follows = vm && before && areOne(planned, before) && tiesOf(vm).some((tie) => tie.kind === 'together')
  if (plan.policy === undefined || follows) return undefined
  if (plan.policy !== state.policies?.at(-1)?.version) return 'the policy has changed'
  return isOpen(policyOf(state), () => config.limits.wallTime(ports.clock.wallMs()))
    ? undefined
    : 'the hours of the policy have ended'
}

export function reportStart({ agreement, ports }: Context, id: string, at: number): void {
  const { state } = agreement.site
  const { drains, steps = [] } = state.plans?.[id] ?? {}
  const step = steps[at]
  if (step?.planned === undefined) return
  const { job, kind, name, planned, subject } = step
  // The text for a drain names no destination, because the drain may have chosen a host other than the planned one.
  const text =
    drains === undefined
      ? stepText(state, { kind, name, ...planned })
      : `${kind} ${name}, because ${planned.why}`
  ports.events.record('balance-step', { subject, name, job, text })
}

/** Adds the planner's reason to a job that the planner has requested, for `job show`. */
export function withReason({ agreement }: Context, job: JobView): JobView {
  const steps = Object.values(agreement.site.state.plans ?? {}).flatMap((plan) => plan.steps)
  const reason = steps.find((step) => step.job === job.id)?.planned?.why
  return reason === undefined ? job : { ...job, reason }
}
