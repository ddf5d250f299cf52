/**
 * The destination's end of migration streams: one for each move that is expected here. It delivers each frame once and
 * in order, after the previous frame is *used*, which means applied to the guest's memory or disks.
 *
 *   expected ──hello──▶ begun ⇄ away (the channel closed) ──finish is used──▶ finished
 *       └───────────────────┴──closed, refused, another migration stream──▶ failed
 *
 * The last MIGRATION_STREAMS_KEPT streams that have ended are remembered, because the message about a stream's end may
 * be lost with a channel.
 */
import type { Clock, Timer } from '../clock.ts'
import { type Failure, failureOf } from '../errors.ts'
import { decodeFailure, encodeFailure } from '../failure.ts'
import type { PeerId } from '../ids.ts'
import {
  FRAME_BYTES_MAX,
  MIGRATION_STREAM_BEAT_MS,
  MIGRATION_STREAM_FLIGHT_BYTES_MAX,
  MIGRATION_STREAMS_KEPT,
} from '../limits.ts'
import type { Done } from '../outcome.ts'
import { type Bucket, bucket } from '../rate/bucket.ts'
import { CAP_BURST_MS } from '../rate/caps.ts'
import type { Channel, Transport } from '../transport.ts'
import { type StreamFrame, type StreamMessage, streamMessage, PROTOCOL } from './messages.ts'

type Ports = { readonly transport: Transport; readonly clock: Clock }

type Order = { readonly m: string; readonly peer: PeerId; readonly bytesPerSecond?: number | undefined }

type Events = {
  /**
   * Called when the source has begun the stream.
   * @returns Whether both ends still have the pages of the earlier migration stream `known`.
   */
  begun(versionBytes: number, known: string | undefined): boolean
  /** Receives a frame. Call `done` once the frame is applied. A failure ends the migration stream. */
  frame(frame: StreamFrame, done: Done<void>): void
  /** Reports that the stream has failed. It is called at most once, and not after `close`. */
  failed(failure: Failure): void
}

/** The most bytes of received frames that wait to be applied. A correct source never has more in flight. */
const WAITING_BYTES_MAX = 2 * MIGRATION_STREAM_FLIGHT_BYTES_MAX + 2 * FRAME_BYTES_MAX

export const CLOSED: Failure = { code: 'CANCELLED', what: 'the transfer of the running guest' }

export class StreamReceiver {
  readonly #ports: Ports
  /** The incoming streams by move, the oldest first. */
  readonly #arrivals = new Map<string, Arrival>()

