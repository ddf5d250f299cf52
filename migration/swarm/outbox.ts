/** Sends frames on one channel. Streams produce frames only as the channel takes them, so they take no memory. */
import type { Channel } from '../../protocols/transport.ts'

export class Outbox {
  /** Whether the channel's buffer is full. Callers should then only complete the answers that are in progress. */
  isFull = false
  readonly #channel: Channel
  readonly #drained: () => void
  readonly #streams: Iterator<Uint8Array>[] = []

  /** `drained` is called when the channel accepts more data and no stream is waiting. */
  constructor(channel: Channel, drained: () => void = () => {}) {
    this.#channel = channel
    this.#drained = drained
    channel.onDrain(() => {
      this.isFull = false
      this.#pump()
      if (!this.isFull) this.#drained()
    })
  }

  send(head: Uint8Array, payload?: Uint8Array): void {
    if (!this.#channel.send(head, payload)) this.isFull = true
  }

  stream(frames: Iterable<Uint8Array>): void {
    this.#streams.push(frames[Symbol.iterator]())
    this.#pump()
  }

  #pump(): void {
    for (let stream = this.#streams[0]; stream !== undefined && !this.isFull; stream = this.#streams[0]) {
      const next = stream.next()
      if (next.done === true) this.#streams.shift()
      else this.send(next.value)
    }
  }
}
