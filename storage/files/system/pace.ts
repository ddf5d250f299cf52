/**
 * Lets background work give way to guests that use the same disk and the same cores. The work runs in short turns, one
 * at a time, and pauses after each. While the work is urgent, its turns run concurrently and without pauses.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { turns } from './turns.ts'

/**
 * The length of the pause after a turn (one short step of background work), as a multiple of the turn's duration. A
 * turn on a busy disk takes longer, so the pause then grows too.
 */
const REST_PER_TURN = 1
/**
 * How long the answer to whether the background work is urgent is cached. No pause is longer, so a change is noticed in
 * time.
 */
const ASK_MS = 500
/**
 * Background writes are synced after this many bytes, which a disk writes in a few milliseconds. A guest's flush has to
 * wait for all data that was sent to the disk before it.
 */
const SYNC_BYTES = 512 * 1024

export class Pace {
  readonly #ask: () => Promise<boolean>
  #answer: { readonly atMs: number; readonly isUrgent: Promise<boolean> } | undefined
  readonly #inTurn = turns()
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

  /** Runs one turn, a short step of the background work. A turn must not wait for another turn. */
  async turn<T>(work: () => Promise<T>): Promise<T> {
    if (await this.isUrgent()) return work()
    return this.#inTurn(() => this.#afterRest(work))
  }

  /** Returns a function that counts written bytes, and calls `sync` after every SYNC_BYTES unless the work is urgent. */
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
