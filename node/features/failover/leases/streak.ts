/** Measures for how long a condition has held without a break, for example a fault or the absence of faults. */
import type { Clock } from '../../../../protocols/clock.ts'

export class Streak {
  readonly #clock: Clock
  #condition = ''
  #sinceMs = 0
  #since = ''

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /**
   * Notes which condition holds now. The empty text stands for no condition.
   * @returns The time at which the condition began, in ISO 8601, if that is at least `leastMs` ago.
   */
  observe(condition: string, leastMs: number): string | undefined {
    if (condition !== this.#condition) {
      this.#condition = condition
      this.#sinceMs = this.#clock.nowMs()
      this.#since = new Date(this.#clock.wallMs()).toISOString()
    }
    return condition !== '' && this.#clock.nowMs() - this.#sinceMs >= leastMs ? this.#since : undefined
  }
}
