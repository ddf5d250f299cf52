/**
 * The writes of a simulated member between two restarts, and the messages that wait for them, with the promises of
 * node/cluster/raft/log-writer.ts. A failed write is tried again until it succeeds, and a leader that cannot write is
 * told so.
 */
import type { Message } from '../../protocols/raft/messages.ts'
import { isStuck, newWatch, STUCK_LOOK_MS } from '../../protocols/raft/stuck-leader.ts'
import type { StoreEffect } from './disk.ts'

type Hooks = {
  write(effect: StoreEffect, done: (ok: boolean) => void): void
  /** Calls `run` after a delay, once the process is not suspended. The call is dropped if the process has ended. */
  after(delayUs: number, run: () => void): void
  whenAwake(run: () => void): void
  send(message: Message): void
  stored(token: number): void
  /** Reports that the same write has been in progress for too long. It is called again at every check. */
  stuck(): void
}

/** The delay before a failed write is retried. The product waits a whole second. */
const WRITE_AGAIN_US = 300_000

export class Writes {
  /** Whether the latest attempt to write has failed. */
  failing = false
  readonly #hooks: Hooks
  /** The messages that wait for each write, keyed by the write's token. */
  readonly #waiting = new Map<number, Message[]>()
  readonly #watch = newWatch()
  #looking = false
  #ended = false

  constructor(hooks: Hooks) {
    this.#hooks = hooks
  }

  /** Stops all retries and callbacks, when the member's process ends. */
  end(): void {
    this.#ended = true
  }

  send(message: Message, after: number | undefined): void {
    const waiting = after === undefined ? undefined : this.#waiting.get(after)
    if (waiting === undefined) this.#hooks.send(message)
    else waiting.push(message)
  }

  write(effect: StoreEffect): void {
    this.#waiting.set(effect.token, [])
    if (!this.#looking) this.#look()
    this.#try(effect)
  }

  #try(effect: StoreEffect): void {
    this.#hooks.write(effect, (ok) => {
      if (this.#ended) return
      this.failing = !ok
      if (!ok) return this.#hooks.after(WRITE_AGAIN_US, () => this.#ended || this.#try(effect))
      const waiting = this.#waiting.get(effect.token) ?? []
      this.#waiting.delete(effect.token)
      this.#hooks.whenAwake(() => {
        if (this.#ended) return
        for (const message of waiting) this.#hooks.send(message)
        this.#hooks.stored(effect.token)
      })
    })
  }

  #look(): void {
    this.#looking = true
    this.#hooks.after(STUCK_LOOK_MS * 1_000, () => {
      if (this.#ended) return
      this.#looking = false
      const [oldest] = this.#waiting.keys()
      if (isStuck(this.#watch, oldest)) this.#hooks.stuck()
      if (oldest !== undefined) this.#look()
    })
  }
}
