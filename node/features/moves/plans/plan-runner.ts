/**
 * Carries out plans: performs what plan-rule.ts decides, and commits each change of a step. The leader of a site runs
 * it on the site's log. If that log cannot store plans, the command line runs it on a plan in memory.
 *
 * Invariant: no step runs twice. Its job id and its peer are committed before that peer is asked, and a peer starts an
 * id only once. So a new leader repeats the request, and needs nothing that the old one had in memory.
 */
import type { Failure } from '../../../../protocols/errors.ts'
import { STEP_TEXT_MAX } from '../../../../protocols/limits.ts'
import { must, ok, refuse } from '../../../../protocols/outcome.ts'
import { attempt, attemptIsolated, type Routine, routineOf, type Runner } from '../../../base/routine.ts'
import type { JobView } from '../../../rpc/views.ts'
import { isOver, type Plan, type Step, type StepChange } from '../../../state/plans.ts'
import { ask, askHere } from '../../../toolkit/ask.ts'
import { AFTER_BUG_MS } from '../../../toolkit/loops.ts'
import { MOVE } from './move-steps.ts'
import { type Action, jobsAhead, nextActions, whyInVain } from './plan-rule.ts'
import { type Asker, type Measured, refused, type Scene, type StepKind, stepJson } from './step-kind.ts'
import { SLEEP_STEPS } from './sleep-steps.ts'
import { reasonOf } from '../../../base/reasons.ts'

/**
 * The kinds of steps in a plan. Adding a kind needs a new feature level, because every possible leader must know the
 * kind.
 */
const KINDS: Readonly<Record<string, StepKind>> = { move: MOVE, ...SLEEP_STEPS }

/**
 * The time after which a plan's step with an unreachable peer may be overtaken by steps that do not need it. A peer
 * restarts within this time.
 */
const STUCK_MS = 15_000
/** The interval at which the job of a plan's step is polled. */
const FOLLOW_MS = 200
/** The interval between two requests to an unreachable peer. */
const RETRY_MS = 2_000

/**
 * A job that fails within this time may be retried, because it was still committing its first log entries. After those
 * entries, a job itself waits for unreachable peers.
 */
const EARLY_MS = 30_000
/**
 * The most retries of a job that fails within EARLY_MS. Each retry follows a successful forecast or check, so more
 * failures would mean a lasting fault.
 */
const RETRIES_MAX = 3

type Dependencies = {
  readonly runner: Runner
  readonly newId: () => string
  readonly rpcFor: (plan: Plan) => Asker
  readonly commit: (change: Omit<StepChange, 'atMs'>) => Routine | void
  /** Returns why a plan's step that has not begun is not wanted any more. */
  readonly whyDropped?: (plan: Plan, at: number) => string | undefined
  /** The longest time that a step waits for an unreachable peer. */
  readonly timeoutMs: number
}

/** The part of the state of a plan's step that is kept in memory and not in the site's log. */
type Memory = {
  isBusy: boolean
  isWaiting: boolean
  measured?: Measured | undefined
  /** The time since which the requests for this step of the plan have been failing. */
  silentMs?: number | undefined
  /** The time at which the next request is due. */
  dueMs?: number
}

/** The context in which one action, such as starting a job, runs on one step of a plan. */
type Turn = Scene & Pick<Dependencies, 'newId'> & { readonly at: number; readonly memory: Memory }

/** The change to a plan's step, if any, that an action such as starting the step's job wants committed to the log. */
type Change = Partial<StepChange['to']> | undefined

export class PlanRunner {
  readonly #deps: Dependencies
  #memories = new Map<string, Memory[]>()

  constructor(deps: Dependencies) {
    this.#deps = deps
  }

