/**
 * Caches answers for which other peers have to be asked. Requests that come at the same time, or soon after, share one
 * answer.
 */
import type { Clock } from '../../protocols/clock.ts'
import { setNewest } from '../base/collections.ts'
import { type Branch, type Routine, spawn } from '../base/routine.ts'

/** The most answers in the cache, one for each distinct question that operators and their programs ask at this peer. */
const KEPT_MAX = 16

type Shared = { readonly atMs: number; readonly work: Pick<Branch<unknown>, 'join' | 'outcome'> }

export class SharedAnswers {
  readonly #clock: Clock
  /** The cached answers by question, the oldest first. */
  readonly #answers = new Map<string, Shared>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Returns the cached answer if it is pending or younger than `ageMsMax`. Otherwise runs `ask`. */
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
