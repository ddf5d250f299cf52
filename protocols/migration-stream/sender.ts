/**
 * The source's end of a migration stream: numbers frames, keeps them until the destination has applied (*used*) them,
 * and opens a new channel when one closes.
 *
 *   away ──open, hello──▶ greeting ──at──▶ open ──closed, silent──▶ away
 *
 * While the channel is down, sends do not fail. They block when the window is full.
 */
import type { Clock, Timer } from '../clock.ts'
import { type Failure, failureOf } from '../errors.ts'
import { decodeFailure, encodeFailure } from '../failure.ts'
import type { PeerId } from '../ids.ts'
import {
  MIGRATION_STREAM_AGAIN_MS_MAX,
  MIGRATION_STREAM_AGAIN_MS_MIN,
  MIGRATION_STREAM_BEAT_MS,
  MIGRATION_STREAM_SILENCE_MS,
} from '../limits.ts'
import { backoff } from '../tasks.ts'
import type { Channel, Transport } from '../transport.ts'
import {
  type Flight,
  flightBytesMax,
  land,
  newFlight,
  PAUSED_FLIGHT_BYTES,
  QUEUE_MS,
  speedOf,
  startFlight,
} from './flight.ts'
import { type StreamFrame, type StreamMessage, streamMessage, PROTOCOL } from './messages.ts'

type Ports = { readonly transport: Transport; readonly clock: Clock }

type Order = {
  readonly m: string
  readonly peer: PeerId
  readonly life: number
  readonly versionBytes: number
  readonly known?: string | undefined
}

type Events = {
  /** Called when the destination answers for the first time. */
  met(isKnown: boolean): void
  /** Called when the destination has applied frames, so the window may allow more. */
  used(): void
  /** Reports that the stream has failed. It is called at most once, and not after `close`. */
  failed(failure: Failure): void
}

type Kept = { readonly frame: Uint8Array; sentMs: number }

/** A frame without its number. */
type Body<F = StreamFrame> = F extends StreamFrame ? Omit<F, 'number'> : never

/** The failures of `open` for which a retry is useless. */
const FINAL: ReadonlySet<Failure['code']> = new Set(['UNSUPPORTED', 'STOPPING'])

/** The delay beyond the quickest acknowledgement that `landsSoon` accepts. It allows for a short queue and a busy destination. */
const MOMENT_MS = 200

export class StreamSender {
  readonly #ports: Ports
  readonly #order: Order
  readonly #on: Events
  /** The frames that the destination has not applied yet. The first has the number `#used`. */
  readonly #kept: Kept[] = []
  #keptBytes = 0
  #used = 0
  #arrived = 0
  #channel: Channel | undefined
  /** Whether the destination has said on this channel at which frame to continue. */
  #isOpen = false
  #isMet = false
  #flight: Flight = newFlight()
  #queueMs: number = QUEUE_MS.long
  #flightBytesMin = 0
  #heardMs = 0
  readonly #pauses = backoff(MIGRATION_STREAM_AGAIN_MS_MIN, MIGRATION_STREAM_AGAIN_MS_MAX)
  #timer: Timer | undefined
  #isClosed = false
  #closedBytes = 0

  constructor(ports: Ports, order: Order, on: Events) {
    this.#ports = ports
    this.#order = order
    this.#on = on
    this.#connect()
  }

  /** Whether the window allows more frames. A frame that is sent beyond the window is still accepted. */
  get hasRoom(): boolean {
    return this.#keptBytes < Math.max(this.#flightBytesMin, flightBytesMax(this.#flight, this.#queueMs))
  }

  /** Switches to a short queue, so that little data is in flight when the guest pauses. */
  shorten(): void {
    this.#queueMs = QUEUE_MS.short
  }

  /** Widens the migration stream's send window once the guest is paused, because holding frames back then gains nothing. */
  hurry(): void {
    this.#flightBytesMin = PAUSED_FLIGHT_BYTES
  }

