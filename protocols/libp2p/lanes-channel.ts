/**
 * A channel over one or more sockets, its lanes: more than one where a single socket cannot fill a link that loses
 * packets (docs/internals/decisions/0012-bulk-sockets.md). The rules are in bulk/: pieces.ts for what a lane carries,
 * lane-sender.ts for which lane carries it, lane-count.ts for how many there are.
 *
 * When a lane closes, its pieces in flight are sent again over another. The end that was dialled decides on the number
 * of lanes: it is the one that sends bulk.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Link } from '../bulk/congestion-window.ts'
import { newLaneCount, updateLaneCount } from '../bulk/lane-count.ts'
import { type Lane as SenderLane, LaneSender } from '../bulk/lane-sender.ts'
import { ackTimeMs, packAck, type Piece, PIECE_BYTES, readPiece, Reassembly } from '../bulk/pieces.ts'
import type { PeerId } from '../ids.ts'
import { BULK_AHEAD_PIECES, BULK_LANES_RTT_MS_MIN } from '../limits.ts'
import { type Bucket, slowest } from '../rate/bucket.ts'
import type { Purpose } from '../traffic.ts'
import type { Channel } from '../transport.ts'
import type { RoundTrip } from './round-trips.ts'
import type { Flow } from './shaper.ts'
import { AHEAD_BYTES_MAX, CLOSE_MS } from './socket-channel.ts'

/** A frame that a lane (one socket of the channel) carries in this time is not split. */
const WHOLE_MS = 100
/**
 * A channel that reaches this fraction of the rate that bulk-pacer.ts allows counts as limited by pacing, and not by
 * the link.
 */
const CAPPED_PART = 0.8
/**
 * The length of a measurement of the channel's speed, in round trips. OPEN_TRIPS_MAX is the longest wait for new lanes
 * to open.
 */
const MEASURE_TRIPS = 3
const OPEN_TRIPS_MAX = 10

type Lane = SenderLane & {
  readonly channel: Channel
  /**
   * The number of acknowledgements that this lane, one of the channel's parallel sockets, has not accepted for sending
   * yet.
   */
  pendingAcks: number
}

type Options = {
  readonly peer: PeerId
  readonly blame: (why: string) => void
  /**
   * The hooks for adding lanes (parallel sockets) to the channel. Only the end that decides the number of lanes has
   * them.
   */
  readonly widen?: {
    /** Measures a round trip outside the channel. Resolves to undefined if more parallel sockets (lanes) would not help. */
    roundTrip(): Promise<RoundTrip | undefined>
    /** Returns the link for the congestion window, or undefined if the data in flight needs no limit. */
    link(): Link | undefined
    invite(): void
    readonly flow: Pick<Flow, 'pacing' | 'unpacedChannels'>
  }
}

