/**
 * Timers, polling, backoff and concurrency helpers for components that work with callbacks.
 *
 * Invariant: after `stop` no timer of a `Tasks` runs, and no callback that it guards is called. So a component needs no
 * stopped flag of its own.
 */
import { type Clock, periodicPauseMs, type Timer } from './clock.ts'
import { type Done, ok } from './outcome.ts'

/** The default polling interval of `until`. */
const LOOK_MS = 50
const NEVER: Timer = { cancel: () => {} }

/** A timer that has neither run nor been cancelled, and its index in the list of pending timers. */
type Open = { readonly timer: Timer; at: number }

export class Tasks {
  readonly #clock: Clock
  /**
   * The pending timers, in any order. A `Set` would get a new hash table every few timers, and V8 links each table to
   * the next. All those tables and their timers would stay in memory until a full garbage collection.
   */
  readonly #open: Open[] = []
  readonly #soon = new Set<string>()
  #isStopped = false

  constructor(clock: Clock) {
    this.#clock = clock
  }

  get isStopped(): boolean {
    return this.#isStopped
  }

  nowMs(): number {
    return this.#clock.nowMs()
  }

  after(delayMs: number, run: () => void): Timer {
    if (this.#isStopped) return NEVER
    const timer = this.#clock.after(delayMs, () => {
      this.#forget(open)
      run()
    })
    const open = { timer, at: this.#open.length }
    this.#open.push(open)
    const cancel = (): void => {
      this.#forget(open)
      timer.cancel()
    }
    return { cancel }
  }

  #forget(open: Open): void {
    if (this.#open[open.at] !== open) return
    const last = this.#open.pop() as Open
    if (last === open) return
    last.at = open.at
    this.#open[open.at] = last
  }

  /** Schedules `run` like `after`, unless a task of that name is already waiting. Many triggers thus cause one run. */
  soon(name: string, delayMs: number, run: () => void): void {
    if (this.#soon.has(name)) return
    this.#soon.add(name)
    this.after(delayMs, () => {
      this.#soon.delete(name)
      run()
    })
  }

  /** Calls `run` after `firstMs`, and then with at most `pauseMs` between two calls. */
  every(pauseMs: number, run: () => void, firstMs = pauseMs): Timer {
    const next = (): void => {
      timer = this.#afterPause(pauseMs, next)
      run()
    }
    let timer = this.after(firstMs, next)
    return { cancel: () => timer.cancel() }
  }

  /** Calls `run` synchronously, and then with at most `pauseMs` between two calls. */
  nowAndEvery(pauseMs: number, run: () => void): void {
    if (this.#isStopped) return
    run()
    this.#afterPause(pauseMs, () => this.nowAndEvery(pauseMs, run))
  }

  #afterPause(pauseMs: number, run: () => void): Timer {
    return this.after(periodicPauseMs(this.#clock, pauseMs), run)
  }

  /**
   * Polls like the function `until`, but never calls `done` after `stop`. Use it for waits of the owning component
   * itself.
   */
  until<T>(limitMs: number, look: () => T, done: (seen: T) => void, lookMs?: number): void {
    if (!this.#isStopped) until(this, limitMs, look, done, lookMs)
  }

  /** Wraps a callback so that it does nothing after `stop`. */
  guard<A extends unknown[]>(callback: (...args: A) => void): (...args: A) => void {
    return (...args) => {
      if (!this.#isStopped) callback(...args)
    }
  }

  stop(): void {
    this.#isStopped = true
    for (const { timer } of this.#open.splice(0)) timer.cancel()
  }
}

/**
 * Polls state that changes without an event, such as a copy of a log. Calls `done` with the first truthy result of
 * `look`, synchronously if possible, or with the last result after `limitMs`. The wait always ends, so a request that
 * uses it is always answered.
 */
export function until<T>(
  clock: Pick<Clock, 'nowMs' | 'after'>,
  limitMs: number,
  look: () => T,
  done: (seen: T) => void,
  lookMs = LOOK_MS,
): void {
  const endMs = clock.nowMs() + limitMs
  const next = (): void => {
    const seen = look()
    if (seen || clock.nowMs() >= endMs) done(seen)
    else clock.after(lookMs, next)
  }
  next()
}

/**
 * Adds a timeout to a callback. The returned function calls `done` at most once. If it is not called within `limitMs`,
 * `late` runs instead.
 */
export function orAfter<A extends unknown[]>(
  clock: Pick<Clock, 'after'>,
  limitMs: number,
  late: () => void,
  done: (...args: A) => void,
): (...args: A) => void {
  let isOver = false
  const timer = clock.after(limitMs, () => {
    isOver = true
    late()
  })
  return (...args) => {
    if (isOver) return
    isOver = true
    timer.cancel()
    done(...args)
  }
}

/**
 * Returns the exponential backoff after `earlier` consecutive pauses, which doubles from `minMs` up to `maxMs`. It
 * suits callers that count their own failures.
 */
export const backoffMs = (minMs: number, maxMs: number, earlier: number): number =>
  Math.min(maxMs, minMs * 2 ** earlier)

export type Backoff = { next(): number; reset(): void }

/** Returns an exponential backoff that counts the attempts itself. */
export function backoff(minMs: number, maxMs: number): Backoff {
  let earlier = 0
  return { next: () => backoffMs(minMs, maxMs, earlier++), reset: () => void (earlier = 0) }
}

/**
 * Starts `run` for every item, `atOnce` of them at a time. `done` gets the results in the order of the items. Items
 * that complete synchronously do not grow the stack.
 */
export function all<I, R = void>(
  items: Iterable<I>,
  run: (item: I, done: (result: R) => void) => void,
  done: (results: R[]) => void,
  atOnce = Infinity,
): void {
  const list = [...items]
  const results: R[] = []
  let started = 0
  let ended = 0
  let isStarting = false
  const start = (): void => {
    isStarting = true
    while (started < list.length && started - ended < atOnce) {
      const at = started++
      run(list[at] as I, (result) => {
        results[at] = result
        ended++
        if (!isStarting) start()
      })
    }
    isStarting = false
    if (ended === list.length) done(results)
  }
  start()
}

/** Works like `all`, but runs one item after the other. */
export const oneByOne = <I, R = void>(
  items: Iterable<I>,
  run: (item: I, done: (result: R) => void) => void,
  done: (results: R[]) => void,
): void => all(items, run, done, 1)

/** Starts `run` for every item at once. `done` gets the first result that is defined, or undefined once all have ended without one. */
export function firstFound<I, R>(
  items: Iterable<I>,
  run: (item: I, done: (result: R | undefined) => void) => void,
  done: (result: R | undefined) => void,
): void {
  let isFound = false
  const end = (result: R | undefined): void => {
    if (isFound) return
    isFound = true
    done(result)
  }
  all(
    items,
    (item, next) => run(item, (result) => (result === undefined ? next() : end(result))),
    () => end(undefined),
  )
}

/** Runs fallible work for one item after the other, and stops at the first failure. */
export function inOrder<I, R = void>(
  items: Iterable<I>,
  run: (item: I, done: Done<R>) => void,
  done: Done<R[]>,
): void {
  oneByOne<I, R>(
    items,
    (item, next) => run(item, (outcome) => (outcome.ok ? next(outcome.value) : done(outcome))),
    (results) => done(ok(results)),
  )
}
