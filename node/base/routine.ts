/**
 * Routines: work of several steps that reads from top to bottom (docs/internals/decisions/0001-ports-are-callbacks.md).
 *
 *     function* backUp(context: Context, job: Job, vm: VmId, to: string): Routine<Backup> {
 *       const point = yield* capture(context, job, vm)
 *       return yield* write(context, job, to, point)
 *     }
 *
 * A routine is a generator that waits for ports. It resumes inside the port's callback, so there is no promise and a
 * simulation is deterministic for its seed. A step that fails throws a GodwitError, so `finally` undoes what was begun.
 * State may change at each `yield*`: read it again.
 */
import type { Clock } from '../../protocols/clock.ts'
import { failureOf, GodwitError } from '../../protocols/errors.ts'
import { type Done, failed, must, ok, type Outcome } from '../../protocols/outcome.ts'
import { all, firstFound, orAfter, Tasks } from './tasks.ts'

export type Routine<T = void> = Generator<RoutineWait, T, unknown>

/** Starts what a routine waits for. Only the first call of `resume` counts. */
type RoutineWait = (resume: (value: unknown) => void, runner: Runner) => unknown

/** Runs routines, and owns their timers. After `stop` none of them resumes, as if the process had ended. */
export class Runner extends Tasks {
  readonly #reportBug: ((error: unknown) => void) | undefined

  /** With `reportBug`, an exception other than a GodwitError fails its routine with INTERNAL. Without it, it ends the peer. */
  constructor(clock: Clock, reportBug?: (error: unknown) => void) {
    super(clock)
    this.#reportBug = reportBug
  }

  /** Runs the routine up to its first wait. If it has none, `done` is called before this returns. */
  run<T>(routine: Routine<T>, done: Done<T> = () => {}): void {
    this.#advance(routine, () => routine.next(), done)
  }

  /** Runs the routine until it suspends or ends. It loops, so that waits that end at once do not grow the stack. */
  #advance<T>(routine: Routine<T>, first: Step<T>, done: Done<T>): void {
    let step: Step<T> | undefined = first
    while (step !== undefined && !this.isStopped) {
      let reached: ReturnType<Step<T>>
      try {
        reached = step()
      } catch (error) {
        return done(this.outcomeOf(error))
      }
      if (reached.done) return done(ok(reached.value))
      step = this.#startWait(routine, reached.value, done)
    }
  }

  /** Starts what a routine waits for, and returns the routine's next step if the wait has ended at once. */
  #startWait<T>(routine: Routine<T>, wait: RoutineWait, done: Done<T>): Step<T> | undefined {
    let next: Step<T> | undefined
    let isSuspended = false
    const resume = (value: unknown): void => {
      if (next !== undefined) return
      next = () => routine.next(value)
      if (isSuspended) this.#advance(routine, next, done)
    }
    try {
      wait(resume, this)
    } catch (error) {
      next = () => routine.throw(error)
    }
    isSuspended = true
    return next
  }

  /** Converts an exception to a failure. A bug is reported, or thrown again if this runner reports none. */
  outcomeOf(error: unknown): Outcome<never> {
    if (error instanceof GodwitError) return failed(error.failure)
    if (this.#reportBug === undefined) throw error
    this.#reportBug(error)
    return failed(failureOf(error))
  }
}

type Step<T> = () => IteratorResult<RoutineWait, T>

/** Waits for a callback that gets a plain value. */
export function* suspend<T = void>(
  start: (resume: (value: T) => void, runner: Runner) => unknown,
): Routine<T> {
  return (yield start) as T
}

/**
 * Waits for the callback of an I/O interface (a port), and throws its failure: `yield* waitFor<Manifest>((done) =>
 * manifests.get(image, done))`.
 */
export function* waitFor<T = unknown>(start: (done: Done<T>) => unknown): Routine<T> {
  return must(yield* suspend<Outcome<T>>((resume) => start(resume)))
}

/**
 * Waits like `waitFor`, for work that `signal` may cancel. After a cancellation it still waits for the work's callback,
 * which reports a failure once the work has cleaned up. No other wait is cancelled, so a Raft proposal is never left
 * undecided.
 */
export function* cancellable<T>(
  signal: AbortSignal,
  start: (done: Done<T>) => { cancel(): void },
): Routine<T> {
  const runner = yield* ownRunner()
  let cancel = (): void => {}
  try {
    return yield* waitFor<T>((done) => {
      const work = start(done)
      cancel = () => {
        // Exceptions are caught here, because an exception in the listener of an abort signal would end the process.
        try {
          work.cancel()
        } catch (error) {
          done(runner.outcomeOf(error))
        }
      }
      if (signal.aborted) cancel()
      else signal.addEventListener('abort', cancel)
    })
  } finally {
    signal.removeEventListener('abort', cancel)
  }
}

/** Returns the routine's failure instead of throwing it. */
export function* attempt<T>(routine: Routine<T>): Routine<Outcome<T>> {
  try {
    return ok(yield* routine)
  } catch (error) {
    if (error instanceof GodwitError) return failed(error.failure)
    throw error
  }
}

