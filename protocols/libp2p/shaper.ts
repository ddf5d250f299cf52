/**
 * Decides when bulk data may be sent and read, from the operator's bandwidth limits, the limits of single channels
 * (docs/internals/decisions/0015-rates.md), and the pacing of bulk-pacer.ts. Channels that have to wait take turns,
 * with one timer for all. Raft messages, telemetry and requests do not pass here: they are sent at once.
 */
import type { PeerId } from '../ids.ts'
import { type Bucket, quantum, readyMs, slowest, take } from '../rate/bucket.ts'
import { type ActiveCap, type Cap, downBuckets, replaceCaps, upBuckets } from '../rate/caps.ts'
import { noteBulk } from '../engine-flags.ts'

/** All bulk traffic between this peer and one other peer. */
export type Flow = {
  /** The token buckets with which bulk-pacer.ts limits sending. */
  pacing: readonly Bucket[]
  openChannels: number
  /**
   * The number of open channels that have several lanes (parallel sockets) or test the link's speed. Such channels
   * limit their queue themselves.
   */
  unpacedChannels: number
  sentMs: number
  sentBytes: number
  readMs: number
  readBytes: number
}

/** A flow of bulk data with a peer counts as ended after being idle for this long. */
export const FLOW_PAUSE_MS = 1_000
/**
 * The most timer delay that a waiting channel may make up for, since timers are late on busy hosts. A larger burst
 * would fill a queue.
 */
const LATE_MS_MAX = 40
/** Writes and reads up to this size do not start a bulk flow. A request for chunks fits into one such packet. */
const PACKET_BYTES = 1_400

export class Shaper {
  readonly #flows = new Map<PeerId, Flow>()
  #onFlow: (peer: PeerId, flow: Flow) => void = () => {}
  #caps: readonly ActiveCap[] = []
  /** The callbacks of the waiting channels with their buckets, in the order of their turns. */
  readonly #waiting = new Map<() => void, readonly Bucket[]>()
  #timer: NodeJS.Timeout | undefined
  #closed = false
  /** A counter that rises when the token buckets that limit any peer's bulk data change. */
  version = 0

  /**
   * Sets the handler that is called when bulk data begins to flow to or from a peer, also after a pause of
   * FLOW_PAUSE_MS.
   */
  onFlow(handler: (peer: PeerId, flow: Flow) => void): void {
    this.#onFlow = handler
  }

  flow(peer: PeerId): Flow {
    let flow = this.#flows.get(peer)
    if (flow === undefined) {
      flow = {
        pacing: [],
        openChannels: 0,
        unpacedChannels: 0,
        sentMs: -Infinity,
        sentBytes: 0,
        readMs: -Infinity,
        readBytes: 0,
      }
      this.#flows.set(peer, flow)
    }
    return flow
  }