  /** How fast frames may be sent. */
  get bytesPerMs(): number {
    return speedOf(this.#flight, this.#queueMs)
  }

  /** The shortest time from sending a frame to the acknowledgement that it was applied. */
  get quickestTripMs(): number {
    return this.#flight.quickestMs
  }

  /** Whether the destination is the bottleneck: most of the frames that it has not applied have already arrived. */
  get isDestinationBehind(): boolean {
    return this.#arrived - this.#used > this.#kept.length / 2
  }

  /** Whether the destination has applied every frame that was sent. */
  get isIdle(): boolean {
    return this.#kept.length === 0
  }

  /** Whether acknowledgements arrive on time, and what is in flight takes the link only a moment. */
  get landsSoon(): boolean {
    const oldestMs = this.#kept[0]?.sentMs
    if (!this.#isOpen || oldestMs === undefined) return false
    const overdueMs = this.#ports.clock.nowMs() - oldestMs - this.#flight.quickestMs
    return overdueMs < MOMENT_MS && this.#keptBytes < this.bytesPerMs * (this.#flight.quickestMs + MOMENT_MS)
  }

  sentBytes(): number {
    return this.#closedBytes + (this.#channel?.sentBytes() ?? 0)
  }

  send(body: Body): void {
    const number = this.#used + this.#kept.length
    const frame = streamMessage.encode({ ...body, number })
    const kept = { frame, sentMs: 0 }
    if (this.#isOpen) this.#launch(kept)
    this.#kept.push(kept)
    this.#keptBytes += frame.length
  }

  /** Ends the stream, and tells the destination why if a channel is open. */
  close(failure: Failure): void {
    if (this.#isClosed) return
    this.#isClosed = true
    this.#timer?.cancel()
    this.#channel?.send(streamMessage.encode({ kind: 'bye', failure: encodeFailure(failure) }))
    this.#leave()
  }

  #fail(failure: Failure): void {
    if (this.#isClosed) return
    this.close(failure)
    this.#on.failed(failure)
  }

  #connect(): void {
    const { transport } = this.#ports
    transport.open(this.#order.peer, PROTOCOL, (opened) => {
      if (!opened.ok) {
        if (FINAL.has(opened.failure.code)) this.#fail(opened.failure)
        else this.#connectLater()
      } else if (this.#isClosed) opened.value.close()
      else this.#greet(opened.value)
    })
  }

  #connectLater(): void {
    if (this.#isClosed) return
    this.#timer = this.#ports.clock.after(this.#pauses.next(), () => this.#connect())
  }

  #greet(channel: Channel): void {
    this.#channel = channel
    this.#heardMs = this.#ports.clock.nowMs()
    channel.onFrame((frame) => {
      if (channel === this.#channel) this.#receive(frame)
    })
    channel.onClose(() => {
      if (channel === this.#channel) this.#lose()
    })
    const { m, life, versionBytes, known } = this.#order
    const hello = { kind: 'hello', m, life, versionBytes } as const
    channel.send(streamMessage.encode(known === undefined ? hello : { ...hello, known }))
    this.#watch()
  }

  /** Reconnects when the destination's heartbeats stop, because a cut link may close the channel only after minutes. */
  #watch(): void {
    this.#timer = this.#ports.clock.after(MIGRATION_STREAM_BEAT_MS, () => {
      if (this.#ports.clock.nowMs() - this.#heardMs > MIGRATION_STREAM_SILENCE_MS) this.#lose()
      else this.#watch()
    })
  }

  #lose(): void {
    this.#timer?.cancel()
    this.#leave()
    this.#connectLater()
  }

  #leave(): void {
    const channel = this.#channel
    this.#channel = undefined
    this.#isOpen = false
    this.#closedBytes += channel?.sentBytes() ?? 0
    channel?.close()
  }

  #receive(frame: Uint8Array): void {
    this.#heardMs = this.#ports.clock.nowMs()
    try {
      const message = streamMessage.decode(frame)
      if (message.kind === 'at') this.#continue(message)
      else if (message.kind === 'bye') this.#fail(decodeFailure(message.failure))
    } catch (error) {
      this.#fail(failureOf(error))
    }
  }

  #continue({ arrived, isKnown = false, used }: StreamMessage & { kind: 'at' }): void {
    const sent = this.#used + this.#kept.length
    if (used < this.#used || used > arrived || arrived > sent)
      return this.#fail({ code: 'FRAME_INVALID', at: 'passage.at', expected: 'frames that were sent' })
    if (!this.#isMet) this.#on.met(isKnown)
    this.#isMet = true
    const isFirst = !this.#isOpen
    for (const { frame, sentMs } of this.#kept.splice(0, used - this.#used)) {
      this.#keptBytes -= frame.length
      if (!isFirst) land(this.#flight, frame.length, sentMs, this.#heardMs)
    }
    const isNews = used > this.#used
    this.#used = used
    this.#arrived = arrived
    if (isFirst) this.#resume(arrived)
    if (isNews) this.#on.used()
  }

  #resume(arrived: number): void {
    this.#isOpen = true
    this.#pauses.reset()
    this.#flight = newFlight()
    if (this.#kept.length > 0) startFlight(this.#flight, this.#heardMs)
    for (const kept of this.#kept) kept.sentMs = this.#heardMs
    for (const kept of this.#kept.slice(arrived - this.#used)) this.#launch(kept)
  }

  #launch(kept: Kept): void {
    kept.sentMs = this.#ports.clock.nowMs()
    if (this.#kept.length === 0) startFlight(this.#flight, kept.sentMs)
    this.#channel?.send(EMPTY, kept.frame)
  }
}

const EMPTY = new Uint8Array(0)
