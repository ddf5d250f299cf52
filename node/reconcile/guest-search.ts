/**
 * Finds the guests that ran before this peer's start.
 *
 *     searching ──SEARCH_MS, or a failure──▶ overdue: the peer goes on without its VMs ──an answer──▶ found
 *         └──────────────────────────────── an answer ─────────────────────────────────────────────▲
 *
 * A driver may also fail for single VMs. The peer then continues without those VMs, and searches for them again.
 *
 * Invariant: no answer is made up. A host that took silence for "no guests" would report a running guest as stopped,
 * and give it away.
 */
import { describeFailure } from '../../protocols/errors.ts'
import type { VmId } from '../../protocols/ids.ts'
import type { Done } from '../../protocols/outcome.ts'
import type { Tasks } from '../base/tasks.ts'
import type { Guests, Machine } from '../drivers/guests.ts'

/**
 * The time after which the search for running guests is overdue, well below systemd's timeout for a start. A guest
 * answers in milliseconds, and a hung guest is waited for 3 s.
 */
const SEARCH_MS = 30_000
/** The delay before the search for running guests is repeated after a failure, such as a folder that cannot be read. */
const RETRY_MS = 5_000

const SEARCH = "its host's search for running guests"
const FAILED = `${SEARCH} has failed, and is tried again`

type Listener = {
  found(machines: readonly Machine[]): void
  /** Called after `found`, with the guests of VMs for which the first search had failed. */
  foundLater(machines: readonly Machine[]): void
  /** Called when the search for running guests fails or takes too long: at most once, and before `found`. */
  overdue(why: string): void
}

export class GuestSearch {
  readonly #guests: Pick<Guests, 'inspect' | 'whyUnknown'>
  readonly #tasks: Tasks
  #whyOverdue: string | undefined
  /**
   * The VMs for which the last search has failed, with the driver's reasons. `#reported` collects the same for the
   * search in progress.
   */
  #unknown = new Map<VmId, string>()
  #reported = new Map<VmId, string>()

  constructor(tasks: Tasks, guests: Pick<Guests, 'inspect' | 'onEvent' | 'whyUnknown'>) {
    this.#guests = guests
    this.#tasks = tasks
    guests.onEvent((event) => {
      if (event.kind === 'unknown') this.#reported.set(event.vm, `${FAILED}: ${event.why}`)
    })
  }

  /** Returns why it is unknown whether the VM has a guest, or undefined if that is known. */
  whyUnknown(vm: VmId): string | undefined {
    return this.#whyOverdue ?? this.#unknown.get(vm) ?? this.#guests.whyUnknown?.(vm)
  }

  /** Names what an operation must wait for while the VM's guest is unknown, for the text of the refusal. */
  awaitedBy(vm: VmId): string | undefined {
    return this.whyUnknown(vm) === undefined ? undefined : (this.#guests.whyUnknown?.(vm) ?? SEARCH)
  }

  start(listener: Listener): void {
    const overdue = (why: string): void => {
      const isFirst = this.#whyOverdue === undefined
      this.#whyOverdue = why
      if (isFirst) listener.overdue(why)
    }
    const search = (): void => {
      const deadline = this.#tasks.after(SEARCH_MS, () =>
        overdue(`${SEARCH} has taken more than ${SEARCH_MS / 1_000} s`),
      )
      this.#inspect(listener, (outcome) => {
        deadline.cancel()
        if (!outcome.ok) {
          this.#tasks.after(RETRY_MS, search)
          return overdue(`${FAILED}: ${describeFailure(outcome.failure)}`)
        }
        this.#whyOverdue = undefined
        listener.found(outcome.value)
      })
    }
    search()
  }

  #inspect(listener: Listener, done: Done<Machine[]>): void {
    this.#reported = new Map()
    this.#guests.inspect((outcome) => {
      if (outcome.ok) this.#unknown = this.#reported
      if (this.#unknown.size > 0) this.#tasks.after(RETRY_MS, () => this.#searchAgain(listener))
      done(outcome)
    })
  }

  #searchAgain(listener: Listener): void {
    const before = this.#unknown
    this.#inspect(listener, (outcome) => {
      if (outcome.ok) listener.foundLater(outcome.value.filter(({ vm }) => before.has(vm)))
    })
  }
}
