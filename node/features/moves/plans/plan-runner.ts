/**
 * Carries out plans: performs what plan-rule.ts decides, and commits each change of a step. The leader of a site runs it on the site's
 * log. Where that cannot keep plans, the command runs it on a plan in its memory.
 *
 * Invariant: no step runs twice. Its job id and its peer are committed before that peer is asked, and a peer starts an id only once. So a
 * new leader repeats the request, and needs nothing that the old one had in memory.
 */
import type { Failure } from '../../../../protocols/errors.ts'
import { STEP_TEXT_MAX } from '../../../../protocols/limits.ts'
import type { Done } from '../../../../protocols/outcome.ts'
import type { JobView } from '../../../rpc/views.ts'
import { isOver, type Plan, type Step, type StepChange } from '../../../state/plans.ts'
import { endOf } from '../../../toolkit/jobs/jobs.ts'
import { MOVE } from './move-steps.ts'
import { type Action, jobsAhead, nextActions, whyInVain } from './plan-rule.ts'
import { type Asker, refused, type Scene, type StepKind, stepJson } from './step-kind.ts'
import { SLEEP_STEPS } from './sleep-steps.ts'

/** A new kind needs a feature level: every possible leader has to know it. */
const KINDS: Readonly<Record<string, StepKind>> = { move: MOVE, ...SLEEP_STEPS }

/** A peer restarts within this time. Later, steps that do not need its step go ahead. */
const STUCK_MS = 15_000
/** Between two looks at a job. */
const FOLLOW_MS = 200
/** Between two requests to a peer that is away. */
const RETRY_MS = 2_000

/** A job that fails within this time was still committing its first log entries. After those, a job waits for unreachable peers. */
const EARLY_MS = 30_000
/** For such jobs. Each follows a forecast or a check that has succeeded, so more would mean a fault that does not pass. */
const RETRIES_MAX = 3

type Dependencies = {
  readonly nowMs: () => number
  readonly newId: () => string
  readonly rpcFor: (plan: Plan) => Asker
  readonly commit: (change: Omit<StepChange, 'atMs'>, done: () => void) => void
  /** Why a step that has not begun is not wanted any more. */
  readonly whyDropped?: (plan: Plan, at: number) => string | undefined
  /** How long a step waits for a peer that is away. */
  readonly timeoutMs: number
}

/** What is known of a step besides the log. */
type Memory = {
  isBusy: boolean
  isWaiting: boolean
  measured?: { readonly atOnce: number; readonly forecast?: object } | undefined
  /** Since when its requests fail. */
  silentMs?: number | undefined
  /** When the next request is due. */
  dueMs?: number
}

/** One action on one step. It ends with one call of `end` or `fail`. */
type Turn = Scene &
  Pick<Dependencies, 'newId'> & {
    readonly at: number
    readonly kind: StepKind
    readonly memory: Memory
    readonly end: (change?: Partial<StepChange['to']>) => void
    readonly fail: (failure: Failure, waits?: boolean) => void
  }

export class PlanRunner {
  readonly #deps: Dependencies
  #memories = new Map<string, Memory[]>()

  constructor(deps: Dependencies) {
    this.#deps = deps
  }

  /** Called a few times a second with the plans that have not ended. */
  advance(plans: readonly Plan[]): void {
    const nowMs = this.#deps.nowMs()
    const known = this.#memories
    this.#memories = new Map()
    for (const plan of plans) {
      const memories =
        known.get(plan.id) ?? plan.steps.map((): Memory => ({ isBusy: false, isWaiting: false }))
      this.#memories.set(plan.id, memories)
      const seen = memories.map(({ isWaiting, measured, silentMs = nowMs }) => ({
        isWaiting,
        isStuck: nowMs - silentMs >= STUCK_MS,
        atOnce: measured?.atOnce,
      }))
      for (const [at, action] of nextActions(plan, seen)) {
        const memory = memories[at] as Memory
        if (!memory.isBusy && nowMs >= (memory.dueMs ?? nowMs)) this.#perform(action, plan, at, memory)
      }
    }
  }

