/**
 * Extends the timeout of requests to a peer that is slow but alive. While a request is open, the peer is probed
 * periodically. The request's timeout then bounds the peer's silence, and SLOW_ANSWER_MS bounds the whole wait. So a
 * request to a dead peer still fails after its own timeout.
 */
import { ASK, ask } from '../../protocols/ask/messages.ts'
import type { Clock } from '../../protocols/clock.ts'
import type { PeerId } from '../../protocols/ids.ts'
import { SLOW_ANSWER_MS } from '../../protocols/limits.ts'
import type { Done } from '../../protocols/outcome.ts'
import type { Transport } from '../../protocols/transport.ts'

/** The interval between probes. It is longer than the round trip of usual links, so that most requests cause no probe. */
const PROBE_MS = 700
/** The probe is an unknown request, because every release refuses such a request at once. */
const PROBE = ask.encode({ method: 'alive', params: '{}', hops: 1 })
/**
 * After a delay at this peer or at the peer that it asks, a request tolerates a silence of `times` that delay, up to
 * `silentMsMax`. The delay is remembered for `keptMs`.
 */
const DELAY = { times: 3, silentMsMax: 8_000, keptMs: 60_000 }

type Signs = { heardMs: number; isProbing: boolean; delayMs: number; delayedMs: number; dueMs: number }
const NO_SIGNS: Signs = { heardMs: -Infinity, isProbing: false, delayMs: 0, delayedMs: 0, dueMs: -Infinity }

export class Patience {
  readonly #transport: Pick<Transport, 'path' | 'request'>
  readonly #clock: Clock
  /** The liveness record of each peer that was ever probed, or has sent a heartbeat. */
  readonly #signs = new Map<PeerId, Signs>()

  constructor({ clock, transport }: { clock: Clock; transport: Pick<Transport, 'path' | 'request'> }) {
    this.#transport = transport
    this.#clock = clock
  }

  request(to: PeerId, protocol: string, frame: Uint8Array, timeoutMs: number, done: Done<Uint8Array>): void {
    if (timeoutMs >= SLOW_ANSWER_MS) return this.#transport.request(to, protocol, frame, timeoutMs, done)
    const clock = this.#clock
    const startedMs = clock.nowMs()
    let lookedMs = startedMs
    /** Records how late the probe timer is. A late timer shows that this peer itself is slow. */
    const noteOwnDelay = (): void => this.#noteDelay(to, clock.nowMs() - lookedMs - PROBE_MS)
    const look = (): void => {
      noteOwnDelay()
      lookedMs = clock.nowMs()
      this.#probe(to)
      timer = clock.after(PROBE_MS, look)
    }
    let timer = clock.after(PROBE_MS, look)
    const moreMs = (): number => {
      noteOwnDelay()
      const { delayMs, heardMs } = this.#signsOf(to)
      const silentMs = Math.max(timeoutMs, Math.min(DELAY.times * delayMs, DELAY.silentMsMax))
      return Math.min(Math.max(heardMs, startedMs) + silentMs, startedMs + SLOW_ANSWER_MS) - clock.nowMs()
    }
    const end: Done<Uint8Array> = (outcome) => {
      timer.cancel()
      done(outcome)
    }
    this.#transport.request(to, protocol, frame, timeoutMs, end, moreMs)
  }

  /**
   * Records a leader's heartbeat, after which the next is due in `nextMs`. Late heartbeats reveal a slow leader before
   * a request runs into its first stall.
   */
  noteHeartbeat(peer: PeerId, nextMs: number): void {
    const signs = this.#signsOf(peer)
    const lateMs = this.#clock.nowMs() - signs.dueMs
    // A longer gap between heartbeats says nothing about the peer's speed: its link was down, or it was not the leader
    // in between.
    if (lateMs < DELAY.silentMsMax) this.#noteDelay(peer, lateMs)
    signs.dueMs = this.#clock.nowMs() + nextMs
  }

  #probe(peer: PeerId): void {
    const signs = this.#signsOf(peer)
    if (signs.isProbing || this.#transport.path(peer) === undefined) return
    signs.isProbing = true
    const sentMs = this.#clock.nowMs()
    this.#transport.request(peer, ASK, PROBE, DELAY.silentMsMax, (outcome) => {
      signs.isProbing = false
      if (!outcome.ok && outcome.failure.code !== 'UNSUPPORTED') return
      signs.heardMs = this.#clock.nowMs()
      this.#noteDelay(peer, signs.heardMs - sentMs)
    })
  }

  #noteDelay(peer: PeerId, delayMs: number): void {
    const signs = this.#signsOf(peer)
    // The longest delay seen in the exchanges with a peer is forgotten after `keptMs`, unless a delay of more than half
    // its length occurs meanwhile.
    if (delayMs > signs.delayMs / 2) signs.delayedMs = this.#clock.nowMs()
    signs.delayMs = Math.max(signs.delayMs, delayMs)
  }

  #signsOf(peer: PeerId): Signs {
    const signs = this.#signs.get(peer) ?? { ...NO_SIGNS }
    this.#signs.set(peer, signs)
    if (this.#clock.nowMs() - signs.delayedMs > DELAY.keptMs) signs.delayMs = 0
    return signs
  }
}
