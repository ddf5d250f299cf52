/**
 * What a part does later, again and again, or several at once.
 *
 * Invariant: after `stop` no timer of a `Tasks` runs, and no callback that it guards is called. So a part needs no flag of its own.
 */
import type { Clock, Timer } from '../../protocols/clock.ts'
import { type Done, ok } from '../../protocols/outcome.ts'

/** Between two looks of `until`. */
const LOOK_MS = 50
const NEVER: Timer = { cancel: () => {} }

export class Tasks {
  readonly #clock: Clock
  readonly #open = new Set<Timer>()
  #isStopped = false

  constructor(clock: Clock) {
    this.#clock = clock
  }

  get isStopped(): boolean {
    return this.#isStopped
  }

  after(delayMs: number, run: () => void): Timer {
    if (this.#isStopped) return NEVER
    const cancel = (): void => {
      this.#open.delete(timer)
      timer.cancel()
    }
    const timer = this.#clock.after(delayMs, () => {
      this.#open.delete(timer)
      run()
    })
    this.#open.add(timer)
    return { cancel }
  }

  /** Calls `run` after `firstMs`, and then with `pauseMs` between two calls. */
  every(pauseMs: number, run: () => void, firstMs = pauseMs): Timer {
    const next = (): void => {
      timer = this.after(pauseMs, next)
      run()
    }
    let timer = this.after(firstMs, next)
    return { cancel: () => timer.cancel() }
  }

  /**
   * For state that changes without an event, such as a copy of a log. Calls `done` with the first result of `look` that is truthy, at
   * once if there is one; after `limitMs` with its last result.
   */
  until<T>(limitMs: number, look: () => T, done: (seen: T) => void): void {
    const endMs = this.#clock.nowMs() + limitMs
    const next = (): void => {
      const seen = look()
      if (seen || this.#clock.nowMs() >= endMs) done(seen)
      else this.after(LOOK_MS, next)
    }
    next()
  }

  /** The same callback, which does nothing after `stop`. */
  guard<A extends unknown[]>(callback: (...args: A) => void): (...args: A) => void {
    return (...args) => {
      if (!this.#isStopped) callback(...args)
    }
  }

  stop(): void {
    this.#isStopped = true
    for (const timer of this.#open) timer.cancel()
    this.#open.clear()
  }
}

/** Pauses between attempts: each is twice as long as the one before, up to `maxMs`. */
export function backoff(minMs: number, maxMs: number): { next(): number; reset(): void } {
  let attempts = 0
  return {
    next: () => Math.min(maxMs, minMs * 2 ** attempts++),
    reset: () => void (attempts = 0),
  }
}

/** Starts `run` for every item at once. `done` gets the results in the order of the items. */
export function all<I, R>(
  items: Iterable<I>,
  run: (item: I, done: (result: R) => void) => void,
  done: (results: R[]) => void,
): void {
  const list = [...items]
  const results: R[] = []
  let left = list.length
  if (left === 0) return done(results)
  for (const [at, item] of list.entries())
    run(item, (result) => {
      results[at] = result
      if (--left === 0) done(results)
    })
}

/** Runs one item after the other, and ends with the first failure. Items that answer at once do not grow the stack. */
export function inOrder<I, R>(
  items: Iterable<I>,
  run: (item: I, done: Done<R>) => void,
  done: Done<R[]>,
): void {
  const list = [...items]
  const results: R[] = []
  const next = (): void => {
    while (results.length < list.length) {
      const at = results.length
      let isLater = false
      run(list[at] as I, (outcome) => {
        if (!outcome.ok) return done(outcome)
        results.push(outcome.value)
        if (isLater) next()
      })
      isLater = results.length === at
      if (isLater) return
    }
    done(ok(results))
  }
  next()
}