  #perform(action: Action, plan: Plan, at: number, memory: Memory): void {
    const { commit, newId, nowMs, rpcFor, timeoutMs } = this.#deps
    const step = { ...(plan.steps[at] as Step) }
    const kind = KINDS[step.kind]
    const free = (pauseMs: number): void =>
      void Object.assign(memory, { isBusy: false, dueMs: nowMs() + pauseMs })
    const end: Turn['end'] = (change) => {
      memory.silentMs = undefined
      if (change === undefined) return free(action === 'follow' ? FOLLOW_MS : 0)
      const { job, state } = step
      commit({ id: plan.id, step: at, job, from: state, to: { state, job, ...change } }, () => free(0))
    }
    const fail: Turn['fail'] = (failure, waits = step.waits && kind?.isPassing(endOf(failure))) => {
      memory.silentMs ??= nowMs()
      if (failure.code === 'HOST_ASLEEP' && nowMs() - memory.silentMs < timeoutMs) {
        const order = { name: failure.peer, why: `${failure.vm} needs it`, dryRun: false }
        rpcFor(plan).callLocal('peer.wake', order, () => free(RETRY_MS))
      } else if (waits && nowMs() - memory.silentMs < timeoutMs) free(RETRY_MS)
      else end(refused(failure))
    }
    memory.isBusy = true
    const why = step.state === 'pending' && (whyInVain(plan, at) ?? this.#deps.whyDropped?.(plan, at))
    if (why) end({ state: 'cancelled', code: 'CANCELLED', error: `dropped: ${why}` })
    else if (kind === undefined) fail({ code: 'UNSUPPORTED', what: `a step of kind ${step.kind}` })
    else ACTIONS[action]({ rpc: rpcFor(plan), plan, step, at, kind, memory, end, fail, newId })
  }
}

const ACTIONS: Readonly<Record<Action, (turn: Turn) => void>> = {
  measure: (turn) =>
    atPeer(turn, (peer) =>
      turn.kind.measure(turn, peer, (outcome) => {
        if (!outcome.ok) return turn.fail(outcome.failure)
        turn.memory.measured = outcome.value
        turn.end()
      }),
    ),

  assign: (turn) =>
    atPeer(turn, (peer) => {
      const { measured } = turn.memory
      turn.end({
        state: 'asked',
        job: turn.newId(),
        peer,
        ...(measured && { atOnce: measured.atOnce, forecast: stepJson(measured.forecast) }),
      })
    }),

  start: (turn) =>
    turn.kind.start(turn, jobsAhead(turn.plan, turn.at), (outcome) => {
      if (!outcome.ok) return turn.fail(outcome.failure)
      const { job, warnings } = outcome.value
      turn.end({ state: 'running', job, hasJob: true, warnings: stepJson(warnings) })
    }),

  follow(turn) {
    const { end, fail, memory, plan, rpc, step } = turn
    const { job: name, peer = '' } = step
    const seen = (job: JobView): void => {
      const { code, error, phase, state } = job
      const { retries = 0 } = step
      const isEarly =
        state === 'failed' && Date.parse(job.endedAt ?? '') - Date.parse(job.startedAt) < EARLY_MS
      memory.isWaiting = phase === 'waiting'
      if (isEarly && step.waits && retries < RETRIES_MAX && turn.kind.isPassing(job)) {
        memory.measured = undefined
        end({ state: 'pending', job: '', hasJob: false, retries: retries + 1 })
      } else if (isOver({ state })) end({ state, hasJob: true, code, error: error.slice(0, STEP_TEXT_MAX) })
      else if (!plan.isCancelled) end()
      else if (turn.kind.isLogged) rpc.callLocal('job.cancel', { name, force: false }, () => end())
      // The next look shows what has come of it.
      else rpc.call(peer, 'job.cancel', { name, force: false }, () => end())
    }
    const answered: Done<JobView> = (outcome) => {
      if (outcome.ok && outcome.value.recorded !== true) return seen(outcome.value)
      // Where this peer asks itself, it also asks the others, and some may not answer.
      const isMissing = !outcome.ok && ['NOT_FOUND', 'JOB_UNWATCHED'].includes(outcome.failure.code)
      if (isMissing && step.state === 'asked') return end({ state: 'cancelled' })
      // The logs may have the end of the job, but not that of its checks.
      rpc.callLocal('job.show', { name }, (logged) => {
        const isKnown = logged.ok && isOver(logged.value) && !('checks' in JSON.parse(plan.terms || '{}'))
        if (isKnown) return seen(logged.value)
        const meanwhile = `the ${step.kind} of ${step.name} may go on when it is back`
        fail(
          { code: 'JOB_UNWATCHED', job: name, peer: logged.ok ? logged.value.peer : 'its peer', meanwhile },
          true,
        )
      })
    }
    if (turn.kind.isLogged) rpc.callLocal('job.show', { name }, answered)
    else rpc.call(peer, 'job.show', { name }, answered)
  },
}

function atPeer(turn: Turn, then: (peer: string) => void): void {
  turn.kind.locate(turn, (outcome) => {
    // A cancel may have ended the plan meanwhile, which drops its terms.
    if (turn.plan.endedMs !== undefined) turn.end()
    else if (!outcome.ok) turn.fail(outcome.failure)
    else if (outcome.value === undefined) turn.end({ state: 'done' })
    else then(outcome.value)
  })
}
