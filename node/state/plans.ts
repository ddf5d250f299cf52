/**
 * Plans in a site's log: steps that its leader carries out one after the other
 * (node/features/moves/plans/plan-runner.ts). Each step is a job on some peer. The log knows no kind of step, so a new
 * kind changes nothing here. The commands are in site-commands/plans.ts.
 *
 *   pending ──▶ asked: id and peer fixed ──▶ running: that peer has the job ──▶ done, failed or cancelled
 *      ├──────────┴───────────────────────────────────────────────────────────────▲
 *      └◀── for another job, if its job has failed for a transient reason, and changed nothing
 *
 * Invariants: under one job id a step never returns to an earlier state, and no step of a cancelled plan is pending.
 */
import { PLACEMENT } from '../../protocols/features.ts'
import { ulid } from '../../protocols/ids.ts'
import {
  PLAN_STEPS_MAX,
  PLAN_TERMS_LENGTH_MAX,
  REASON_LENGTH_MAX,
  STEP_TEXT_MAX,
} from '../../protocols/limits.ts'
import {
  boolean,
  integer,
  list,
  type Of,
  oneOf,
  optional,
  record,
  type RecordOf,
  since,
  text,
} from '../../protocols/shape.ts'

const stepState = oneOf('pending', 'asked', 'running', 'done', 'failed', 'cancelled')
const stepIndex = integer(0, PLAN_STEPS_MAX - 1)
/** A wall time, by the clock of the peer that proposes the command. */
export const wallMs = integer(0, 2 ** 48)
const jobId = text(26, 0)
const stepText = optional(text(STEP_TEXT_MAX, 0))

/** The fields of a step that change while it is carried out. */
const progress = {
  state: stepState,
  /**
   * The id of the step's job, which is empty while the step is pending. It is committed before the job's peer is asked,
   * so that a repeated request starts no second job.
   */
  job: jobId,
  peer: optional(text(64)),
  /** Whether `peer` has reported that it has the job. */
  hasJob: optional(boolean),
  /** The number of earlier jobs that have attempted this step of the plan. */
  retries: optional(integer(0, 1_024)),
  /** The number of similar steps of the plan that can run in parallel. If absent, there is no limit. */
  atOnce: optional(integer(1, 1_024)),
  /**
   * Three JSON texts for the operator: the forecast that `atOnce` is based on, and the warnings or the refusal that the
   * step's start returned.
   */
  forecast: stepText,
  warnings: stepText,
  refusal: stepText,
  /** The code of the step's failure, whose text is in `error`. */
  code: stepText,
  error: stepText,
}

const stepShape = record({
  kind: text(32),
  /** The id of the VM or host that the step acts on. `name` is its name, and `typed` is how the operator wrote it. */
  subject: text(256),
  name: text(256),
  typed: text(256),
  /** The indexes of the earlier steps that must take effect before this step. */
  needs: list(stepIndex, PLAN_STEPS_MAX),
  /**
   * Whether the step waits for unreachable peers. If they were already unreachable when the operator gave the command,
   * it fails instead, as a single command does.
   */
  waits: boolean,
  /**
   * The details of a step that the planner has made. `from` and `to` are ids of hosts. The step is dropped unless the
   * earlier steps in `awaits` succeed.
   */
  planned: since(
    PLACEMENT,
    optional(
      record({
        why: text(REASON_LENGTH_MAX, 0),
        awaits: list(stepIndex, PLAN_STEPS_MAX),
        from: optional(text(64)),
        to: optional(text(64)),
      }),
    ),
  ),
  ...progress,
})

const draft = {
  id: ulid,
  /** The kind of the plan's job. */
  kind: text(32),
  subject: text(256),
  /**
   * The options that the plan's steps share, as JSON. They are deleted when the plan ends, because checks may contain
   * passwords.
   */
  terms: text(PLAN_TERMS_LENGTH_MAX, 0),
  /**
   * Whether the plan's steps start without a forecast of their moves. They then start all at once, except in a
   * rebalancing.
   */
  isEager: boolean,
  /** Whether each step depends on all earlier steps. */
  isStrict: boolean,
  /**
   * Whether the plan was ordered at another site. Hosts with `guestAccess: site` then treat its requests as that
   * site's.
   */
  isForeign: boolean,
  /** The peer that the plan drains. */
  drains: optional(text(64)),
  /** The version of the site's policy that has started the plan. Absent if an operator has started it. */
  policy: since(PLACEMENT, optional(integer(0, 2 ** 32))),
  steps: list(stepShape, PLAN_STEPS_MAX),
}

export const planDraft = record(draft)
export const planShape = record({
  ...draft,
  /** The generation of the site's log when the plan was committed. */
  generation: integer(0, 2 ** 52),
  isCancelled: boolean,
  endedMs: optional(wallMs),
})
export const stepChange = {
  id: ulid,
  step: stepIndex,
  job: jobId,
  from: stepState,
  to: record(progress),
  atMs: wallMs,
}

export type Step = Of<typeof stepShape>
export type PlanDraft = Of<typeof planDraft>
export type Plan = Of<typeof planShape>
export type StepChange = RecordOf<typeof stepChange>

const RANKS = { pending: 0, asked: 1, running: 2, done: 3, failed: 3, cancelled: 3 } as const
export const isOver = ({ state }: Pick<Step, 'state'>): boolean => RANKS[state] === RANKS.done

/**
 * Advances a step. Does nothing unless the step has the given job and is in state `from`, because an earlier leader may
 * have changed it.
 */
export function changeStep(plan: Plan, { atMs, from, job, step, to }: StepChange): void {
  const known = plan.steps[step]
  if (known?.state !== from || known.job !== job || isOver(known)) return
  const isRetry = from === 'running' && to.state === 'pending'
  if (!isRetry && RANKS[to.state] <= RANKS[from]) return
  Object.assign(known, to, isRetry && plan.isCancelled && { state: 'cancelled' })
  endIfOver(plan, atMs)
}

export function endIfOver(plan: Plan, atMs: number): void {
  if (plan.steps.every(isOver)) Object.assign(plan, { endedMs: atMs, terms: '' })
}
