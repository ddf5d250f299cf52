/**
 * Plans in a site's log: steps that its leader carries out one after the other (node/features/moves/plans/plan-runner.ts). Each step is a job on some
 * peer. The log knows no kind of step, so a new kind changes nothing here. The commands are in site-commands/plans.ts.
 *
 *   pending ──▶ asked: id and peer fixed ──▶ running: that peer has the job ──▶ done, failed or cancelled
 *      ├──────────┴───────────────────────────────────────────────────────────────▲
 *      └◀── for another job, if its job has failed for a passing reason, and changed nothing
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
/** By the clock of the peer that proposes it. */
export const wallMs = integer(0, 2 ** 48)
const jobId = text(26, 0)
const stepText = optional(text(STEP_TEXT_MAX, 0))

/** What becomes known of a step. */
const progress = {
  state: stepState,
  /** Committed before its peer is asked, so that a repeated request starts no second job. Empty while it is pending. */
  job: jobId,
  peer: optional(text(64)),
  /** That peer has reported the job. */
  hasJob: optional(boolean),
  /** Jobs that it has had before this one. */
  retries: optional(integer(0, 1_024)),
  /** How many steps like it fit side by side. Absent: any number. */
  atOnce: optional(integer(1, 1_024)),
  /** JSON, for the operator: the forecast that `atOnce` rests on, and the warnings or the failure with which its start was answered. */
  forecast: stepText,
  warnings: stepText,
  refusal: stepText,
  /** Of its failure. */
  code: stepText,
  error: stepText,
}

const stepShape = record({
  kind: text(32),
  /** The id of what it acts on, its name, and how the operator wrote it. */
  subject: text(256),
  name: text(256),
  typed: text(256),
  /** Earlier steps that take effect before it. */
  needs: list(stepIndex, PLAN_STEPS_MAX),
  /** It waits for peers that are away. Not so if they were away when it was typed: then it fails as a single command does. */
  waits: boolean,
  /** Of a step that the planner has made. `from` and `to`: ids of hosts. `awaits`: earlier steps without whose success it is dropped. */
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
  /** The kind of its job. */
  kind: text(32),
  subject: text(256),
  /** JSON: the options that its steps share. Dropped at its end, because checks may hold passwords. */
  terms: text(PLAN_TERMS_LENGTH_MAX, 0),
  /** Steps start without a forecast: all at once, unless it is a rebalancing. */
  isEager: boolean,
  /** Each step needs all before it. */
  isStrict: boolean,
  /** It was typed at another site, so hosts with `guestAccess: site` treat its requests as that site's. */
  isForeign: boolean,
  /** The peer that it empties. */
  drains: optional(text(64)),
  /** The version of the site's policy that has started it, if no operator has. */
  policy: since(PLACEMENT, optional(integer(0, 2 ** 32))),
  steps: list(stepShape, PLAN_STEPS_MAX),
}

export const planDraft = record(draft)
export const planShape = record({
  ...draft,
  /** Of the site's log, when the plan entered it. */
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

/** Without effect unless the step has that job and is in state `from`: an earlier leader may have changed it. */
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
