/**
 * Which step of a plan may start. Steps start in their order, and the next one as soon as it slows down none that runs. A step that
 * waits, for its hours or for a peer, takes no room.
 *
 * Invariant: a step starts after those that it needs, and gets their jobs, so that its peer lets them take effect first.
 */
import { MOVES_AHEAD_MAX } from '../../../../protocols/limits.ts'
import { isOver, type Plan, type Step } from '../../../state/plans.ts'

/** What the peer that carries out a plan has seen of a step. Another peer finds it out again. */
export type Seen = {
  /** Its job waits for its hours or its turn. */
  readonly isWaiting: boolean
  /** A peer that it needs has been away for a while. */
  readonly isStuck: boolean
  /** How many steps like it fit side by side, once that is measured. */
  readonly atOnce: number | undefined
}

export type Action =
  /** Finds `atOnce`. It uses the link, so it waits until that is not full. */
  | 'measure'
  /** Fixes its job's id and its peer in the log. */
  | 'assign'
  /** Asks that peer for its job, until it answers. */
  | 'start'
  | 'follow'

/** Shares are fractions. */
const WHOLE = 1.001

/** What to do now, by the index of the step. */
export function nextActions(plan: Plan, seen: readonly Seen[]): Map<number, Action> {
  const begun = plan.steps.flatMap(({ atOnce = Infinity, state }, at) => {
    if (state !== 'asked' && state !== 'running') return []
    return [seen[at]?.isWaiting || seen[at]?.isStuck ? 0 : 1 / atOnce]
  })
  const room = begun.length < MOVES_AHEAD_MAX ? WHOLE - begun.reduce((sum, share) => sum + share, 0) : 0
  const actions = new Map<number, Action>()
  /** Steps without a job that others may pass. */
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

/** The planner's steps fit once those before them are done, so a rebalancing takes one at a time. */
const isEarly = ({ kind, steps }: Plan, { planned }: Step, at: number): boolean =>
  planned !== undefined &&
  steps.some(
    (each, earlier) =>
      earlier < at && !isOver(each) && (kind === 'rebalance' || planned.awaits.includes(earlier)),
  )

/** Why a step whose turn has come is dropped, if one that it awaits has not succeeded. */
export function whyInVain({ steps }: Plan, at: number): string | undefined {
  const lacking = steps[at]?.planned?.awaits
    .map((earlier) => steps[earlier])
    .find((each) => each?.state !== 'done')
  return lacking && `it needs the ${lacking.kind} of ${lacking.name}, which did not succeed`
}

/** The jobs that take effect before that of step `at`. */
export const jobsAhead = (plan: Plan, at: number): string[] =>
  plan.steps
    .slice(0, at)
    .filter(({ state }, earlier) => state === 'running' && needs(plan, plan.steps[at] as Step, earlier))
    .map(({ job }) => job)
    .slice(-MOVES_AHEAD_MAX)

const needs = (plan: Plan, step: Step, earlier: number): boolean =>
  plan.isStrict || step.needs.includes(earlier)
