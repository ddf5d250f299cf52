/**
 * Runs several moves for one command: `vm move web db`, `peer drain --move-vms`. They are the steps of a plan that the
 * site's leader carries out (node/features/moves/plans/plan-runner.ts). The command only follows the plan, and prints
 * each move like a single `vm move`.
 */
import { type Failure, GodwitError } from '../../protocols/errors.ts'
import { RULES } from '../../protocols/error-rules.ts'
import type { Moves } from '../features/moves/plans/move-steps.ts'
import type { JobView, PlanStepView } from '../rpc/views.ts'
import { finish, showStarted, START_MS } from './commands/job.ts'
import { failureOfJob, INTERRUPTED, Refused, unless } from './failures.ts'
import { AWAY_MS } from './waits/job-poller.ts'
import { follow, type FollowTerms } from './waits/job.ts'
import { tellForecast } from './move-start.ts'
import type { Session } from './session.ts'
import { runEach } from './several.ts'
import { tellChoice } from './output/choice-text.ts'
import { VMS } from './commands/arguments.ts'

/** How long to wait for the leader to record the end of the last move. */
const END_MS = 3_000

export async function moveSeveral(session: Session, moves: Moves, timeoutMs: number): Promise<number> {
  const started = await unless(['UNSUPPORTED'], session.get('vm.move-batch', moves, START_MS))
  return followMoves(session, started?.job ?? moves, timeoutMs, moves)
}

/**
 * Shows the progress of a batch of moves, and returns the exit status.
 * @param plan The id of the plan's job; or the moves, if no peer keeps the plan and this command has to carry it out.
 * @param timeoutMs The timeout of each move.
 */
export async function followMoves(
  session: Session,
  plan: string | Moves,
  timeoutMs: number,
  { checks }: Partial<Moves> = {},
): Promise<number> {
  const { io } = session
  const isKept = typeof plan === 'string'
  const watcher = new PlanWatcher(session, timeoutMs)
  let endMs = Infinity
  const isOver = (): boolean => io.nowMs() >= endMs
  const ignore = io.onInterrupt(() => watcher.interrupt())
  const see = (job: JobView): void => watcher.see(job)
  if (isKept) session.note(`The moves are job ${plan}, which goes on without this command.`)
  const carried = isKept
    ? follow(session, plan, {
        begun: { kind: 'move-batch' },
        timeoutMs: Infinity,
        isSilent: true,
        see,
        isOver,
      })
    : import('./own-plan.ts').then(({ carryOut }) =>
        carryOut(session, plan, see, () => isOver() || watcher.isInterrupted),
      )
  const ended = carried.then(
    () => {},
    (error: unknown) => watcher.fail(error),
  )
  try {
    const steps = await watcher.until(({ steps: all }) => all)
    if (steps === undefined) return INTERRUPTED
    // If a peer runs the plan, Ctrl-C applies to the whole plan and not to a single move.
    const terms = {
      timeoutMs,
      isChecked: checks !== undefined,
      ...(isKept && { isOver: () => watcher.isInterrupted, batch: plan }),
    }
    for (const { kind, name } of steps)
      if (kind === 'wake') session.note(`${name} is woken first: the VMs need its room.`)
    const names = steps.flatMap(({ kind, typed }) => (kind === undefined ? typed : []))
    const exit = await runEach(session, VMS, (each) => followStep(each, watcher, terms), names)
    const left = watcher.job?.steps?.filter(({ state }) => state === 'pending').map(({ name }) => name) ?? []
    if (!isKept && left.length > 0) session.note(`Not started: ${left.join(' ')}`)
    return exit
  } finally {
    if (!watcher.isInterrupted) endMs = io.nowMs() + (session.has('detach') ? 0 : END_MS)
    await ended
    ignore()
  }
}

