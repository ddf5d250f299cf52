/** Answers for which other peers have to be asked: requests that come at the same time, or soon after, share one. */
import type { Clock } from '../../protocols/clock.ts'
import type { Done, Outcome } from '../../protocols/outcome.ts'
import { setNewest } from '../base/collections.ts'
import type { Bugs } from '../base/events/bugs.ts'
import { type Branch, type Routine, spawn } from '../base/routine.ts'

/** Different questions of operators and their programs at one peer. */
const KEPT_MAX = 16

type Shared = { readonly atMs: number; outcome?: Outcome<unknown>; readonly waiting: Done<unknown>[] }

export class SharedAnswers {
  readonly #clock: Clock
  readonly #bugs: Bugs
  /** By question, the oldest first. */
  readonly #answers = new Map<string, Shared>()

  constructor(clock: Clock, bugs: Bugs) {
    this.#bugs = bugs
    this.#clock = clock
  }

  /** `ask` runs unless an answer is younger than `ageMsMax`, or awaited. */
  *answer<T>(question: string, ageMsMax: number, ask: () => Routine<T>): Routine<T> {
    const nowMs = this.#clock.nowMs()
    let known = this.#known.get(question)
    if (known === undefined || (known.work.outcome !== undefined && nowMs - known.atMs >= ageMsMax)) {
      known = { atMs: nowMs, work: yield* spawn(ask()) }
      setNewest(this.#known, question, known, KEPT_MAX)
    }
    return (yield* known.work.join()) as T
  }

  readonly #known = new Map<
    string,
    { readonly atMs: number; readonly work: Pick<Branch<unknown>, 'join' | 'outcome'> }
  >()

  /** `ask` runs unless an answer is younger than `ageMsMax`, or awaited. It calls its `done` once, in any case. */
  get<T>(question: string, ageMsMax: number, ask: (done: Done<T>) => void, done: Done<T>): void {
    const nowMs = this.#clock.nowMs()
    const known = this.#answers.get(question)
    if (known !== undefined && (known.outcome === undefined || nowMs - known.atMs < ageMsMax)) {
      if (known.outcome === undefined) known.waiting.push(done as Done<unknown>)
      else done(known.outcome as Outcome<T>)
      return
    }
    const shared: Shared = { atMs: nowMs, waiting: [done as Done<unknown>] }
    setNewest(this.#answers, question, shared, KEPT_MAX)
    ask(
      this.#bugs.ensure((outcome) => {
        shared.outcome = outcome
        for (const each of shared.waiting.splice(0)) each(outcome)
      }),
    )
  }
}
