/**
 * A channel on one libp2p stream. Nothing is read before there is a frame handler, so what the other side sends waits
 * in the stream's window, and beyond that at the sender, whose `send` returns false. Over a relay the channel has its
 * own bandwidth cap, because the link belongs to another peer and carries that peer's Raft messages as well.
 */
import type { Stream } from '@libp2p/interface'
import type { PeerId } from '../ids.ts'
import { CIRCUIT_BULK_BYTES_PER_S } from '../limits.ts'
import { type Bucket, bucket } from '../rate/bucket.ts'
import type { Purpose } from '../traffic.ts'
import type { Channel } from '../transport.ts'
import { type FrameReader, packFrame, wireBytes } from './frames.ts'
import { readFrames } from './inbound.ts'
import { sendOn } from './message-stream.ts'
import { countAs } from './meter.ts'
import type { Pace } from './shaper.ts'
import { limitWindow } from './receive-window.ts'

/**
 * The most bytes that are buffered beyond the stream's window, so that the stream does not run dry between a window
 * update and `onDrain`.
 */
const AHEAD_BYTES_MAX = 1024 * 1024
/** How long the last frames may take to be sent after `close`. */
const CLOSE_MS = 30_000
/** The largest burst over a relay after a pause, in ms of sending. */
const RELAY_BURST_MS = 100

type Options = {
  readonly peer: PeerId
  readonly relayed: boolean
  readonly pace: Pace
  readonly blame: (why: string) => void
}