async function followStep(session: Session, watcher: PlanWatcher, terms: FollowTerms): Promise<number> {
  const isOwn = ({ state, typed }: PlanStepView): boolean =>
    typed === session.word('vm') && state !== 'pending'
  const step = await watcher.until(({ steps }) => steps?.find(isOwn))
  if (step === undefined) return INTERRUPTED
  const { forecast, job, name, refusal, state, warnings } = step
  if (state === 'done' && job === '') return 0
  if (job === '' && refusal !== undefined && Object.hasOwn(RULES, refusal.code))
    throw new GodwitError(refusal as Failure)
  if (job === '') throw failureOfJob({ ...(watcher.job as JobView), next: '', ...whyWithoutJob(step) })
  tellChoice(session, forecast?.choice)
  tellForecast(session, name, forecast)
  session.warn(warnings)
  if (session.has('detach')) return showStarted(session, { job, warnings, batch: terms.batch })
  try {
    return await finish(session, job, undefined, { ...terms, begun: { kind: 'move' } })
  } catch (error) {
    if (!(error instanceof Refused)) throw error
    // The move's job has failed, but the plan may retry the step with a new job.
    const isAfter = (each: PlanStepView): boolean =>
      each.typed === step.typed && (each.job !== job || each.state !== 'running')
    const after = await watcher.until(({ steps }) => steps?.find(isAfter)).catch(() => undefined)
    if (after === undefined || after.job === job) throw error
    session.note(`${error.message}; the move of ${name} starts again when that has passed`)
    return followStep(session, watcher, terms)
  }
}

const whyWithoutJob = ({ code, error, name, state }: PlanStepView): Partial<JobView> =>
  state === 'cancelled' && error === ''
    ? { code: 'CANCELLED', error: `the move of ${name} was cancelled before it began` }
    : { code, error }

/** Keeps the latest state of a plan of several moves, and wakes the callers that wait for their move. */
class PlanWatcher {
  job: JobView | undefined
  isInterrupted = false
  readonly #session: Session
  readonly #timeoutMs: number
  #failure: { readonly error: unknown } | undefined
  #changed = Promise.withResolvers<void>()
  /** A summary of the plan's progress and the time of its last change, to detect a stalled plan. */
  #standing = { text: '', sinceMs: 0 }

  constructor(session: Session, timeoutMs: number) {
    this.#session = session
    this.#timeoutMs = timeoutMs
  }

  see(job: JobView): void {
    const { id, steps = [], waitsFor: peer = '' } = job
    const nowMs = this.#session.io.nowMs()
    const text = [peer, ...steps.map(({ state }) => state)].join()
    if (text !== this.#standing.text) this.#standing = { text, sinceMs: nowMs }
    const afterMs = nowMs - this.#standing.sinceMs
    this.job = job
    this.#failure = undefined
    const meanwhile = 'the other moves start when it is back'
    const late = { what: 'the wait for its turn', afterMs: this.#timeoutMs, next: 'godwit job list' }
    if (peer !== '' && afterMs >= AWAY_MS)
      this.fail(new GodwitError({ code: 'JOB_UNWATCHED', job: id, peer, meanwhile }))
    else if (afterMs >= this.#timeoutMs) this.fail(new GodwitError({ code: 'TIMEOUT', ...late }))
    else this.#wake()
  }

  fail(error: unknown): void {
    this.#failure = { error }
    this.#wake()
  }

  interrupt(): void {
    this.isInterrupted = true
    this.#wake()
  }

  /**
   * Waits until `find` returns a value for the plan's state. Returns undefined after Ctrl-C.
   * @throws the reason why the plan cannot be followed any further.
   */
  async until<T>(find: (job: JobView) => T | undefined): Promise<T | undefined> {
    for (; !this.isInterrupted; await this.#changed.promise) {
      const found = this.job && find(this.job)
      if (found !== undefined) return found
      if (this.#failure !== undefined) throw this.#failure.error
    }
    return undefined
  }

  #wake(): void {
    this.#changed.resolve()
    this.#changed = Promise.withResolvers()
  }
}