export class LanesChannel implements Channel {
  readonly peer: PeerId
  readonly #options: Options
  readonly #lanes: Lane[] = []
  readonly #sender = new LaneSender(this.#lanes)
  readonly #reassembly = new Reassembly({
    frame: (frame) => void (this.#closed || this.#frameHandler?.(frame)),
    end: () => this.#hangUp(),
  })
  #frameHandler: ((frame: Uint8Array) => void) | undefined
  /**
   * The pieces that arrived before there was a frame handler. They are not acknowledged until there is one, so that the
   * other end stops sending.
   */
  readonly #early: { readonly lane: Lane; readonly piece: Piece }[] = []
  readonly #drainHandlers: (() => void)[] = []
  readonly #closeHandlers: (() => void)[] = []
  readonly #limits: Bucket[] = []
  #purpose: Purpose = 'connections'
  #full = false
  #closed = false
  #timer: NodeJS.Timeout | undefined
  readonly #laneCount = newLaneCount()
  /**
   * The longest frame that is sent whole while the channel has a single lane (socket). Longer frames are split, because
   * a second lane may open and would have to wait for them. The dialling end has no limit, because no lane opens for
   * its data, such as a guest's memory.
   */
  #wholeBytesMax: number
  #measuring = false
  #isUnpaced = false
  #mayBePaced = true
  /**
   * How often the channel's parallel sockets (lanes) were filled during the current measurement, and how often frames
   * were left waiting.
   */
  #fills = 0
  #fillsLeftWaiting = 0
  /** The bytes that were sent and received on lanes (the channel's parallel sockets) that have closed. */
  #closedSentBytes = 0
  #closedReceivedBytes = 0

  /** `first` is the first lane. A lane is a channel that buffers only one frame at a time. */
  constructor(first: Channel, options: Options) {
    this.peer = options.peer
    this.#options = options
    this.#wholeBytesMax = options.widen === undefined ? Infinity : 0
    this.add(first)
  }

  add(channel: Channel): void {
    const lane: Lane = { channel, isFull: false, flights: [], pendingAcks: 0 }
    this.#lanes.push(lane)
    for (const bucket of this.#limits) channel.limit(bucket)
    channel.countAs?.(this.#purpose)
    channel.onDrain(() => {
      lane.isFull = false
      lane.pendingAcks = 0
      this.#fill()
    })
    channel.onClose(() => this.#remove(lane))
    channel.onFrame((frame) => void this.#read(lane, readPiece(frame)))
    if (this.#closed) channel.close()
    else this.#fill()
  }

  send(head: Uint8Array, payload = EMPTY): boolean {
    if (this.#closed) return false
    this.#sender.add(head, payload)
    this.#fill()
    if (this.#sender.waitingBytes >= AHEAD_BYTES_MAX) this.#full = true
    return !this.#full
  }

  onFrame(handler: (frame: Uint8Array) => void): void {
    this.#frameHandler = handler
    this.#readEarly()
  }

  onDrain(handler: () => void): void {
    this.#drainHandlers.push(handler)
  }

  onClose(handler: () => void): void {
    this.#closeHandlers.push(handler)
  }

  close(): void {
    if (this.#closed) return
    // The channel's sockets stay open for now, because the other end closes them when it has read everything.
    this.#sender.end()
    this.#timer = setTimeout(() => this.#hangUp(), CLOSE_MS).unref()
    this.#end()
    this.#fill()
  }

  limit(bucket: Bucket): void {
    this.#limits.push(bucket)
    for (const { channel } of this.#lanes) channel.limit(bucket)
  }

  countAs(purpose: Purpose): void {
    this.#purpose = purpose
    for (const { channel } of this.#lanes) channel.countAs?.(purpose)
  }

  sentBytes(): number {
    return this.#lanes.reduce((sum, { channel }) => sum + channel.sentBytes(), this.#closedSentBytes)
  }

  receivedBytes(): number {
    return this.#lanes.reduce((sum, { channel }) => sum + channel.receivedBytes(), this.#closedReceivedBytes)
  }

  arrivingBytes(): number {
    return this.#lanes.reduce(
      (sum, { channel }) => sum + channel.arrivingBytes(),
      this.#reassembly.arrivingBytes,
    )
  }

  stopPacing(): void {
    this.#mayBePaced = false
    this.#setUnpaced(!this.#closed)
  }

  /**
   * Turns pacing (bulk-pacer.ts) off or on. A channel with several lanes (parallel sockets) is not paced, because
   * pacing would hide their speedup.
   */
  #setUnpaced(isUnpaced: boolean): void {
    const { widen } = this.#options
    if (widen !== undefined && isUnpaced !== this.#isUnpaced) widen.flow.unpacedChannels += isUnpaced ? 1 : -1
    this.#isUnpaced = isUnpaced
  }

  #end(): void {
    if (this.#closed) return
    this.#closed = true
    this.#setUnpaced(false)
    // The handlers run in a microtask, so that a handler that is added in the same turn as `close` is called, too.
    queueMicrotask(() => this.#closeHandlers.splice(0).forEach((handler) => handler()))
    this.#readEarly()
  }

  #hangUp(): void {
    this.#end()
    for (const { channel } of this.#lanes) channel.close()
  }

  #remove(lane: Lane): void {
    this.#lanes.splice(this.#lanes.indexOf(lane), 1)
    this.#closedSentBytes += lane.channel.sentBytes()
    this.#closedReceivedBytes += lane.channel.receivedBytes()
    if (this.#lanes.length === 0) clearTimeout(this.#timer)
    if (this.#sender.recover(lane) && this.#lanes.length > 0) this.#fill()
    else this.#hangUp()
  }

  #readEarly(): void {
    this.#early.splice(0).every(({ lane, piece }) => this.#read(lane, piece))
  }

  #read(lane: Lane, piece: Piece | undefined): boolean {
    if (piece !== undefined && this.#accept(lane, piece)) return true
    this.#options.blame('a piece that breaks the protocol of lanes')
    this.#hangUp()
    return false
  }

  /** Handles a received piece. Returns false if the piece breaks the protocol. */
  #accept(lane: Lane, piece: Piece): boolean {
    if (piece.kind === 'ack') {
      const atMs = ackTimeMs(piece)
      if (atMs === undefined || !this.#sender.acknowledge(lane, piece.number, atMs, performance.now()))
        return false
      this.#fill()
      return true
    }
    if (this.#frameHandler === undefined && !this.#closed)
      return this.#early.push({ lane, piece }) <= BULK_AHEAD_PIECES && piece.bytes.length <= PIECE_BYTES
    lane.channel.send(packAck(piece.number, performance.now()))
    // At most BULK_AHEAD_PIECES pieces are in flight, and few are sent twice. A peer that sends more without reading
    // the acknowledgements is at fault.
    return ++lane.pendingAcks <= 2 * BULK_AHEAD_PIECES && this.#reassembly.add(piece)
  }

  /** Sends as many pieces of frames as the channel's parallel sockets (lanes) may have in flight. */
  #fill(): void {
    const lanes = this.#options.widen === undefined ? this.#lanes.length : this.#laneCount.lanes
    const terms = {
      lanes,
      wholeBytesMax: lanes === 1 ? this.#wholeBytesMax : 0,
      link: this.#options.widen?.link(),
      nowMs: performance.now(),
    }
    for (let next = this.#sender.next(terms); next !== undefined; next = this.#sender.next(terms))
      next.lane.isFull = !next.lane.channel.send(next.head, next.body)
    this.#fills++
    if (this.#sender.isWaiting) this.#fillsLeftWaiting++
    void this.#measure()
    if (!this.#full || this.#closed || this.#sender.waitingBytes > AHEAD_BYTES_MAX / 2) return
    this.#full = false
    this.#drainHandlers.forEach((handler) => handler())
  }

  /** Measures the channel's speed, and adapts its number of lanes (parallel sockets), as long as something is sent. */
  async #measure(): Promise<void> {
    const { widen } = this.#options
    if (this.#measuring || this.#closed || widen === undefined) return
    this.#measuring = true
    let minRttMs = (await widen.roundTrip())?.minRttMs ?? BULK_LANES_RTT_MS_MIN
    do {
      this.#fills = this.#fillsLeftWaiting = 0
      const fromMs = performance.now()
      const before = this.#sender.acknowledgedBytes
      await rest(MEASURE_TRIPS * minRttMs)
      const tookMs = performance.now() - fromMs
      const speed = (this.#sender.acknowledgedBytes - before) / tookMs
      const trip = await widen.roundTrip()
      this.#wholeBytesMax = trip === undefined ? Infinity : speed * WHOLE_MS
      const isCapped = speed > CAPPED_PART * slowest(widen.flow.pacing)
      if (trip === undefined || this.#fillsLeftWaiting < this.#fills / 2 || this.#closed) continue
      minRttMs = trip.minRttMs
      updateLaneCount(this.#laneCount, { speed, tookMs, isCapped, ...trip })
      const { lanes } = this.#laneCount
      this.#setUnpaced(lanes > 1 || !this.#mayBePaced)
      for (let each = this.#lanes.length; each < lanes; each++) widen.invite()
      // The next measurement of the channel's speed begins once its new lanes (parallel sockets) are open.
      for (let trips = 0; trips < OPEN_TRIPS_MAX && this.#lanes.length < lanes; trips++) await rest(minRttMs)
    } while (this.#fills > 0 && !this.#closed)
    this.#measuring = false
  }
}

const EMPTY = new Uint8Array(0)
const rest = (ms: number): Promise<void> => sleep(ms, undefined, { ref: false })
