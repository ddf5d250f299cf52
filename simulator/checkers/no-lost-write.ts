/**
 * Checks that every acknowledged write survives (promise 5 of docs/internals/design.md). Clients report here what they
 * request and which answers they get. After the faults, each subject must be in the state of a write that no later
 * acknowledged write replaced.
 *
 * Order is that of real time: a write replaces those that ended before it was requested. A write without an answer may
 * have happened or not.
 */
import { Violation } from '../scenario.ts'

/** One write to one subject, for example to the wanted state of a VM, as a client sees it. */
export type Attempt<S> = {
  readonly group: string
  readonly subject: string
  /** A description of the request, for the report of a violation. */
  readonly what: string
  /** Whether the committed state shows the write. */
  readonly holds: (state: S) => boolean
}

type Known<S> = Attempt<S> & { readonly askedAt: number; endedAt: number; acknowledged: boolean }

export class NoLostWrite<S> {
  readonly #subjects = new Map<string, Known<S>[]>()
  #order = 0

  /**
   * Records a requested write.
   * @returns A function to call with the outcome: true if the write was acknowledged, false if it was certainly
   * refused.
   */
  asked(attempt: Attempt<S>): (acknowledged: boolean) => void {
    const key = `${attempt.group} ${attempt.subject}`
    const known: Known<S> = { ...attempt, askedAt: ++this.#order, endedAt: Infinity, acknowledged: false }
    const attempts = this.#subjects.get(key) ?? []
    this.#subjects.set(key, [...attempts, known])
    return (acknowledged) => {
      const others = this.#subjects.get(key) ?? []
      known.endedAt = ++this.#order
      known.acknowledged = acknowledged
      const left = acknowledged
        ? others.filter((each) => each === known || each.endedAt > known.askedAt)
        : others.filter((each) => each !== known)
      this.#subjects.set(key, left)
    }
  }

  /** @throws Violation when a member's state of `group` shows none of the writes that may be the last. */
  check(group: string, member: string, state: S): void {
    for (const attempts of this.#subjects.values()) {
      const newest = attempts.findLast(({ acknowledged }) => acknowledged)
      if (newest === undefined || newest.group !== group) continue
      if (attempts.some(({ holds }) => holds(state))) continue
      throw new Violation(
        'no lost write',
        `${member} does not know of ${newest.what} (${newest.subject}, ${group})`,
      )
    }
  }
}
