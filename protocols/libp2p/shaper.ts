/**
 * When bytes of bulk may be sent and read: by the operator's caps, the limits of single channels
 * (docs/internals/decisions/0015-rates.md), and the pacing of bulk-pacer.ts. Channels that have to wait take turns, with one
 * timer for all.
 *
 * Raft messages, telemetry and requests do not pass here: they are sent at once.
 */
import type { PeerId } from '../ids.ts'
import { type Bucket, quantum, readyMs, slowest, take } from '../rate/bucket.ts'
import { type ActiveCap, type Cap, downBuckets, replaceCaps, upBuckets } from '../rate/caps.ts'
import { noteBulk } from '../engine-flags.ts'

/** All bulk between this peer and another. */
export type Flow = {
  /** What bulk-pacer.ts allows to be sent. */
  pacing: readonly Bucket[]
  openChannels: number
  /** This many open channels have several lanes, or test the link's speed. They limit their queue themselves. */
  unpacedChannels: number
  sentMs: number
  sentBytes: number
  readMs: number
  readBytes: number
}

/** After such a pause a flow has ended. */
export const FLOW_PAUSE_MS = 1_000
/**
 * By how much a channel that waited may make up for a late timer, as busy hosts have them. More at once would fill a
 * queue.
 */
const LATE_MS_MAX = 40
/** A request for chunks fits into one packet, and does not count as bulk. */
const PACKET_BYTES = 1_400

export class Shaper {
  readonly #flows = new Map<PeerId, Flow>()
  #onFlow: (peer: PeerId, flow: Flow) => void = () => {}
  #caps: readonly ActiveCap[] = []
  /** In the order of their turns. */
  readonly #waiting = new Map<() => void, readonly Bucket[]>()
  #timer: NodeJS.Timeout | undefined
  #closed = false
  /** Grows when the buckets of any peer change. */
  version = 0

  /** Called when bulk begins to flow to or from a peer, also after a pause of FLOW_PAUSE_MS. */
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

  /** Peers with which channels are open. */
  partners(): PeerId[] {
    return Array.from(this.#flows.keys()).filter((peer) => this.flow(peer).openChannels > 0)
  }

  forgetFlow(peer: PeerId): void {
    this.#flows.delete(peer)
  }

  /** Bytes are about to be sent, or were read. */
  recordFlow(peer: PeerId, flow: Flow, direction: 'sentMs' | 'readMs'): void {
    const nowMs = performance.now()
    const isNew = nowMs > flow[direction] + FLOW_PAUSE_MS
    flow[direction] = nowMs
    if (isNew) this.#onFlow(peer, flow)
  }

  /** Limits all that is sent to this peer. */
  pace(peer: PeerId, buckets: readonly Bucket[]): void {
    const flow = this.flow(peer)
    if (flow.pacing === buckets) return
    flow.pacing = buckets
    this.version++
  }

  /** Replaces the caps; one of the same name as before keeps its debt. */
  shape(caps: readonly Cap[]): void {
    this.#caps = replaceCaps(this.#caps, caps, performance.now())
    this.version++
    // Channels may have waited for a cap that is gone.
    for (const run of this.#waiting.keys()) this.#waiting.set(run, [])
    this.#arm()
  }

  /** For one more channel to this peer. */
  channelPace(peer: PeerId): Pace {
    return new Pace(this, peer)
  }

  bucketsOf(peer: PeerId): { readonly up: readonly Bucket[]; readonly down: readonly Bucket[] } {
    return { up: upBuckets(this.#caps, peer), down: downBuckets(this.#caps, peer) }
  }

  /** Calls `run` once all of these allow more; never before this returns. */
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
    // A copy: a channel that has to wait again does so behind the others.
    const turn = Array.from(this.#waiting)
    for (const [run, buckets] of turn) {
      // Checked for each, as the one before may have used up a shared bucket.
      if (readyMs(buckets) > performance.now() || !this.#waiting.delete(run)) continue
      run()
    }
    this.#arm()
  }
}

/** What a channel on a socket needs of its pace. */
export type SocketPace = Pick<Pace, 'take' | 'whenWritable' | 'read' | 'limitReading' | 'close'>

/** For channels that do not carry bulk. */
export const NO_PACE: SocketPace = {
  take: (bytes) => bytes,
  whenWritable: (run) => run(),
  read: () => true,
  limitReading() {},
  close() {},
}

/** What one channel asks before it writes, and reports when it has read. */
export class Pace {
  readonly #shaper: Shaper
  readonly #peer: PeerId
  readonly #flow: Flow
  readonly #ownWriting: Bucket[] = []
  readonly #ownReading: Bucket[] = []
  /** The shaper's `version` from which `#up` and `#down` were made. */
  #version = -1
  #up: readonly Bucket[] = []
  #down: readonly Bucket[] = []
  readonly #waits = new Set<() => void>()
  /** The next write had to wait. */
  #hasWaited = false
  #closed = false

  constructor(shaper: Shaper, peer: PeerId) {
    this.#shaper = shaper
    this.#peer = peer
    this.#flow = shaper.flow(peer)
    this.#flow.openChannels++
  }

  /** Limits what is written by this bucket as well. */
  limitWriting(each: Bucket): void {
    this.#ownWriting.push(each)
    this.#version = -1
  }

  /** Limits what is read by this bucket as well. */
  limitReading(each: Bucket): void {
    this.#ownReading.push(each)
    this.#version = -1
  }

  /** How many of these bytes may be written now; 0: none, see `whenWritable`. */
  take(bytes: number): number {
    if (bytes > PACKET_BYTES) this.#shaper.recordFlow(this.#peer, this.#flow, 'sentMs')
    this.#refresh()
    const nowMs = performance.now()
    const ready = readyMs(this.#up)
    if (ready > nowMs) return 0
    const allowed = Math.min(bytes, quantum(this.#up))
    // After a wait it counts from when it was allowed: a late timer must not make the channel slower.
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

  /** What may be read in the long run; Infinity without a limit. */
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

  /** Counts what was read. False: read no more until `run` is called. */
  read(bytes: number, run: () => void): boolean {
    this.countRead(bytes)
    return this.admit(bytes, run)
  }

  /** Takes what was received, or what the sender is allowed to send. False: no more until `run` is called. */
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
    // The pacer stops with the last channel. The next one has to start it again, however soon it follows.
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