  /** Starts the actions that are due. It is called a few times a second with the plans that have not ended. */
  advance(plans: readonly Plan[]): void {
    const nowMs = this.#deps.runner.nowMs()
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
        if (!memory.isBusy && nowMs >= (memory.dueMs ?? nowMs)) this.#start(action, plan, at, memory)
      }
    }
  }

  #start(action: Action, plan: Plan, at: number, memory: Memory): void {
    const { newId, rpcFor, runner } = this.#deps
    const step = { ...(plan.steps[at] as Step) }
    memory.isBusy = true
    runner.run(this.#perform(action, { rpc: rpcFor(plan), plan, step, at, memory, newId }), (pauseMs) => {
      memory.isBusy = false
      memory.dueMs = runner.nowMs() + (pauseMs.ok ? pauseMs.value : AFTER_BUG_MS)
    })
  }

  /**
   * Performs an action on a step of a plan.
   * @returns The pause before the next action on this step.
   */
  *#perform(action: Action, turn: Turn): Routine<number> {
    const { at, memory, plan } = turn
    const { job, state } = turn.step
    const acted = yield* attemptIsolated(this.#act(action, turn))
    if (!acted.ok && (yield* this.#prepareRetry(turn, acted.failure))) return RETRY_MS
    memory.silentMs = undefined
    const change = acted.ok ? acted.value : refused(acted.failure)
    if (change === undefined) return action === 'follow' ? FOLLOW_MS : 0
    const entry = { id: plan.id, step: at, job, from: state, to: { state, job, ...change } }
    yield* attempt(routineOf(this.#deps.commit, entry))
    return 0
  }

  *#act(action: Action, turn: Turn): Routine<Change> {
    const { at, plan, step } = turn
    const why = step.state === 'pending' && (whyInVain(plan, at) ?? this.#deps.whyDropped?.(plan, at))
    if (why) return { state: 'cancelled', code: 'CANCELLED', error: `dropped: ${why}` }
    const kind = KINDS[step.kind] ?? refuse({ code: 'UNSUPPORTED', what: `a step of kind ${step.kind}` })
    if (action === 'start') return yield* start(turn, kind)
    if (action === 'follow') return yield* follow(turn, kind)
    return yield* measureOrAssign(action, turn, kind)
  }

  /** Wakes the host that the step needs. Returns false if the step has failed for good. */
  *#prepareRetry({ memory, rpc, step }: Turn, failure: Failure): Routine<boolean> {
    const { runner, timeoutMs } = this.#deps
    memory.silentMs ??= runner.nowMs()
    if (runner.nowMs() - memory.silentMs >= timeoutMs) return false
    if (failure.code === 'HOST_ASLEEP') {
      const order = { name: failure.peer, why: `${failure.vm} needs it`, dryRun: false }
      yield* attempt(askHere({ rpc }, 'peer.wake', order))
      return true
    }
    if (failure.code === 'JOB_UNWATCHED') return true
    return step.waits && KINDS[step.kind]?.isPassing({ code: failure.code, ...reasonOf(failure) }) === true
  }
}

function* measureOrAssign(action: 'measure' | 'assign', turn: Turn, kind: StepKind): Routine<Change> {
  const { memory, plan, step } = turn
  const located = kind.locate ? yield* attempt(kind.locate(turn)) : ok(step.subject)
  // A cancel may have ended the plan meanwhile, and an ended plan has lost the options (`terms`) that the next calls
  // need.
  if (plan.endedMs !== undefined) return undefined
  const peer = must(located)
  if (peer === undefined) return { state: 'done' }
  if (action === 'measure') {
    memory.measured = kind.measure ? yield* kind.measure(turn, peer) : { atOnce: 1 }
    return undefined
  }
  const { measured } = memory
  const figures = measured && { atOnce: measured.atOnce, forecast: stepJson(measured.forecast) }
  return { state: 'asked', job: turn.newId(), peer, ...figures }
}

function* start(turn: Turn, kind: StepKind): Routine<Change> {
  const { job, warnings } = yield* kind.start(turn, jobsAhead(turn.plan, turn.at))
  return { state: 'running', job, hasJob: true, warnings: stepJson(warnings) }
}

function* follow(turn: Turn, kind: StepKind): Routine<Change> {
  const { memory, plan, step } = turn
  const { job: name, peer = '', retries = 0 } = step
  const job = yield* showJob(turn, kind)
  if (job === undefined) return { state: 'cancelled' }
  const { code, error, phase, state } = job
  const isEarly = state === 'failed' && Date.parse(job.endedAt ?? '') - Date.parse(job.startedAt) < EARLY_MS
  memory.isWaiting = phase === 'waiting'
  if (isEarly && step.waits && retries < RETRIES_MAX && kind.isPassing(job)) {
    memory.measured = undefined
    return { state: 'pending', job: '', hasJob: false, retries: retries + 1 }
  }
  if (isOver({ state })) return { state, hasJob: true, code, error: error.slice(0, STEP_TEXT_MAX) }
  if (!plan.isCancelled) return undefined
  // The result of the cancel is ignored, because the next poll shows it.
  const order = { name, force: false }
  yield* attempt(kind.isLogged ? askHere(turn, 'job.cancel', order) : ask(turn, peer, 'job.cancel', order))
  return undefined
}

/** Returns the step's job, or `undefined` if the job was never started. */
function* showJob(turn: Turn, { isLogged }: StepKind): Routine<JobView | undefined> {
  const { plan, step } = turn
  const { job: name, peer = '' } = step
  const shown = yield* attempt(
    isLogged ? askHere(turn, 'job.show', { name }) : ask(turn, peer, 'job.show', { name }),
  )
  if (shown.ok && shown.value.recorded !== true) return shown.value
  // JOB_UNWATCHED also counts as missing. When this peer asks itself, it asks all other peers too, and some of them may
  // not answer.
  const isMissing = !shown.ok && ['NOT_FOUND', 'JOB_UNWATCHED'].includes(shown.failure.code)
  if (isMissing && step.state === 'asked') return undefined
  // The logs may show how the job has ended, but not the result of its guest checks. So they are used only for a plan
  // without checks.
  const logged = yield* attempt(askHere(turn, 'job.show', { name }))
  if (logged.ok && isOver(logged.value) && !('checks' in JSON.parse(plan.terms || '{}'))) return logged.value
  const meanwhile = `the ${step.kind} of ${step.name} may go on when it is back`
  refuse({ code: 'JOB_UNWATCHED', job: name, peer: logged.ok ? logged.value.peer : 'its peer', meanwhile })
}
