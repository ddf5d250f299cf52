/**
 * Simulates the access link of one peer. Downloaders share the upload direction as TCP flows do: one chunk is in flight
 * for each downloader, and parts of those chunks take turns. In the download direction, parts arrive one after another.
 */
import type { World } from '../world.ts'

/**
 * A chunk to send. `sent` runs when it has left, `arrives` for each part that arrives, and `arrived` when it is
 * complete.
 */
export type Sending = {
  readonly to: AccessLink
  readonly sent: () => void
  readonly arrives: () => void
  readonly arrived: () => void
}
type Flow = { readonly sending: Sending; left: number }

export class AccessLink {
  /** The number of chunks sent. */
  sent = 0
  readonly #world: World
  readonly #ms: { readonly up: number; readonly down: number; readonly delay: number }
  readonly #parts: number
  readonly #next: () => Sending | undefined
  /** The chunks that are being sent, in round-robin order. */
  readonly #flows: Flow[] = []
  #busy = false
  #downFreeMs = 0

  /**
   * Creates an idle link. `ms` holds the times that a chunk takes to upload, to download, and in flight. `parts` is the
   * number of parts of a chunk; with 1, whole chunks follow each other. `next` returns the next chunk for a downloader
   * that has none in flight.
   */
  constructor(
    world: World,
    ms: { readonly up: number; readonly down: number; readonly delay: number },
    parts: number,
    next: () => Sending | undefined,
  ) {
    this.#world = world
    this.#ms = ms
    this.#parts = parts
    this.#next = next
  }

  /** Call when there may be a chunk to send. */
  wake(): void {
    for (;;) {
      const waits = this.#parts === 1 && (this.#busy || this.#flows.length > 0)
      const sending = waits ? undefined : this.#next()
      if (sending === undefined) break
      this.#flows.push({ sending, left: this.#parts })
      this.sent++
    }
    if (!this.#busy) this.#send()
  }

  #send(): void {
    const flow = this.#flows.shift()
    if (flow === undefined) return
    this.#busy = true
    const { up, delay } = this.#ms
    this.#world.after(up / this.#parts, () => {
      this.#busy = false
      const { to, sent, arrives, arrived } = flow.sending
      const dueMs = to.#take(this.#world.nowMs + delay, this.#parts)
      const isLast = --flow.left === 0
      if (isLast) sent()
      else this.#flows.push(flow)
      this.#world.after(dueMs - this.#world.nowMs, isLast ? arrived : arrives)
      this.wake()
    })
  }

  /**
   * Queues a part of a chunk on the link's download direction, and returns when it will have been received. `atMs` is
   * when its last byte would arrive without queueing.
   */
  #take(atMs: number, parts: number): number {
    this.#downFreeMs = Math.max(atMs, this.#downFreeMs + this.#ms.down / parts)
    return this.#downFreeMs
  }
}
