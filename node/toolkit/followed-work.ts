/**
 * Runs work that outlives the request that starts it. Another peer repeats its request until the work has ended.
 *
 *   request ─▶ running ─┬─ fails ──▶ the next request gets the failure, and the one after it starts again
 *                       └─ succeeds ──▶ the waiting request gets the result, and so do later requests within `freshMs`
 *
 * Work is forgotten when its key gets another subject, or when no request has asked for it for `idleMs`.
 *
 * Invariant: no request gets a result that was older than `freshMs` when the request arrived.
 */
import type { Clock, Timer } from '../../protocols/clock.ts'
import { must } from '../../protocols/outcome.ts'
import { Branch, type Routine, type Runner } from '../base/routine.ts'

type WorkBounds = {
  /** The time that one request waits for the work. It must be well within the request's timeout. */
  readonly waitMs: number
  /** The time for which a result answers later requests. With 0, a result that no request has waited for is dropped. */
  readonly freshMs: number
  /** Set if a result is dropped as soon as a request has got it, so that the next request starts the work again. */
  readonly isTakenOnce?: true
  readonly idleMs?: number
  /** The most keys. The oldest work is forgotten to make room. */
  readonly max: number
}

type Work<T> = {
  readonly subject: string
  readonly cancellation: AbortController
  readonly branch: Branch<T>
  readonly end: { atMs?: number }
  expiry?: Timer
}

export class FollowedWork<T> {
  readonly #clock: Clock
  readonly #runner: Runner
  readonly #bounds: WorkBounds
  readonly #works = new Map<string, Work<T>>()

  constructor(clock: Clock, runner: Runner, bounds: WorkBounds) {
    this.#clock = clock
    this.#runner = runner
    this.#bounds = bounds
  }

  /**
   * Starts the work unless it is in progress or freshly done. Returns undefined while it is in progress.
   * @param perform Gets a signal that aborts when the work is forgotten, even if the work has ended by then.
   */
  *follow(
    key: string,
    subject: string,
    perform: (signal: AbortSignal) => Routine<T>,
  ): Routine<T | undefined> {
    const { idleMs, isTakenOnce, waitMs } = this.#bounds
    const known = this.#works.get(key)
    const work =
      known?.subject === subject && !this.#isStale(known) ? known : this.#start(key, subject, perform)
    work.expiry?.cancel()
    if (idleMs !== undefined) work.expiry = this.#runner.after(idleMs, () => this.forget(key))
    const outcome = yield* work.branch.outcomeWithin(waitMs)
    const isSpent = outcome !== undefined && (!outcome.ok || isTakenOnce === true)
    if (isSpent && this.#works.get(key) === work) this.forget(key)
    return outcome && must(outcome)
  }

  subjectOf(key: string): string | undefined {
    return this.#works.get(key)?.subject
  }

  forget(key: string): void {
    const work = this.#works.get(key)
    this.#works.delete(key)
    work?.expiry?.cancel()
    work?.cancellation.abort()
  }

  #isStale({ branch, end: { atMs = Infinity } }: Work<T>): boolean {
    return branch.outcome?.ok === true && this.#clock.nowMs() - atMs >= this.#bounds.freshMs
  }

  #start(key: string, subject: string, perform: (signal: AbortSignal) => Routine<T>): Work<T> {
    this.forget(key)
    const [oldest = ''] = this.#works.keys()
    if (this.#works.size >= this.#bounds.max) this.forget(oldest)
    const clock = this.#clock
    const cancellation = new AbortController()
    const end: Work<T>['end'] = {}
    function* run(): Routine<T> {
      const result = yield* perform(cancellation.signal)
      end.atMs = clock.nowMs()
      return result
    }
    const work = { subject, cancellation, end, branch: new Branch(this.#runner, run()) }
    this.#works.set(key, work)
    return work
  }
}
