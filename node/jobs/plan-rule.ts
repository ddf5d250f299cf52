/**
 * Which step of a plan may start. Steps start in their order, and the next one as soon as it slows down none that runs. A step that
 * waits, for its hours or for a peer, takes no room.
 *
 * Invariant: a step starts after those that it needs, and gets their jobs, so that its peer lets them take effect first.
 */
import { MOVES_AHEAD_MAX } from '../../protocols/limits.ts'
import type { Plan, Step } from '../state/plans.ts'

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
    const isHeld = [...passed].some((earlier) => needs(plan, step, earlier))
    if (step.state === 'pending' && !isTurnTaken && !isHeld) {
      if (plan.isEager) actions.set(at, 'assign')
      else if (room >= 1 / (atOnce ?? MOVES_AHEAD_MAX)) actions.set(at, atOnce ? 'assign' : 'measure')
    }
    if (isStuck || isHeld) passed.add(at)
    else isTurnTaken = true
  }
  return actions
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
