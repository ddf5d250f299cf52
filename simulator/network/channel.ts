/** A fake channel: its two ends on virtual time, over a connection of its own. */
import { FRAME_BYTES_MAX } from '../../protocols/limits.ts'
import type { PeerId } from '../../protocols/ids.ts'
import type { Bucket } from '../../protocols/rate/bucket.ts'
import type { Purpose } from '../../protocols/traffic.ts'
import type { Channel } from '../../protocols/transport.ts'
import type { Connection, End } from './connection.ts'
import { Turnstile } from '../capped-queue.ts'

/** The most bytes in flight on a channel: about the send buffer plus the fully grown window of a real stream. */
const WINDOW_BYTES = 4 * FRAME_BYTES_MAX
/** Length prefix of a frame. */
const PREFIX_BYTES = 4

/** The rate limits of one end of a channel, on that end's own clock. */
export type Caps = {
  readonly up: () => readonly Bucket[]
  readonly down: () => readonly Bucket[]
  /** The bytes that all channels with the other peer have carried. */
  readonly carried: { sentBytes: number; receivedBytes: number }
}

export class SimChannel implements Channel {
  readonly peer: PeerId
  readonly #connection: Connection
  readonly #end: End
  readonly #other: () => SimChannel
  readonly #limits: Bucket[] = []
  readonly #carried: Caps['carried']
  readonly #out: Turnstile
  readonly #in: Turnstile
  #purpose: Purpose = 'connections'
  #inFlight = 0
  #full = false
  #ended = false
  #sent = 0
  #received = 0
  /** Frames that arrived before a handler was set: at most a window, because they are not acknowledged. */
  #early: Uint8Array[] = []
  #onFrame: ((frame: Uint8Array) => void) | undefined
  #onDrain: () => void = () => {}
  #onClose: (() => void) | undefined
  #closeTold = false

  private constructor(connection: Connection, end: End, other: () => SimChannel, caps: Caps) {
    this.peer = connection.other(end).port.peer
    this.#connection = connection
    this.#end = end
    this.#other = other
    this.#carried = caps.carried
    this.#out = new Turnstile(end.life.clock, caps.up)
    this.#in = new Turnstile(end.life.clock, () => [...this.#limits, ...caps.down()])
  }

  /** @returns Both ends, the dialler's first. */
  static pair(
    connection: Connection,
    purpose: Purpose,
    diallerCaps: Caps,
    listenerCaps: Caps,
  ): [SimChannel, SimChannel] {
    const dialler: SimChannel = new SimChannel(connection, connection.dialler, () => listener, diallerCaps)
    const listener: SimChannel = new SimChannel(connection, connection.listener, () => dialler, listenerCaps)
    dialler.countAs(purpose)
    listener.countAs(purpose)
    connection.onDown = () => {
      connection.dialler.life.run(() => dialler.#finish())
      connection.listener.life.run(() => listener.#finish())
    }
    return [dialler, listener]
  }

  send(head: Uint8Array, payload: Uint8Array = new Uint8Array(0)): boolean {
    if (this.#ended) return false
    const bytes = head.length + payload.length + PREFIX_BYTES
    const copy = new Uint8Array(head.length + payload.length)
    copy.set(head)
    copy.set(payload, head.length)
    this.#sent += bytes
    this.#carried.sentBytes += bytes
    this.#inFlight += bytes
    this.#out.pass(bytes, () =>
      this.#connection.carry(this.#end, bytes, true, this.#purpose, () => {
        this.#other().#receive(copy)
      }),
    )
    // Once full, the channel stays full until it drains, however little is in flight by the next frame.
    this.#full ||= this.#inFlight >= WINDOW_BYTES
    return !this.#full
  }

  onFrame(handler: (frame: Uint8Array) => void): void {
    this.#onFrame = handler
    for (const frame of this.#early.splice(0)) this.#take(frame)
  }

  onDrain(handler: () => void): void {
    this.#onDrain = handler
  }

  onClose(handler: () => void): void {
    this.#onClose = handler
    if (this.#ended) this.#end.life.clock.after(0, () => this.#tellClose())
  }

  close(): void {
    if (this.#ended) return
    this.#ended = true
    // The close passes through the same queues as frames, so all earlier frames are delivered first.
    this.#out.pass(0, () =>
      this.#connection.carry(this.#end, 0, true, this.#purpose, () => {
        const other = this.#other()
        other.#in.pass(0, () => {
          other.#finish()
          this.#connection.close()
        })
      }),
    )
    this.#end.life.clock.after(0, () => this.#tellClose())
  }

  limit(bucket: Bucket): void {
    this.#limits.push(bucket)
  }

  countAs(purpose: Purpose): void {
    this.#purpose = purpose
  }

  sentBytes(): number {
    return this.#sent
  }

  receivedBytes(): number {
    return this.#received
  }

  arrivingBytes(): number {
    return 0
  }

  #receive(frame: Uint8Array): void {
    if (this.#ended) return
    this.#received += frame.length + PREFIX_BYTES
    this.#carried.receivedBytes += frame.length + PREFIX_BYTES
    if (this.#onFrame === undefined) this.#early.push(frame)
    else this.#take(frame)
  }

  /**
   * Delivers a frame and acknowledges it, which opens the sender's window by the frame's size. The acknowledgement uses
   * bandwidth on the return path.
   */
  #take(frame: Uint8Array): void {
    const bytes = frame.length + PREFIX_BYTES
    this.#in.pass(bytes, () => {
      if (this.#ended) return
      this.#onFrame?.(frame)
      const other = this.#other()
      this.#connection.carry(this.#end, 0, true, this.#purpose, () => other.#acknowledge(bytes))
    })
  }

  #acknowledge(bytes: number): void {
    this.#inFlight -= bytes
    if (this.#ended || !this.#full || this.#inFlight > WINDOW_BYTES / 2) return
    this.#full = false
    this.#onDrain()
  }

  #finish(): void {
    this.#ended = true
    this.#tellClose()
  }

  #tellClose(): void {
    if (this.#closeTold || this.#onClose === undefined) return
    this.#closeTold = true
    this.#onClose()
  }
}
