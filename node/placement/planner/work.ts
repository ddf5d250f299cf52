/**
 * Bounds a search by a count of evaluations and never by time, so that the same snapshot gives the same plan on every
 * machine.
 */

/** A computation that yields wherever the event loop may have a turn. */
export type Search<T = void> = Generator<void, T>

/**
 * The number of evaluations after which the planner yields to the event loop. They take a few ms, even before V8 has
 * compiled the code.
 */
const SLICE = 5_000
/**
 * The planner's budget of evaluations for each of its goals, about a second of work. The next plan fixes the problems
 * that remain.
 */
const GOAL_MAX = 20_000_000

export class Work {
  done = 0
  #pauseAt = SLICE
  #endAt = GOAL_MAX
  #seed = 1

  get isSpent(): boolean {
    return this.done >= this.#endAt
  }

  add(evaluations: number): void {
    this.done += evaluations
  }

  beginGoal(): void {
    this.#endAt = this.done + GOAL_MAX
  }

  isPauseDue(): boolean {
    if (this.done < this.#pauseAt) return false
    this.#pauseAt = this.done + SLICE
    return true
  }

  /** Picks an item of a non-empty list, by a fixed pseudo-random sequence (Park and Miller). */
  pick<T>(items: readonly T[]): T {
    this.#seed = (this.#seed * 48_271) % 2_147_483_647
    return items[this.#seed % items.length] as T
  }
}

export function finish<T>(search: Search<T>): T {
  let next = search.next()
  while (next.done !== true) next = search.next()
  return next.value
}