export class StreamChannel implements Channel {
  readonly peer: PeerId
  readonly #stream: Stream
  readonly #pace: Pace
  readonly #blame: (why: string) => void
  readonly #releaseWindow: () => void
  #frameHandler: ((frame: Uint8Array) => void) | undefined
  readonly #drainHandlers: (() => void)[] = []
  readonly #closeHandlers: (() => void)[] = []
  #closed = false
  #full = false
  /** Whether the muxer accepts no more data at the moment. */
  #blocked = false
  /** Whether the channel waits until a bandwidth cap allows more data. */
  #paced = false
  readonly #waiting: Uint8Array[] = []
  /** The number of bytes of the first waiting buffer that are already written. */
  #at = 0
  #waitingBytes = 0
  #sent = 0
  #received = 0
  #reader: FrameReader | undefined
  readonly #writeOn = (): void => {
    this.#paced = false
    this.#pump()
  }

  constructor(stream: Stream, { peer, relayed, pace, blame }: Options) {
    this.peer = peer
    this.#stream = stream
    this.#pace = pace
    this.#blame = blame
    if (relayed) pace.limitWriting(bucket(CIRCUIT_BULK_BYTES_PER_S / 1_000, RELAY_BURST_MS))
    this.#releaseWindow = limitWindow(stream, pace)
    pause(stream)
    // libp2p continues to write in a microtask after 'drain', so the buffer is checked only after that.
    stream.addEventListener('drain', () => setImmediate(() => this.#unblock()))
    // The channel closes in a microtask, so that the frame reader can first report a truncated frame.
    stream.addEventListener('end', () => queueMicrotask(() => this.close()), { once: true })
    stream.addEventListener('close', () => isUnread(stream) || this.close(), { once: true })
    if (stream.status !== 'open') setImmediate(() => this.close())
  }

  send(head: Uint8Array, payload?: Uint8Array): boolean {
    if (this.#closed) return false
    const payloadBytes = payload?.length ?? 0
    this.#sent += wireBytes(head.length + payloadBytes)
    // Head and payload are written separately, to avoid a copy of the payload. Garbage collection is the main cost of
    // bulk data.
    this.#put(packFrame(head, undefined, payloadBytes))
    if (payload !== undefined && payload.length > 0) this.#put(payload)
    this.#pump()
    if (this.#aheadBytes >= AHEAD_BYTES_MAX) this.#full = true
    return !this.#full
  }

  onFrame(handler: (frame: Uint8Array) => void): void {
    const first = this.#frameHandler === undefined
    this.#frameHandler = handler
    if (!first) return
    this.#stream.addEventListener('message', ({ data }) => this.#pace.countRead(data.byteLength))
    this.#reader = readFrames(this.#stream, { onFrame: (frame) => this.#receive(frame), onBad: this.#blame })
    resume(this.#stream)
  }

  onDrain(handler: () => void): void {
    this.#drainHandlers.push(handler)
  }

  onClose(handler: () => void): void {
    this.#closeHandlers.push(handler)
  }

  limit(each: Bucket): void {
    this.#pace.limitReading(each)
  }

  close(): void {
    if (this.#closed) return
    this.#closed = true
    // The handlers run in a microtask, so that a handler that is added in the same turn as `close` is called, too.
    queueMicrotask(() => this.#closeHandlers.splice(0).forEach((handler) => handler()))
    if (this.#waiting.length === 0) this.#finish()
  }

  countAs(purpose: Purpose): void {
    countAs(this.#stream, purpose)
  }

  sentBytes(): number {
    return this.#sent
  }

  receivedBytes(): number {
    return this.#received
  }

  arrivingBytes(): number {
    return this.#reader?.partialBytes ?? 0
  }

  #receive(frame: Uint8Array): void {
    this.#received += wireBytes(frame.length)
    if (!this.#closed) this.#frameHandler?.(frame)
  }

  get #aheadBytes(): number {
    return this.#waitingBytes + this.#stream.writeBufferLength
  }

  #put(bytes: Uint8Array): void {
    this.#waiting.push(bytes)
    this.#waitingBytes += bytes.length
  }

  /** Writes as many waiting bytes as the bandwidth limits allow, and no more than the muxer's window may soon take. */
  #pump(): void {
    while (!this.#paced && !this.#blocked) {
      const [next] = this.#waiting
      if (next === undefined) break
      if (this.#stream.status !== 'open') {
        this.#waiting.length = 0
        this.#waitingBytes = 0
        break
      }
      const bytes = this.#pace.take(next.length - this.#at)
      if (bytes === 0) {
        this.#paced = true
        return this.#pace.whenWritable(this.#writeOn)
      }
      if (!sendOn(this.#stream, next.subarray(this.#at, this.#at + bytes)))
        this.#blocked = this.#stream.writeBufferLength >= AHEAD_BYTES_MAX
      this.#at += bytes
      this.#waitingBytes -= bytes
      if (this.#at < next.length) continue
      this.#waiting.shift()
      this.#at = 0
    }
    if (this.#waiting.length === 0 && this.#closed) this.#finish()
    else this.#drained()
  }

  #unblock(): void {
    if (this.#blocked && this.#stream.writeBufferLength <= AHEAD_BYTES_MAX / 2) this.#blocked = false
    this.#pump()
  }

  #drained(): void {
    if (!this.#full || this.#closed || this.#aheadBytes > AHEAD_BYTES_MAX / 2) return
    this.#full = false
    this.#drainHandlers.forEach((handler) => handler())
  }

  #finish(): void {
    this.#pace.close()
    finish(this.#stream)
    this.#releaseWindow()
  }
}

/** Whether frames that arrived before the stream closed are still unread. 'end' follows once they are read. */
const isUnread = (stream: Stream): boolean => stream.readStatus === 'paused' && stream.readBufferLength > 0

/** Sends what is buffered, then closes both halves; aborts the stream if the other side does not read it in time. */
function finish(stream: Stream): void {
  const signal = AbortSignal.timeout(CLOSE_MS)
  const cut = (error: unknown): void => stream.abort(error as Error)
  stream.closeRead().catch(cut)
  stream.close({ signal }).catch(cut)
}

function pause(stream: Stream): void {
  if (stream.readStatus === 'readable') stream.pause()
}

function resume(stream: Stream): void {
  if (stream.readStatus === 'paused') stream.resume()
}
