/**
 * One long-lived stream to one peer for one protocol. It is opened when there is something to send, opened again when
 * it fails, and written in order as fast as it takes. At most SEND_QUEUE_FRAMES_MAX frames wait; the oldest are
 * dropped.
 */
import type { Connection, Stream } from '@libp2p/interface'
import { type Failure, failureOf } from '../errors.ts'
import type { PeerId } from '../ids.ts'
import { DIAL_MS_MAX, SEND_QUEUE_FRAMES_MAX } from '../limits.ts'

/** A peer that does not serve a protocol yet is tried again after this delay. */
const UNSUPPORTED_PAUSE_MS = 200

export type QueuedFrame = { readonly packed: Uint8Array; sent: boolean; cancelled: boolean }

export type MessageStreamOptions = {
  readonly peer: PeerId
  readonly protocol: string
  connect(dial: boolean): Promise<Connection>
  /** Called once per stream, before anything is written. */
  onOpen?(stream: Stream): void
  /** Called when the stream fails or cannot be opened. If it cannot be opened, the waiting frames are dropped. */
  onDown?(failure: Failure): void
}

export class MessageStream {
  readonly #options: MessageStreamOptions
  #waiting: QueuedFrame[] = []
  #stream: Stream | undefined
  #opening = false
  #full = false
  #pausedUntilMs = 0

  constructor(options: MessageStreamOptions) {
    this.#options = options
  }

  /** Queues a frame. If there is no connection and `dial` is false, the frame is dropped. */
  send(packed: Uint8Array, dial = true): QueuedFrame {
    const queued: QueuedFrame = { packed, sent: false, cancelled: false }
    if (this.#stream === undefined && performance.now() < this.#pausedUntilMs) {
      const failure: Failure = { code: 'UNSUPPORTED', what: this.#options.protocol }
      setImmediate(() => this.#options.onDown?.(failure))
      return queued
    }
    this.#waiting.push(queued)
    if (this.#waiting.length > SEND_QUEUE_FRAMES_MAX) this.#waiting.shift()
    if (this.#stream !== undefined) this.#write(this.#stream)
    else if (!this.#opening) this.#open(dial).catch(() => {})
    return queued
  }

  /** Opens the stream if there is a connection. */
  prepare(): void {
    if (this.#stream === undefined && !this.#opening) this.#open(false).catch(() => {})
  }

  abort(why: string): void {
    this.#waiting = []
    this.#stream?.abort(new Error(why))
  }

  async #open(dial: boolean): Promise<void> {
    this.#opening = true
    try {
      const connection = await this.#options.connect(dial)
      const stream = await connection.newStream(this.#options.protocol, {
        signal: AbortSignal.timeout(DIAL_MS_MAX),
        runOnLimitedConnection: true,
      })
      this.#opening = false
      this.#attach(stream)
    } catch (error) {
      this.#opening = false
      this.#waiting = []
      const failure = failureOfOpening(error, this.#options)
      if (failure.code === 'UNSUPPORTED') this.#pausedUntilMs = performance.now() + UNSUPPORTED_PAUSE_MS
      this.#options.onDown?.(failure)
    }
  }

  #attach(stream: Stream): void {
    this.#stream = stream
    this.#full = false
    this.#options.onOpen?.(stream)
    stream.addEventListener('drain', () => {
      this.#full = false
      if (this.#stream === stream) this.#write(stream)
    })
    const down = (): void => {
      if (this.#stream !== stream) return
      this.#stream = undefined
      this.#options.onDown?.({ code: 'PEER_UNREACHABLE', peer: this.#options.peer, afterMs: 0 })
      if (this.#waiting.length > 0 && !this.#opening) this.#open(true).catch(() => {})
    }
    stream.addEventListener('close', down, { once: true })
    // The stream is never half closed: when the other side ends its half, the stream is done.
    stream.addEventListener('end', () => stream.abort(new Error('ended by the other side')), { once: true })
    if (stream.status !== 'open') down()
    else this.#write(stream)
  }

  #write(stream: Stream): void {
    while (!this.#full && stream.writeStatus === 'writable') {
      const next = this.#waiting.shift()
      if (next === undefined) return
      if (next.cancelled) continue
      next.sent = true
      this.#full = !sendOn(stream, next.packed)
    }
  }
}

/**
 * Writes to a stream without throwing. libp2p throws when a stream fails during a write, but the 'close' event that
 * follows handles the failure.
 */
export function sendOn(stream: Stream, packed: Uint8Array): boolean {
  try {
    return stream.send(packed)
  } catch {
    return true
  }
}

export function failureOfOpening(error: unknown, at: { peer: PeerId; protocol: string }): Failure {
  const { name } = error as { name?: unknown }
  if (name === 'UnsupportedProtocolError') return { code: 'UNSUPPORTED', what: at.protocol }
  if (name === 'TooManyOutboundProtocolStreamsError')
    return { code: 'PEER_BUSY', peer: at.peer, what: at.protocol }
  const failure = failureOf(error)
  return failure.code === 'INTERNAL' || failure.code === 'IO'
    ? { code: 'PEER_UNREACHABLE', peer: at.peer, afterMs: 0 }
    : failure
}
