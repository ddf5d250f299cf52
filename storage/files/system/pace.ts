/**
 * Lets background work give way to guests that use the same disk and the same cores. The work runs in short turns, one at a time, and
 * rests after each. While it is urgent, its turns run at once and side by side.
 */
import { setTimeout as sleep } from 'node:timers/promises'

/** The rest after a turn, over the time that the turn took. A turn on a busy disk takes longer, so the work then rests longer too. */
const REST_PER_TURN = 1
/** The answer to whether the work is urgent holds for this long. No rest is longer, so a change is noticed in time. */
const ASK_MS = 500
/** A guest's flush waits for all that was sent to the disk before it. A disk writes this much in some milliseconds. */
const SYNC_BYTES = 512 * 1024

export class Pace {
  readonly #ask: () => Promise<boolean>
  #answer: { readonly atMs: number; readonly isUrgent: Promise<boolean> } | undefined
  #lastTurn: Promise<unknown> = Promise.resolve()
  #restEndsMs = 0

  constructor(isUrgent: () => Promise<boolean>) {
    this.#ask = isUrgent
  }

  isUrgent(): Promise<boolean> {
    const atMs = performance.now()
    if (this.#answer === undefined || atMs - this.#answer.atMs >= ASK_MS)
      this.#answer = { atMs, isUrgent: this.#ask() }
    return this.#answer.isUrgent
  }

  /** Runs one turn of the work. A turn must not wait for another turn. */
  async turn<T>(work: () => Promise<T>): Promise<T> {
    if (await this.isUrgent()) return work()
    const turn = this.#lastTurn.then(() => this.#afterRest(work))
    this.#lastTurn = turn.catch(() => {})
    return turn
  }

  /** Returns a function that counts written bytes, and calls `sync` after every few of them unless the work is urgent. */
  syncing(sync: () => Promise<void>): (writtenBytes: number) => Promise<void> {
    let unsyncedBytes = 0
    return async (writtenBytes) => {
      unsyncedBytes += writtenBytes
      if (unsyncedBytes < SYNC_BYTES || (await this.isUrgent())) return
      unsyncedBytes = 0
      await sync()
    }
  }

  async #afterRest<T>(work: () => Promise<T>): Promise<T> {
    const restMs = this.#restEndsMs - performance.now()
    if (restMs >= 1 && !(await this.isUrgent())) await sleep(restMs)
    const beganMs = performance.now()
    const result = await work()
    const endedMs = performance.now()
    this.#restEndsMs = endedMs + Math.min(ASK_MS, REST_PER_TURN * (endedMs - beganMs))
    return result
  }
}

export const FULL_SPEED = new Pace(() => Promise.resolve(true))
