/**
 * The sending half of a channel with lanes (parallel sockets): which piece (pieces.ts) is sent over which lane, and
 * when.
 *
 *   frame ──split──▶ in flight on a lane ──ack──▶ done
 *                        └── overtaken, or the lane closed ──▶ sent again over another lane
 *
 * With several lanes, little is in flight on each: what a socket has taken cannot be taken back, and a lane that lost a
 * packet delays all later pieces. A single lane has as much in flight as its socket takes, or as the congestion window
 * allows. If that lane is fast, its frames are not split, as each piece costs CPU.
 */
import { giveBack } from '../buffers.ts'
import { BULK_AHEAD_PIECES } from '../limits.ts'
import {
  acknowledge,
  type Link,
  newCongestionWindow,
  startSending,
  windowBytes,
} from './congestion-window.ts'
import { after, ahead, isBefore, packPiece, PIECE_BYTES } from './pieces.ts'

/** A frame longer than this fraction of the window is split, as it is acknowledged only when all of it has arrived. */
const WHOLE_PART = 1 / 2
/**
 * The most pieces of frames in flight on each lane, when a channel has several lanes (parallel sockets). This is twice
 * TCP's window at 1 % loss, whatever the round trip.
 */
export const LANE_PIECES = 2

type Flight = {
  readonly number: number
  readonly bytes: number
  /** The piece of a frame as it was sent. It is undefined for a frame that was sent whole, which cannot be sent again. */
  readonly packed: Uint8Array | undefined
  isAcknowledged: boolean
  isRepeated: boolean
}

export type Lane = {
  /** Whether the lane's socket accepts no more data at the moment. */
  isFull: boolean
  /**
   * The pieces of frames that are not yet acknowledged on this lane (one of the channel's sockets), in the order in
   * which they were sent.
   */
  readonly flights: Flight[]
}

type LaneOptions = {
  /** The number of lanes (parallel sockets of the channel) to use, counted from the first lane. */
  readonly lanes: number
  /** The longest frame that is sent without splitting it. */
  readonly wholeBytesMax: number
  /**
   * The link whose congestion window limits a channel that has a single lane (socket). Without it the lane has as much
   * in flight as its socket accepts.
   */
  readonly link?: Link | undefined
  readonly nowMs: number
}

export class LaneSender<L extends Lane> {
  readonly #lanes: readonly L[]
  /** The frames that wait to be sent. The first entry may be the remainder of a partly sent frame. */
  readonly #waiting: { head: Uint8Array; body: Uint8Array; readonly isEnd: boolean }[] = []
  /**
   * The pieces of frames that were in flight on a lane (one of the parallel sockets) that closed, and have to be sent
   * again.
   */
  readonly #lost: Flight[] = []
  readonly #window = newCongestionWindow()
  /**
   * The sequence number of the next piece (a part of a frame) to send. `#newest` is the highest number that was
   * acknowledged.
   */
  #number: number
  #newest: number
  waitingBytes = 0
  acknowledgedBytes = 0

  constructor(lanes: readonly L[], first = 0) {
    this.#lanes = lanes
    this.#number = first
    this.#newest = after(first, -1)
  }

  get isWaiting(): boolean {
    return this.#waiting.length > 0
  }

  /** Queues a frame. `body` may be a pooled buffer (buffers.ts), which is given back after use. */
  add(head: Uint8Array, body: Uint8Array): void {
    this.#waiting.push({ head: new Uint8Array(head), body, isEnd: false })
    this.waitingBytes += head.length + body.length
  }

  /** Tells the other end, behind all frames, that no more follow. */
  end(): void {
    this.#waiting.push({ head: EMPTY, body: EMPTY, isEnd: true })
  }

