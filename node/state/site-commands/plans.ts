/** The commands for plans; node/state/plans.ts has their states. */
import { PLACEMENT, PLANS } from '../../../protocols/features.ts'
import { ulid } from '../../../protocols/ids.ts'
import { JOB_KEPT_MS, PLAN_STEPS_KEPT } from '../../../protocols/limits.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { siteRow } from '../commands.ts'
import { changeStep, endIfOver, type PlanDraft, planDraft, stepChange, wallMs } from '../plans.ts'
import { OPERATOR, VOTER } from '../access/proposers.ts'
import { generationOf } from '../recovery.ts'

const sizeOf = ({ steps }: PlanDraft): number => Math.max(1, steps.length)

export const PLAN_COMMANDS = {
  /**
   * Stores a new plan. It deletes plans that ended over a week ago, and then the oldest ended plans if the limit on
   * steps requires it.
   */
  'plan-start': siteRow({ plan: planDraft, atMs: wallMs })({
    level: PLANS,
    by: OPERATOR,
    // A recovery may drop this command, because it cancels every plan anyway.
    uncommitted: 'dropped',
    apply(state, { atMs, plan }, { level }) {
      if (state.plans?.[plan.id] !== undefined) return ok(undefined)
      const old = Object.values(state.plans ?? {})
      const open = old.filter(({ endedMs }) => endedMs === undefined)
      // Only one rebalancing may run at a time, because two would count on the same free capacity.
      const rebalances = level >= PLACEMENT && plan.kind === 'rebalance'
      const rival = rebalances ? open.find(({ kind }) => kind === plan.kind) : undefined
      if (rival !== undefined) return failed({ code: 'BUSY', vm: plan.subject, by: rival.id })
      let room = PLAN_STEPS_KEPT - [plan, ...open].reduce((sum, each) => sum + sizeOf(each), 0)
      if (room < 0)
        return failed({ code: 'RATE_LIMITED', what: { say: 'steps-of-plans' }, retryAfterMs: 60_000 })
      if (rebalances) delete state.advice
      const plans = (state.plans ??= {})
      for (const each of old.toSorted((a, b) => (a.id < b.id ? 1 : -1))) {
        if (each.endedMs === undefined) continue
        room -= sizeOf(each)
        if (room < 0 || atMs - each.endedMs > JOB_KEPT_MS) delete plans[each.id]
      }
      const steps = plan.steps.map((step) => ({ ...step }))
      endIfOver(
        (plans[plan.id] = { ...plan, steps, generation: generationOf(state), isCancelled: false }),
        atMs,
      )
      return ok(undefined)
    },
  }),

  'plan-step': siteRow(stepChange)({
    level: PLANS,
    by: VOTER,
    uncommitted: 'applied',
    apply({ plans }, change) {
      const plan = plans?.[change.id]
      if (plan !== undefined) changeStep(plan, change)
      return ok(undefined)
    },
  }),

  /** Cancels a plan and its pending steps. The leader then cancels the jobs of the steps that have begun. */
  'plan-cancel': siteRow({ id: ulid, atMs: wallMs })({
    level: PLANS,
    by: OPERATOR,
    uncommitted: 'applied',
    apply({ plans }, { atMs, id }) {
      const plan = plans?.[id]
      if (plan === undefined || plan.endedMs !== undefined) return ok(undefined)
      plan.isCancelled = true
      for (const step of plan.steps) if (step.state === 'pending') step.state = 'cancelled'
      endIfOver(plan, atMs)
      return ok(undefined)
    },
  }),
}
