/**
 * A channel for what people type and see (INTERACTIVE in transport.ts): a stream on the connection that carries Raft
 * and requests. It has no bandwidth caps and no pacing, because it has priority over bulk data. Its two ends
 * acknowledge what they have used, and so keep only a few KiB in flight (protocols/guest/stream.ts): Raft messages
 * never wait behind more than that.
 */
import type { Stream } from '@libp2p/interface'
import type { PeerId } from '../ids.ts'
import type { Channel } from '../transport.ts'
import { type FrameReader, packFrame, wireBytes } from './frames.ts'
import { readFrames } from './inbound.ts'
import { sendOn } from './message-stream.ts'

/** How long the last frames may take to be sent after `close`. */
const CLOSE_MS = 10_000

export class InteractiveChannel implements Channel {
  readonly peer: PeerId
  readonly #stream: Stream
  readonly #blame: (why: string) => void
  #reader: FrameReader | undefined
  #onFrame: ((frame: Uint8Array) => void) | undefined
  readonly #closeHandlers: (() => void)[] = []
  #closed = false
  #sent = 0
  #received = 0

  constructor(stream: Stream, peer: PeerId, blame: (why: string) => void) {
    this.peer = peer
    this.#stream = stream
    this.#blame = blame
    // Frames wait in the stream until there is a handler.
    if (stream.readStatus === 'readable') stream.pause()
    // The channel closes in a microtask, so that the frame reader can first report a truncated frame.
    stream.addEventListener('end', () => queueMicrotask(() => this.close()), { once: true })
    stream.addEventListener('close', () => this.close(), { once: true })
    if (stream.status !== 'open') setImmediate(() => this.close())
  }

  send(head: Uint8Array, payload: Uint8Array = new Uint8Array(0)): boolean {
    if (this.#closed || this.#stream.status !== 'open') return false
    this.#sent += wireBytes(head.length + payload.length)
    return sendOn(this.#stream, packFrame(payload, head))
  }

  onFrame(handler: (frame: Uint8Array) => void): void {
    const isFirst = this.#onFrame === undefined
    this.#onFrame = handler
    if (!isFirst) return
    const receive = (frame: Uint8Array): void => {
      this.#received += wireBytes(frame.length)
      if (!this.#closed) this.#onFrame?.(frame)
    }
    this.#reader = readFrames(this.#stream, { onFrame: receive, onBad: this.#blame })
    if (this.#stream.readStatus === 'paused') this.#stream.resume()
  }

  onDrain(handler: () => void): void {
    this.#stream.addEventListener('drain', handler)
  }

  onClose(handler: () => void): void {
    this.#closeHandlers.push(handler)
  }

  close(): void {
    if (this.#closed) return
    this.#closed = true
    // The handlers run in a microtask, so that a handler that is added in the same turn as `close` is called, too.
    queueMicrotask(() => this.#closeHandlers.splice(0).forEach((handler) => handler()))
    const cut = (error: unknown): void => this.#stream.abort(error as Error)
    this.#stream.closeRead().catch(cut)
    this.#stream.close({ signal: AbortSignal.timeout(CLOSE_MS) }).catch(cut)
  }

  /** Does nothing, because interactive channels have no bandwidth caps. */
  limit(): void {}

  sentBytes(): number {
    return this.#sent
  }

  receivedBytes(): number {
    return this.#received
  }

  arrivingBytes(): number {
    return this.#reader?.partialBytes ?? 0
  }
}
