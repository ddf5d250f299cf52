/**
 * Writes one log to disk, one write at a time and in order, and holds the messages that depend on each write. A failed
 * write is tried again until it succeeds, so no vote or acknowledgement leaves before it is durable.
 */
import type { Failure } from '../../../protocols/errors.ts'
import { WRITE_AGAIN_MS } from '../../../protocols/limits.ts'
import type { Message } from '../../../protocols/raft/messages.ts'
import { isStuck, newWatch, STUCK_LOOK_MS } from '../../../protocols/raft/stuck-leader.ts'
import type { Op, Store } from '../../../storage/store.ts'
import type { Tasks } from '../../base/tasks.ts'

type Hooks = {
  send(message: Message): void
  stored(token: number): void
  /** Called at each failed attempt to write the log. */
  failed(failure: Failure): void
  /** Called at the first failed attempt to write the log, and at the first success after it. */
  writabilityChanged(unwritable: Failure | undefined): void
  /** Called when the oldest write has taken STUCK_WRITE_MS, and then every STUCK_LOOK_MS until that write ends. */
  stuck(): void
}

export class LogWriter {
  readonly #store: Store
  readonly #hooks: Hooks
  /** The initial records of a new log that are not on disk yet. They are included in the log's first write. */
  #first: readonly Op[]
  /**
   * The Raft messages that wait for a write of the log, by the token of that write. A token is removed when its write
   * is durable.
   */
  readonly #held = new Map<number, Message[]>()
  readonly #watch = newWatch()
  readonly #tasks: Tasks
  /** Why the newest attempt to write the log failed; undefined after a success. */
  unwritable: Failure | undefined

  /** `tasks` are stopped together with the writer. */
  constructor(store: Store, first: readonly Op[], tasks: Tasks, hooks: Hooks) {
    this.#tasks = tasks
    this.#store = store
    this.#first = first
    this.#hooks = hooks
  }

  /** Writes the first records at once, so that a quarantined log is safe before the new one has anything to write. */
  start(): void {
    const first = this.#first
    if (first.length === 0) return
    this.#store.write(first, true, ({ ok }) => {
      // If this write fails, the Raft log's initial records stay pending, and are included in the log's first regular
      // write.
      if (ok && this.#first === first) this.#first = []
    })
  }

  stop(): void {
    this.#held.clear()
  }

  send(message: Message, after: number | undefined): void {
    const held = after === undefined ? undefined : this.#held.get(after)
    if (held === undefined) this.#hooks.send(message)
    else held.push(message)
  }

  write(token: number, ops: readonly Op[]): void {
    const first = this.#first
    this.#first = []
    this.#held.set(token, [])
    this.#watchWrites()
    this.#try(token, [...first, ...ops])
  }

  #try(token: number, ops: readonly Op[]): void {
    this.#store.write(ops, true, (outcome) => {
      if (this.#tasks.isStopped) return
      if (!outcome.ok) {
        this.#note(outcome.failure)
        this.#hooks.failed(outcome.failure)
        return void this.#tasks.after(WRITE_AGAIN_MS, () => this.#try(token, ops))
      }
      this.#note(undefined)
      const held = this.#held.get(token) ?? []
      this.#held.delete(token)
      for (const message of held) this.#hooks.send(message)
      this.#hooks.stored(token)
    })
  }

  #note(unwritable: Failure | undefined): void {
    const hasChanged = (unwritable === undefined) !== (this.unwritable === undefined)
    this.unwritable = unwritable
    if (hasChanged) this.#hooks.writabilityChanged(unwritable)
  }

  /** Detects stuck writes with a single timer, so that a busy log does not set a timer for each write. */
  #watchWrites(): void {
    this.#tasks.soon('stuck writes', STUCK_LOOK_MS, () => {
      const [oldest] = this.#held.keys()
      if (isStuck(this.#watch, oldest)) this.#hooks.stuck()
      if (oldest !== undefined) this.#watchWrites()
    })
  }
}
