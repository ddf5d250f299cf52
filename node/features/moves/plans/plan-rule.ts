/**
 * Decides which steps of a plan may start. Steps start in their order, each as soon as it would not slow down the
 * running steps. A step that waits for its window or for a peer does not count as running.
 *
 * Invariant: a step starts after the steps that it needs. It gets their job ids, so that its peer lets those jobs take
 * effect first.
 */
import { MOVES_AHEAD_MAX } from '../../../../protocols/limits.ts'
import { isOver, type Plan, type Step } from '../../../state/plans.ts'

/** The observations about a step that the peer running the plan keeps in memory. A new leader makes them again. */
export type Seen = {
  /** Whether the step's job is waiting for its cutover window or its turn. */
  readonly isWaiting: boolean
  /** Whether a peer that this step of the plan needs has been unreachable for a while. */
  readonly isStuck: boolean
  /** The number of similar steps that can run in parallel, once that is measured. */
  readonly atOnce: number | undefined
}

export type Action =
  /**
   * Measures how many of the plan's steps that are like this one can run in parallel (`atOnce`). Measuring uses the
   * link, so it waits until the link has spare capacity.
   */
  | 'measure'
  /** Commits the job id and the peer of a plan's step to the site's log. */
  | 'assign'
  /** Asks the step's peer to start the job, and retries until the peer answers. */
  | 'start'
  | 'follow'

/**
 * The capacity that the running steps of a plan share, each taking `1 / atOnce`. It is slightly above 1 to allow for
 * rounding errors in the sum of their shares.
 */
const WHOLE = 1.001

/** Returns the next action for each step that has one, keyed by the step's index. */
export function nextActions(plan: Plan, seen: readonly Seen[]): Map<number, Action> {
  const begun = plan.steps.flatMap(({ atOnce = Infinity, state }, at) => {
    if (state !== 'asked' && state !== 'running') return []
    return [seen[at]?.isWaiting || seen[at]?.isStuck ? 0 : 1 / atOnce]
  })
  const room = begun.length < MOVES_AHEAD_MAX ? WHOLE - begun.reduce((sum, share) => sum + share, 0) : 0
  const actions = new Map<number, Action>()
  /** The indexes of the steps that have no job yet and that later steps may overtake. */
  const passed = new Set<number>()
  let isTurnTaken = false
  for (const [at, step] of plan.steps.entries()) {
    const { atOnce, isStuck = false } = seen[at] ?? {}
    if (step.state === 'running') actions.set(at, 'follow')
    if (step.state === 'asked') actions.set(at, plan.isCancelled ? 'follow' : 'start')
    if (step.state !== 'pending' && step.state !== 'asked') continue
    const isHeld = [...passed].some((earlier) => needs(plan, step, earlier)) || isEarly(plan, step, at)
    if (step.state === 'pending' && !isTurnTaken && !isHeld) {
      if (plan.isEager) actions.set(at, 'assign')
      else if (room >= 1 / (atOnce ?? MOVES_AHEAD_MAX)) actions.set(at, atOnce ? 'assign' : 'measure')
    }
    if (isStuck || isHeld) passed.add(at)
    else isTurnTaken = true
  }
  return actions
}

/**
 * Returns whether a planner's step must still wait for earlier steps. Each step fits only once its predecessors are
 * done, so a rebalancing runs one step at a time.
 */
const isEarly = ({ kind, steps }: Plan, { planned }: Step, at: number): boolean =>
  planned !== undefined &&
  steps.some(
    (each, earlier) =>
      earlier < at && !isOver(each) && (kind === 'rebalance' || planned.awaits.includes(earlier)),
  )

/** Returns why a step is dropped when its turn comes, if a step that it waits for has not succeeded. */
export function whyInVain({ steps }: Plan, at: number): string | undefined {
  const lacking = steps[at]?.planned?.awaits
    .map((earlier) => steps[earlier])
    .find((each) => each?.state !== 'done')
  return lacking && `it needs the ${lacking.kind} of ${lacking.name}, which did not succeed`
}

/** Returns the ids of the jobs that must take effect before the job of step `at`. */
export const jobsAhead = (plan: Plan, at: number): string[] =>
  plan.steps
    .slice(0, at)
    .filter(({ state }, earlier) => state === 'running' && needs(plan, plan.steps[at] as Step, earlier))
    .map(({ job }) => job)
    .slice(-MOVES_AHEAD_MAX)

const needs = (plan: Plan, step: Step, earlier: number): boolean =>
  plan.isStrict || step.needs.includes(earlier)
