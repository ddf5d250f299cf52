/** Answers for which other peers have to be asked: requests that come at the same time, or soon after, share one. */
import type { Clock } from '../../protocols/clock.ts'
import { setNewest } from '../base/collections.ts'
import { type Branch, type Routine, spawn } from '../base/routine.ts'

/** Different questions of operators and their programs at one peer. */
const KEPT_MAX = 16

type Shared = { readonly atMs: number; readonly work: Pick<Branch<unknown>, 'join' | 'outcome'> }

export class SharedAnswers {
  readonly #clock: Clock
  /** By question, the oldest first. */
  readonly #answers = new Map<string, Shared>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** `ask` runs unless an answer is younger than `ageMsMax`, or awaited. */
  *answer<T>(question: string, ageMsMax: number, ask: () => Routine<T>): Routine<T> {
    const nowMs = this.#clock.nowMs()
    let known = this.#answers.get(question)
    if (known === undefined || (known.work.outcome !== undefined && nowMs - known.atMs >= ageMsMax)) {
      known = { atMs: nowMs, work: yield* spawn(ask()) }
      setNewest(this.#answers, question, known, KEPT_MAX)
    }
    return (yield* known.work.join()) as T
  }
}
