/** A plan as the job that operators list, follow and cancel. */
import type { Failure } from '../../../protocols/errors.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { timeOfUlid } from '../../base/ulid.ts'
import type { JobView, PlanStepView } from '../../rpc/views.ts'
import { isOver, type Plan, type Step } from '../../state/plans.ts'
import type { Context } from '../context.ts'
import { type End, endOf, isExpired, newJob } from './jobs.ts'
import { canAsk, nameOfPeer, uniqueNameOf } from '../lookup.ts'

/** Returns the plans of this peer's site as jobs, from this peer's copy of the site's log. */
export function showPlans(context: Context): JobView[] {
  const { agreement, config, ports } = context
  const { leader, state } = agreement.site
  const isAway = (peer: PeerId): boolean => !canAsk(context, peer)
  return Object.values(state.plans ?? {})
    .map((plan): JobView => {
      const open = plan.steps.filter((step) => !isOver(step))
      const peers = open.flatMap(({ peer, subject }) => peer ?? state.vms[subject]?.host ?? [])
      const awaited = peers.every(isAway) ? peers[0] : undefined
      const site = config.identity.siteName
      const view = planView(plan, leader === '' || open.length === 0 ? '' : nameOfPeer(context, leader))
      if (open.length > 0 && leader === '') return { ...view, site, waitsFor: site }
      return { ...view, site, waitsFor: awaited ? uniqueNameOf(context, awaited) : '' }
    })
    .filter((view) => !isExpired(view, ports.clock.wallMs()))
}

/** Returns a plan as a job. `peer` is the name of the peer that carries the plan out. */
export function planView(plan: Plan, peer: string): JobView & { steps: PlanStepView[] } {
  const { endedMs, id, isCancelled, kind, steps, subject } = plan
  const phase = isCancelled ? 'cancelling' : 'running'
  const done = steps.filter(({ state }) => state === 'done').length
  const view = {
    ...newJob({ id, kind: kind as JobView['kind'], subject, peer, phase, startedAt: timeOfUlid(id) }),
    result: { steps: `${done} of ${steps.length} done` },
    steps: steps.map(stepView),
  }
  if (endedMs === undefined) return view
  const end = endOfPlan(plan)
  return { ...view, ...end, phase: end.state, endedAt: new Date(endedMs).toISOString() }
}

function endOfPlan({ id, isCancelled, steps }: Plan): End {
  const left = steps.filter(({ state }) => state !== 'done')
  const [first] = left
  if (first === undefined) return endOf(undefined)
  if (isCancelled) return endOf({ code: 'CANCELLED', what: `job ${id}` })
  const { code = '', error = '' } = first
  const names = left.map(({ name }) => name)
  const failure: Failure = { code: 'STEPS_FAILED', job: id, names, steps: steps.length, why: error }
  // STEPS_FAILED means that some steps have succeeded. If none has, the job gets the first step's code instead.
  return { ...endOf(failure), ...(left.length === steps.length && { code }) }
}

function stepView(step: Step): PlanStepView {
  const { code = '', error = '', forecast, hasJob, job, name, refusal, state, typed, warnings } = step
  return {
    name,
    typed,
    state: state === 'asked' ? 'pending' : state,
    job: hasJob ? job : '',
    code,
    error,
    ...(step.kind !== 'move' && { kind: step.kind }),
    ...(step.planned && { reason: step.planned.why }),
    ...(forecast && { forecast: JSON.parse(forecast) as PlanStepView['forecast'] }),
    ...(warnings && { warnings: JSON.parse(warnings) as string[] }),
    ...(refusal && { refusal: JSON.parse(refusal) as Failure }),
  }
}