  /** Returns the peers with which channels are open. */
  partners(): PeerId[] {
    return Array.from(this.#flows.keys()).filter((peer) => this.flow(peer).openChannels > 0)
  }

  forgetFlow(peer: PeerId): void {
    this.#flows.delete(peer)
  }

  /** Records that bytes are about to be sent or were read, and reports the flow if it is new. */
  recordFlow(peer: PeerId, flow: Flow, direction: 'sentMs' | 'readMs'): void {
    const nowMs = performance.now()
    const isNew = nowMs > flow[direction] + FLOW_PAUSE_MS
    flow[direction] = nowMs
    if (isNew) this.#onFlow(peer, flow)
  }

  /** Sets the pacing buckets for all bulk data that is sent to a peer. */
  pace(peer: PeerId, buckets: readonly Bucket[]): void {
    const flow = this.flow(peer)
    if (flow.pacing === buckets) return
    flow.pacing = buckets
    this.version++
  }

  /** Replaces the bandwidth caps. A cap with an unchanged name keeps the debt of its token bucket. */
  shape(caps: readonly Cap[]): void {
    this.#caps = replaceCaps(this.#caps, caps, performance.now())
    this.version++
    // All waiting channels are woken, because they may be waiting for a bandwidth cap that is gone.
    for (const run of this.#waiting.keys()) this.#waiting.set(run, [])
    this.#arm()
  }

  /** Returns the rate limiter for a new channel to a peer. */
  channelPace(peer: PeerId): Pace {
    return new Pace(this, peer)
  }

  bucketsOf(peer: PeerId): { readonly up: readonly Bucket[]; readonly down: readonly Bucket[] } {
    return { up: upBuckets(this.#caps, peer), down: downBuckets(this.#caps, peer) }
  }

  /** Calls `run` once all the buckets allow more data, and never synchronously. */
  wait(buckets: readonly Bucket[], run: () => void): void {
    if (this.#closed) return
    this.#waiting.set(run, buckets)
    this.#arm()
  }

  forget(run: () => void): void {
    this.#waiting.delete(run)
  }

  close(): void {
    this.#closed = true
    clearTimeout(this.#timer)
    this.#waiting.clear()
  }

  #arm(): void {
    clearTimeout(this.#timer)
    if (this.#waiting.size === 0) return
    let ready = Infinity
    for (const buckets of this.#waiting.values()) ready = Math.min(ready, readyMs(buckets))
    this.#timer = setTimeout(
      () => this.#runReady(),
      Math.max(0, Math.ceil(ready - performance.now())),
    ).unref()
  }

  #runReady(): void {
    // The queue is copied, so that a channel that has to wait again goes behind the other channels.
    const turn = Array.from(this.#waiting)
    for (const [run, buckets] of turn) {
      // Each channel's buckets are checked in its turn, because the previous channel may have used up a shared bucket.
      if (readyMs(buckets) > performance.now() || !this.#waiting.delete(run)) continue
      run()
    }
    this.#arm()
  }
}

/** The methods of `Pace` that a channel on a socket needs. */
export type SocketPace = Pick<Pace, 'take' | 'whenWritable' | 'read' | 'limitReading' | 'close'>

/** A rate limiter without limits, for channels that do not carry bulk data. */
export const NO_PACE: SocketPace = {
  take: (bytes) => bytes,
  whenWritable: (run) => run(),
  read: () => true,
  limitReading() {},
  close() {},
}

/** The rate limiter of one channel. The channel asks it before writing, and reports to it after reading. */
export class Pace {
  readonly #shaper: Shaper
  readonly #peer: PeerId
  readonly #flow: Flow
  readonly #ownWriting: Bucket[] = []
  readonly #ownReading: Bucket[] = []
  /** The traffic shaper's `version` from which the lists of token buckets in `#up` and `#down` were made. */
  #version = -1
  #up: readonly Bucket[] = []
  #down: readonly Bucket[] = []
  readonly #waits = new Set<() => void>()
  /** Whether the channel's next write has had to wait for the token buckets that limit its rate. */
  #hasWaited = false
  #closed = false

  constructor(shaper: Shaper, peer: PeerId) {
    this.#shaper = shaper
    this.#peer = peer
    this.#flow = shaper.flow(peer)
    this.#flow.openChannels++
  }

  /** Adds a token bucket that limits this channel's writes. */
  limitWriting(each: Bucket): void {
    this.#ownWriting.push(each)
    this.#version = -1
  }

  /** Adds a token bucket that limits this channel's reads. */
  limitReading(each: Bucket): void {
    this.#ownReading.push(each)
    this.#version = -1
  }

  /** Takes tokens for a write, and returns how many of the bytes may be written. After 0, wait with `whenWritable`. */
  take(bytes: number): number {
    if (bytes > PACKET_BYTES) this.#shaper.recordFlow(this.#peer, this.#flow, 'sentMs')
    this.#refresh()
    const nowMs = performance.now()
    const ready = readyMs(this.#up)
    if (ready > nowMs) return 0
    const allowed = Math.min(bytes, quantum(this.#up))
    // After a wait the write counts from the time at which it became allowed, so that a late timer does not slow the
    // channel.
    take(this.#up, allowed, this.#hasWaited ? Math.max(ready, nowMs - LATE_MS_MAX) : nowMs)
    this.#hasWaited = false
    this.#flow.sentBytes += allowed
    noteBulk(allowed)
    return allowed
  }

  whenWritable(run: () => void): void {
    this.#hasWaited = true
    this.#waits.add(run)
    this.#shaper.wait(this.#up, run)
  }

  /** The sustained rate at which the channel may read, or Infinity without a limit. */
  get readingBytesPerMs(): number {
    this.#refresh()
    return slowest(this.#down)
  }

  /** Counts what was read from a stream, whose sender receive-window.ts has limited already. */
  countRead(bytes: number): void {
    this.#flow.readBytes += bytes
    noteBulk(bytes)
    if (bytes > PACKET_BYTES) this.#shaper.recordFlow(this.#peer, this.#flow, 'readMs')
  }

  /** Counts bytes that were read. Returns false if the caller must stop reading until `run` is called. */
  read(bytes: number, run: () => void): boolean {
    this.countRead(bytes)
    return this.admit(bytes, run)
  }

  /**
   * Takes tokens for bytes that were received, or granted to the sender. Returns false if the caller must stop until
   * `run` is called.
   */
  admit(bytes: number, run: () => void): boolean {
    this.#refresh()
    if (this.#down.length === 0) return true
    const nowMs = performance.now()
    take(this.#down, bytes, nowMs)
    if (readyMs(this.#down) <= nowMs) return true
    this.#waits.add(run)
    this.#shaper.wait(this.#down, run)
    return false
  }

  close(): void {
    // The pacer stops with the last channel. The times are reset so that the next channel starts it again, however soon
    // it follows.
    if (!this.#closed && --this.#flow.openChannels === 0) this.#flow.sentMs = this.#flow.readMs = -Infinity
    this.#closed = true
    for (const run of this.#waits) this.#shaper.forget(run)
  }

  #refresh(): void {
    if (this.#version === this.#shaper.version) return
    this.#version = this.#shaper.version
    const { up, down } = this.#shaper.bucketsOf(this.#peer)
    this.#up = [...this.#flow.pacing, ...up, ...this.#ownWriting]
    this.#down = [...down, ...this.#ownReading]
  }
}
