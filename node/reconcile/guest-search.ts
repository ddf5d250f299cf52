/**
 * Finds the guests that ran before this peer's start.
 *
 *     searching ──SEARCH_MS, or a failure──▶ overdue: the peer goes on without its VMs ──an answer──▶ found
 *         └──────────────────────────────── an answer ─────────────────────────────────────────────▲
 *
 * Invariant: no answer is made up. A host that took silence for "no guests" would report a running guest as stopped, and give it away.
 */
import type { Clock } from '../../protocols/clock.ts'
import { describeFailure } from '../../protocols/errors.ts'
import { Timers } from '../base/timers.ts'
import type { Hypervisor, Machine } from '../drivers/hypervisor.ts'

/** A guest answers in milliseconds, and one that hangs is waited for 3 s. Well below the time that systemd gives a start. */
const SEARCH_MS = 30_000
/** After a failure, such as a folder that cannot be read. */
const RETRY_MS = 5_000

const SEARCH = "its host's search for running guests"

type Listener = {
  found(machines: readonly Machine[]): void
  /** Called at most once, and before `found`. */
  overdue(why: string): void
}

export class GuestSearch {
  /** Why the guests are not known; undefined unless the search is overdue. */
  whyOverdue: string | undefined
  readonly #hypervisor: Pick<Hypervisor, 'inspect'>
  readonly #timers: Timers

  constructor(clock: Clock, hypervisor: Pick<Hypervisor, 'inspect'>) {
    this.#hypervisor = hypervisor
    this.#timers = new Timers(clock)
  }

  /** For an operation that is refused meanwhile. */
  get awaited(): string | undefined {
    return this.whyOverdue === undefined ? undefined : SEARCH
  }

  start(listener: Listener): void {
    const overdue = (how: string): void => {
      const isFirst = this.whyOverdue === undefined
      this.whyOverdue = `${SEARCH} ${how}`
      if (isFirst) listener.overdue(this.whyOverdue)
    }
    const search = (): void => {
      const deadline = this.#timers.after(SEARCH_MS, () =>
        overdue(`has taken more than ${SEARCH_MS / 1_000} s`),
      )
      this.#hypervisor.inspect((outcome) => {
        deadline?.cancel()
        if (!outcome.ok) {
          this.#timers.after(RETRY_MS, search)
          return overdue(`has failed, and is tried again: ${describeFailure(outcome.failure)}`)
        }
        this.whyOverdue = undefined
        listener.found(outcome.value)
      })
    }
    search()
  }

  stop(): void {
    this.#timers.stop()
  }
}
