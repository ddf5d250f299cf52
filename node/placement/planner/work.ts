/** Bounds a search by evaluations and never by time, so that the same snapshot gives the same plan on every machine. */

/** Yields where the event loop may have a turn. */
export type Search<T = void> = Generator<void, T>

/** Evaluations between two pauses: a few ms, also before the code is compiled. */
const SLICE = 5_000
/** Evaluations for each goal: about a second. What is left is mended by the next plan. */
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

  /** One of at least one item, by a fixed sequence (Park and Miller). */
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