  constructor(ports: Ports) {
    this.#ports = ports
    ports.transport.serve(PROTOCOL, { channel: (_, channel) => this.#greet(channel) })
  }

  /** Expects the migration stream of a move, and ends any earlier stream of that move. */
  expect(order: Order, on: Events): { close(why?: Failure): void } {
    this.#arrivals.get(order.m)?.fail(CLOSED)
    this.#arrivals.delete(order.m)
    const arrival = new Arrival(this.#ports, order, on)
    this.#arrivals.set(order.m, arrival)
    const ended = [...this.#arrivals].filter(([, { isOver }]) => isOver)
    for (const [m] of ended.slice(0, -MIGRATION_STREAMS_KEPT)) this.#arrivals.delete(m)
    return { close: (why = CLOSED) => arrival.close(why) }
  }

  #greet(channel: Channel): void {
    let arrival: Arrival | undefined
    channel.onClose(() => arrival?.lose(channel))
    channel.onFrame((frame) => {
      let message: StreamMessage
      try {
        message = streamMessage.decode(frame)
      } catch (error) {
        const failure = failureOf(error)
        if (failure.code !== 'UNSUPPORTED') this.#ports.transport.blame(channel.peer, failure.code)
        return arrival === undefined ? refuse(channel, failure) : arrival.fail(failure)
      }
      if (message.kind !== 'hello') return arrival?.receive(channel, message)
      arrival = this.#arrivals.get(message.m)
      if (arrival?.peer !== channel.peer) return refuse(channel, CLOSED)
      arrival.greet(channel, message)
    })
  }
}

class Arrival {
  readonly peer: PeerId
  readonly #ports: Ports
  readonly #on: Events
  readonly #limit: Bucket
  #life: number | undefined
  #channel: Channel | undefined
  #arrived = 0
  #used = 0
  readonly #waiting: { readonly frame: StreamFrame; readonly bytes: number }[] = []
  #waitingBytes = 0
  #using: StreamFrame | undefined
  #isClosed = false
  #isKnown = false
  #isFinished = false
  #failure: Failure | undefined
  #beat: Timer | undefined

  constructor(ports: Ports, { peer, bytesPerSecond = Infinity }: Order, on: Events) {
    this.#ports = ports
    this.peer = peer
    this.#limit = bucket(bytesPerSecond / 1_000, CAP_BURST_MS)
    this.#on = on
  }

  get isOver(): boolean {
    return this.#isFinished || this.#failure !== undefined
  }

  greet(channel: Channel, { life, versionBytes, known }: StreamMessage & { kind: 'hello' }): void {
    const isNew = this.#life === undefined && !this.isOver
    if (!isNew && life !== this.#life) {
      // A second stream of the same move fails both, because the data of the first stream cannot be taken back.
      this.fail(CLOSED)
      return refuse(channel, this.#failure ?? CLOSED)
    }
    if (this.#failure !== undefined) return refuse(channel, this.#failure)
    this.#life = life
    const earlier = this.#channel
    this.#channel = channel
    earlier?.close()
    channel.limit(this.#limit)
    if (isNew) this.#isKnown = this.#on.begun(versionBytes, known)
    this.#report()
  }

  receive(channel: Channel, message: StreamMessage): void {
    if (channel !== this.#channel || message.kind === 'hello' || message.kind === 'at') return
    if (message.kind === 'bye') {
      if (!this.#isFinished) this.#end(decodeFailureOf(message.failure))
      return this.lose(channel)
    }
    const bytes = 'data' in message ? message.data.length : 0
    // Ignores a repeated frame that had arrived before the last channel closed.
    if (message.number < this.#arrived) return
    if (message.number > this.#arrived || this.#waitingBytes > WAITING_BYTES_MAX)
      return this.fail({ code: 'FRAME_INVALID', at: 'passage', expected: `frame ${this.#arrived}` })
    this.#arrived++
    this.#waitingBytes += bytes
    this.#waiting.push({ frame: message, bytes })
    this.#useNext()
  }

  lose(channel: Channel): void {
    if (channel !== this.#channel) return
    this.#channel = undefined
    this.#beat?.cancel()
    channel.close()
  }

  /**
   * Ends the stream on behalf of the code that expected it, without calling `failed`. A stream whose last frame is
   * being applied still finishes.
   */
  close(why: Failure): void {
    this.#isClosed = true
    if (this.#using?.kind !== 'finish') this.fail(why)
  }

  fail(failure: Failure): void {
    if (this.isOver) return
    this.#end(failure)
    this.#leave(failure)
  }

  #end(failure: Failure): void {
    if (this.isOver) return
    this.#failure = failure
    this.#waiting.length = 0
    if (!this.#isClosed) this.#on.failed(failure)
  }

  #leave(failure: Failure): void {
    const channel = this.#channel
    if (channel === undefined) return
    refuse(channel, failure)
    this.lose(channel)
  }

  #useNext(): void {
    const next = this.#waiting[0]
    if (next === undefined || this.#using !== undefined || this.isOver) return
    this.#using = next.frame
    this.#waiting.shift()
    this.#on.frame(next.frame, (outcome) => {
      this.#using = undefined
      this.#waitingBytes -= next.bytes
      if (this.isOver) return
      if (!outcome.ok) return this.fail(outcome.failure)
      this.#used++
      this.#isFinished = next.frame.kind === 'finish'
      this.#report()
      this.#useNext()
    })
  }

  /** Acknowledges the frames that have arrived and were applied. The message repeats as a heartbeat. */
  #report(): void {
    this.#beat?.cancel()
    if (this.#channel === undefined) return
    const at = { kind: 'at', arrived: this.#arrived, used: this.#used } as const
    this.#channel.send(streamMessage.encode(this.#isKnown ? { ...at, isKnown: true } : at))
    this.#beat = this.#ports.clock.after(MIGRATION_STREAM_BEAT_MS, () => this.#report())
  }
}

function refuse(channel: Channel, failure: Failure): void {
  channel.send(streamMessage.encode({ kind: 'bye', failure: encodeFailure(failure) }))
  channel.close()
}

function decodeFailureOf(frame: Uint8Array): Failure {
  try {
    return decodeFailure(frame)
  } catch (error) {
    return failureOf(error)
  }
}