  /** Returns the next frame to send and its lane, or undefined while nothing may be sent. */
  next({
    lanes,
    wholeBytesMax,
    link,
    nowMs,
  }: LaneOptions): { lane: L; head: Uint8Array; body: Uint8Array } | undefined {
    const used = this.#lanes.slice(0, lanes)
    const lane = freest(used)
    if (lane === undefined) return undefined
    const flightBytesMax =
      used.length === 1 && link !== undefined ? windowBytes(this.#window, link) : Infinity
    if (lane.flights.reduce((sum, { bytes }) => sum + bytes, 0) >= flightBytesMax) return undefined
    const oldest = this.#oldest()
    const again =
      this.#lost.shift() ??
      (this.#isOvertaken(oldest, used.length) && !lane.flights.includes(oldest) ? oldest : undefined)
    if (again?.packed !== undefined) {
      again.isRepeated = true
      lane.flights.push(again)
      return { lane, head: again.packed, body: EMPTY }
    }
    const [first] = this.#waiting
    if (first === undefined || ahead(this.#number, oldest?.number ?? this.#number) >= BULK_AHEAD_PIECES)
      return undefined
    if (lane.flights.length === 0) startSending(this.#window, nowMs)
    const { head, body, isEnd } = first
    const bytes = head.length + body.length
    // A frame is sent whole, and not split into pieces, only while the channel's other sockets (lanes) have nothing in
    // flight, because the receiver buffers nothing larger than a piece out of order.
    const isWhole =
      bytes > PIECE_BYTES &&
      bytes <= Math.min(wholeBytesMax, flightBytesMax * WHOLE_PART) &&
      this.#lanes.every((each) => each === lane || each.flights.length === 0)
    if (isWhole) {
      this.#waiting.shift()
      return { lane, head: this.#launch(lane, packPiece('last', this.#number, head), bytes, false), body }
    }
    const part = Buffer.concat([head, body.subarray(0, PIECE_BYTES)]).subarray(0, PIECE_BYTES)
    const isLast = part.length === bytes
    if (isLast) {
      this.#waiting.shift()
      giveBack(body)
    } else {
      first.head = head.subarray(part.length)
      first.body = body.subarray(Math.max(0, part.length - head.length))
    }
    const kind = isEnd ? 'end' : isLast ? 'last' : 'more'
    return {
      lane,
      head: this.#launch(lane, packPiece(kind, this.#number, part), part.length, true),
      body: EMPTY,
    }
  }

  /**
   * Handles an acknowledgement, and returns false unless it is for the oldest piece of a frame in flight on the lane
   * (one of the channel's parallel sockets). `atMs` is the acknowledgement's send time by the other end's clock.
   */
  acknowledge(lane: L, number: number, atMs: number, nowMs: number): boolean {
    const flight = lane.flights.shift()
    if (flight?.number !== number) return false
    if (!flight.isAcknowledged) {
      this.acknowledgedBytes += flight.bytes
      acknowledge(this.#window, flight.bytes, atMs, nowMs)
    }
    flight.isAcknowledged = true
    if (isBefore(this.#newest, number)) this.#newest = number
    return true
  }

  /**
   * Queues again the pieces of frames that were in flight on a lane (one of the channel's sockets) that closed and was
   * removed. Returns false if a whole frame was among them, because that cannot be sent again.
   */
  recover(lane: L): boolean {
    const lost = lane.flights.filter(({ isAcknowledged }) => !isAcknowledged)
    this.#lost.push(...lost)
    return lost.every(({ packed }) => packed !== undefined)
  }

  #launch(lane: Lane, packed: Uint8Array, bytes: number, isKept: boolean): Uint8Array {
    lane.flights.push({
      number: this.#number,
      bytes,
      packed: isKept ? packed : undefined,
      isAcknowledged: false,
      isRepeated: false,
    })
    this.#number = after(this.#number)
    this.waitingBytes -= bytes
    return packed
  }

  /**
   * Returns the oldest unacknowledged piece of a frame on any of the channel's sockets. The receiver may be waiting for
   * it.
   */
  #oldest(): Flight | undefined {
    let oldest: Flight | undefined
    for (const { flights } of this.#lanes)
      for (const flight of flights)
        if (!flight.isAcknowledged && (oldest === undefined || isBefore(flight.number, oldest.number)))
          oldest = flight
    return oldest
  }

  /**
   * Whether a piece of a frame is late: the acknowledgements have passed it by more pieces than all lanes (parallel
   * sockets) can have in flight.
   */
  #isOvertaken(flight: Flight | undefined, lanes: number): flight is Flight {
    if (flight === undefined || flight.isRepeated || isBefore(this.#newest, flight.number)) return false
    return ahead(this.#newest, flight.number) > LANE_PIECES * lanes
  }
}

const EMPTY = new Uint8Array(0)

/**
 * Returns the lane (one of the channel's parallel sockets) with the fewest pieces of frames in flight, if that lane may
 * take another piece.
 */
function freest<L extends Lane>(lanes: readonly L[]): L | undefined {
  let best: L | undefined
  let least = lanes.length === 1 ? Infinity : LANE_PIECES
  for (const lane of lanes) {
    if (lane.isFull || lane.flights.length >= least) continue
    best = lane
    least = lane.flights.length
  }
  return best
}