/** Like `attempt`, but a bug is reported and returned as the failure INTERNAL. */
export function* attemptIsolated<T>(routine: Routine<T>): Routine<Outcome<T>> {
  const branch = yield* spawn(routine)
  return yield* attempt(branch.join())
}

export const sleep = (delayMs: number): Routine => suspend((resume, runner) => runner.after(delayMs, resume))

/** Calls `run` beside the routine, until the scope ends: `using _looks = yield* every(1_000, report)`. */
export function* every(pauseMs: number, run: () => void): Routine<Disposable> {
  const timer = (yield* ownRunner()).every(pauseMs, run)
  return { [Symbol.dispose]: () => timer.cancel() }
}

/** The default interval between two checks in `poll`. */
const LOOK_MS = 50

/**
 * Polls state that changes without an event. Returns the first truthy result of `look`, or its last result after
 * `limitMs`.
 */
export function* poll<T>(limitMs: number, look: () => T, lookMs = LOOK_MS): Routine<T> {
  const runner = yield* ownRunner()
  const endMs = runner.nowMs() + limitMs
  for (;;) {
    const seen = look()
    if (seen || runner.nowMs() >= endMs) return seen
    yield* sleep(lookMs)
  }
}

/**
 * Waits for a routine's result, or returns undefined after `limitMs`. The routine then continues to its end, and its
 * result is dropped.
 */
export function* within<T>(limitMs: number, routine: Routine<T>): Routine<T | undefined> {
  const runner = yield* ownRunner()
  return yield* waitFor<T | undefined>((done) => {
    const late = (): void => done(ok(undefined))
    runner.run(routine, orAfter(runner, limitMs, late, done))
  })
}

/** Runs `work` for each item, `atOnce` at a time. It waits for all, then returns their results in order or throws the first failure. */
export function* parallel<I, T>(
  items: Iterable<I>,
  work: (item: I) => Routine<T>,
  atOnce?: number,
): Routine<T[]> {
  const outcomes = yield* suspend<Outcome<T>[]>((resume, runner) =>
    all<I, Outcome<T>>(items, (item, done) => runner.run(routineOf(work, item), done), resume, atOnce),
  )
  return outcomes.map(must)
}

/** Runs `work` for all items at once. Returns the first result that is defined, or undefined when all have ended or failed. */
export function firstOf<I, T>(
  items: Iterable<I>,
  work: (item: I) => Routine<T | undefined>,
): Routine<T | undefined> {
  return suspend((resume, runner) => {
    const start = (item: I, found: (result: T | undefined) => void): void =>
      runner.run(routineOf(work, item), (outcome) => found(outcome.ok ? outcome.value : undefined))
    firstFound(items, start, resume)
  })
}

/** A routine that runs beside the one that has spawned it. */
export class Branch<T> {
  /** The routine's outcome, or undefined while it runs. */
  outcome: Outcome<T> | undefined
  readonly #waiting = new Set<Done<T>>()

  constructor(runner: Runner, routine: Routine<T>) {
    runner.run(routine, (outcome) => {
      this.outcome = outcome
      for (const done of this.#waiting) done(outcome)
      this.#waiting.clear()
    })
  }

  /** Waits for the result of this spawned routine. Any number of routines may wait for it. */
  join(): Routine<T> {
    return waitFor((done) => (this.outcome === undefined ? this.#waiting.add(done) : done(this.outcome)))
  }

  /**
   * Waits for the branch's outcome, or returns undefined after `limitMs`. Unlike `within`, it leaves no waiter behind
   * on a timeout, so it may be repeated for days.
   */
  *outcomeWithin(limitMs: number): Routine<Outcome<T> | undefined> {
    if (this.outcome !== undefined) return this.outcome
    return yield* suspend<Outcome<T> | undefined>((resume, runner) => {
      const late = (): void => {
        this.#waiting.delete(done)
        resume(undefined)
      }
      const done: Done<T> = orAfter(runner, limitMs, late, resume)
      this.#waiting.add(done)
    })
  }
}

/** Starts a routine and does not wait for it. Its failure is dropped unless it is joined. */
export function* spawn<T>(routine: Routine<T>): Routine<Branch<T>> {
  return new Branch(yield* ownRunner(), routine)
}

/**
 * Wraps a call of `work` in a routine, so that an exception of `work` fails that routine. `work` may return a plain
 * result or a routine.
 */
export function* routineOf<A extends unknown[], T>(
  work: (...args: A) => Routine<T> | T,
  ...args: A
): Routine<T> {
  const result = work(...args)
  return isRoutine(result) ? yield* result : result
}

const isRoutine = <T>(value: Routine<T> | T): value is Routine<T> =>
  Object.prototype.toString.call(value) === '[object Generator]'

export const ownRunner = (): Routine<Runner> => suspend((resume, runner) => resume(runner))
