/**
 * Measures round trips to connected peers with a small request on a stream that stays open: libp2p's own ping opens a
 * stream each time, which costs both ends some ms of CPU. After two pings in a row without an answer, all connections
 * with the peer are dropped: TCP itself takes a quarter of an hour to notice a dead link. keep-alive.ts says when a ping is due.
 */
import type { PeerId } from '../ids.ts'
import type { Done, Outcome } from '../outcome.ts'
import type { Connections } from './connections.ts'
import {
  type Activity,
  dueOf,
  heard,
  isExpiring,
  type Need,
  newActivity,
  PING_EVERY_MS,
  sent,
} from '../keep-alive.ts'

/** The timeout of a ping. A slow link that is full of bulk data may delay a ping for seconds. */
const ANSWER_MS = 5_000
const LOST_PINGS_MAX = 2
/** The failures that count as a lost ping. Any other failure is an answer of the peer, or happened at this end. */
const LOST = new Set<string>(['TIMEOUT', 'PEER_UNREACHABLE'])
/** The weight of a new sample in the smoothed round-trip time, as in TCP. */
const GAIN = 1 / 8
/** The larger weight in the smoothed round-trip time of a sample that follows a minute without samples. */
const RARE = { afterMs: 60_000, gain: 1 / 2 }

/** Sends a request to a connected peer that it answers at once. */
export type SendPing = (peer: PeerId, timeoutMs: number, done: Done<unknown>) => void

/** The round-trip time of one ping, and the shortest since the peer connected. */
export type RoundTrip = { readonly rttMs: number; readonly minRttMs: number }

type Keeping = {
  needOf(peer: PeerId): Need
  /** Closes the connections with a peer that neither end needs. */
  closeUnused(peer: PeerId): void
}

type Measured = Activity & {
  rttMs: number | undefined
  minRttMs: number | undefined
  lost: number
  isDoubted: boolean
  timer: NodeJS.Timeout
}

export class RoundTrips {
  readonly #connections: Connections
  readonly #sendPing: SendPing
  readonly #measured = new Map<PeerId, Measured>()
  readonly #keeping: Keeping
  /** The last round trips to peers whose connections were closed as unused. */
  readonly #earlierMs = new Map<PeerId, number | undefined>()

  constructor(connections: Connections, sendPing: SendPing, keeping: Keeping) {
    this.#keeping = keeping
    this.#connections = connections
    this.#sendPing = sendPing
  }

  rttMs(peer: PeerId): number | undefined {
    return this.#measured.get(peer)?.rttMs ?? this.#earlierMs.get(peer)
  }

  heard(peer: PeerId, protocol: string): void {
    const measured = this.#measured.get(peer)
    if (measured !== undefined) heard(measured, protocol, performance.now())
  }

  /** Called before something is sent that expects an answer. */
  sending(peer: PeerId, what: 'frame' | 'request'): void {
    const measured = this.#measured.get(peer)
    if (this.isExpiring(peer)) this.#keeping.closeUnused(peer)
    else if (measured !== undefined) sent(measured, what, performance.now())
  }

  isExpiring(peer: PeerId): boolean {
    const measured = this.#measured.get(peer)
    return measured !== undefined && isExpiring(measured, () => this.#keeping.needOf(peer), performance.now())
  }

  /**
   * Forces a ping to a peer that has dialled again, because the older connection may be dead. Traffic on the new
   * connection proves nothing about that.
   */
  check(peer: PeerId): void {
    const measured = this.#measured.get(peer)
    if (measured !== undefined) measured.isDoubted = true
  }

  /** Returns the shortest round trip since the peer connected. */
  minRttMs(peer: PeerId): number | undefined {
    return this.#measured.get(peer)?.minRttMs
  }

  /** Measures a round trip at once. Resolves to undefined if there is no answer. */
  async ping(peer: PeerId): Promise<RoundTrip | undefined> {
    const measured = this.#measured.get(peer)
    if (measured === undefined || this.#connections.control(peer) === undefined) return undefined
    const { rttMs } = await this.#once(peer)
    if (rttMs === undefined) return undefined
    const minRttMs = Math.min(measured.minRttMs ?? rttMs, rttMs)
    measured.minRttMs = minRttMs
    return { rttMs, minRttMs }
  }

  start(peer: PeerId): void {
    if (this.#measured.has(peer)) return
    const measured: Measured = {
      rttMs: undefined,
      minRttMs: undefined,
      ...newActivity(performance.now()),
      lost: 0,
      isDoubted: false,
      timer: setInterval(() => this.#look(peer, measured), PING_EVERY_MS),
    }
    measured.timer.unref()
    this.#measured.set(peer, measured)
    void this.#ping(peer, measured)
  }

  stop(peer: PeerId): void {
    if (this.isExpiring(peer)) this.#earlierMs.set(peer, this.rttMs(peer))
    else this.#earlierMs.delete(peer)
    clearInterval(this.#measured.get(peer)?.timer)
    this.#measured.delete(peer)
  }

  close(): void {
    for (const peer of this.#measured.keys()) this.stop(peer)
  }

  #look(peer: PeerId, measured: Measured): void {
    const due = measured.isDoubted ? 'ping' : dueOf(measured, this.#keeping.needOf(peer), performance.now())
    if (due === undefined) return
    // A ping is a request, and on an idle connection that is about to be closed it would dial a peer that nothing
    // needs.
    if (due === 'close' || this.isExpiring(peer)) this.#keeping.closeUnused(peer)
    else void this.#ping(peer, measured)
  }

  async #ping(peer: PeerId, measured: Measured): Promise<void> {
    const connection = this.#connections.control(peer)
    if (connection === undefined) return
    const gain = performance.now() - measured.pingedMs > RARE.afterMs ? RARE.gain : GAIN
    measured.pingedMs = performance.now()
    const first = await this.#once(peer)
    // The first ping also opens the stream, so it is measured again.
    const isOpening = measured.rttMs === undefined && first.rttMs !== undefined
    const { rttMs: ms, isLost } = isOpening ? await this.#once(peer) : first
    measured.isDoubted = isLost
    if (ms !== undefined) {
      measured.lost = 0
      measured.minRttMs = Math.min(measured.minRttMs ?? ms, ms)
      measured.rttMs = measured.rttMs === undefined ? ms : measured.rttMs + gain * (ms - measured.rttMs)
    }
    // A ping that ended with its connection says nothing about the connection that replaced it.
    if (!isLost || connection.status !== 'open') return
    measured.lost++
    if (measured.lost >= LOST_PINGS_MAX && this.#measured.get(peer) === measured)
      this.#connections.drop(peer, 'no answer to pings')
  }

  async #once(peer: PeerId): Promise<{ rttMs?: number; isLost: boolean }> {
    const startMs = performance.now()
    const outcome = await new Promise<Outcome<unknown>>((resolve) => this.#sendPing(peer, ANSWER_MS, resolve))
    if (outcome.ok) return { rttMs: performance.now() - startMs, isLost: false }
    return { isLost: LOST.has(outcome.failure.code) }
  }
}
