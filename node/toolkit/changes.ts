/**
 * Ends waits when something has changed on this peer: replicated state, a guest, a host's report, or whatever is worth an
 * event. A waiter is not told what has changed, and looks again.
 *
 * Invariant: every wait also ends after its limit, so a change that nobody announces is only seen later.
 */
import type { Clock } from '../../protocols/clock.ts'
import { type Routine, suspend } from '../base/routine.ts'
import { Tasks } from '../base/tasks.ts'

export class Changes {
  readonly #clock: Clock
  readonly #tasks: Tasks
  readonly #waiting = new Set<() => void>()
  #count = 0

  constructor(clock: Clock) {
    this.#clock = clock
    this.#tasks = new Tasks(clock)
  }

  /** The number of changes since this peer has started. */
  get count(): number {
    return this.#count
  }

  /** Waiters go on at the end of the event loop's turn, because the change may not be complete yet. */
  announce(): void {
    this.#count++
    if (this.#waiting.size > 0)
      this.#tasks.soon('wake', 0, () => new Set(this.#waiting).forEach((end) => end()))
  }

  next(limitMs: number): Routine {
    return suspend((resume, runner) => {
      const end = (): void => {
        this.#waiting.delete(end)
        timer.cancel()
        resume()
      }
      const timer = runner.after(limitMs, end)
      this.#waiting.add(end)
    })
  }

  /** Works like `poll`, and also looks after each change. */
  *until<T>(limitMs: number, look: () => T, lookMs: number): Routine<T> {
    const endMs = this.#clock.nowMs() + limitMs
    for (;;) {
      const seen = look()
      if (seen || this.#clock.nowMs() >= endMs) return seen
      yield* this.next(lookMs)
    }
  }

  stop(): void {
    this.#tasks.stop()
  }
}
