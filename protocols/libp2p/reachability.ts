/**
 * Asks peers whether they can dial this one, dials those that ask, and chooses relays from the answers
 * (protocols/reach/reachability.ts). A neighbour is asked when it connects, and then twice a day. Only admitted peers
 * can ask to be dialled.
 */
import { hash } from 'node:crypto'
import { everyOnBeat } from '../beat.ts'
import type { Timer } from '../clock.ts'
import { failureOf } from '../errors.ts'
import type { PeerId } from '../ids.ts'
import { REACH_ASKED_MAX, REACH_DIALS_MAX } from '../limits.ts'
import { failed, ok, type Done } from '../outcome.ts'
import { ADDRESSES_MAX, PROTOCOL, reachAnswer, reachAsk, type ReachAnswer } from '../reach/messages.ts'
import { chooseRelays, isReachable } from '../reach/reachability.ts'
import { backoffMs } from '../tasks.ts'
import type { Transport } from '../transport.ts'
import type { Connections } from './connections.ts'
import { isRelayed, type Relays } from './relay.ts'
import type { Gate } from './gate.ts'

/** How often this peer updates its relays, and the peers that it asks whether they can dial it. */
const UPDATE_MS = 500
/** How often this peer looks whether its own addresses have changed. libp2p lists the network devices for that, which is slow. */
const ADDRESSES_MS = 5_000
/**
 * The delay before a newly connected peer is asked to dial this peer back, because peers first exchange their
 * addresses.
 */
const FIRST_ASK_MS = 300
/**
 * The interval at which a peer is asked again whether it can dial this peer. NATs and firewalls rarely change without
 * ending the connection, and an answer may take a handshake.
 */
const ASK_AGAIN_MS = 12 * 3_600_000
/** The first delay before a peer that gave no useful answer is asked again. The delay doubles each time. */
const RETRY_MS = 2_000
/** The longest retry delay while this peer has no relay. */
const RETRY_MS_MAX = 5 * 60_000
/** How long the result of a failed dial is reused for the same addresses. */
const FAILED_DIAL_MS = 60_000
/** The timeout for dialling back all of a peer's addresses. A NAT mostly does not answer at all. */
const DIAL_BACK_MS = 3_000
const ANSWER_MS = DIAL_BACK_MS + 3_000

type Asked = { notBeforeMs: number; isAsking: boolean; failures: number }

export class Reachability {
  readonly #transport: Transport
  readonly #connections: Connections
  readonly #relays: Relays
  readonly #gate: Gate
  readonly #ownAddresses: () => string[]
  readonly #asked = new Map<PeerId, Asked>()
  readonly #answers = new Map<PeerId, ReachAnswer>()
  readonly #failedDials = new Map<PeerId, { addresses: string; untilMs: number }>()
  readonly #timer: Timer
  #dialling = 0
  #hadRelay = false
  /** The addresses that the other peers were asked to dial. */
  #askedAddresses = ''
  #addressesReadMs = -Infinity

  constructor(options: {
    transport: Transport
    connections: Connections
    relays: Relays
    gate: Gate
    ownAddresses: () => string[]
  }) {
    this.#transport = options.transport
    this.#connections = options.connections
    this.#relays = options.relays
    this.#gate = options.gate
    this.#ownAddresses = options.ownAddresses
    options.transport.serve(PROTOCOL, { request: (from, frame, reply) => this.#answer(from, frame, reply) })
    this.#timer = everyOnBeat(UPDATE_MS, () => this.#update())
  }

  close(): void {
    this.#timer.cancel()
  }

  #update(): void {
    const nowMs = performance.now()
    for (const [peer, { untilMs }] of this.#failedDials) if (untilMs < nowMs) this.#failedDials.delete(peer)
    const { metered, standing } = this.#gate.neighbours
    const held = new Set(this.#relays.held())
    const direct = this.#transport
      .connected()
      .filter((peer) => standing === undefined || standing.has(peer) || held.has(peer))
      .filter((peer) => this.#connections.control(peer)?.direct === true)
    const order = (peer: PeerId): string =>
      `${Number(!held.has(peer))} ${Number(metered.has(peer))} ${this.#rank(peer)}`
    const areFew = direct.length <= REACH_ASKED_MAX
    const some = areFew
      ? direct
      : direct.toSorted((a, b) => (order(a) < order(b) ? -1 : 1)).slice(0, REACH_ASKED_MAX)
    for (const peer of this.#asked.keys())
      if (!some.includes(peer)) {
        this.#asked.delete(peer)
        this.#answers.delete(peer)
      }
    if (nowMs - this.#addressesReadMs >= ADDRESSES_MS) this.#readAddresses(nowMs)
    // After losing its last relay this peer asks everyone again, because a peer that could not relay up to half a day
    // ago may be able to.
    if (this.#hadRelay && held.size === 0)
      for (const asked of this.#asked.values()) Object.assign(asked, { notBeforeMs: 0, failures: 0 })
    this.#hadRelay = held.size > 0
    for (const peer of some) this.#ask(peer)
    const dialledByUs = new Set(some.filter((peer) => this.#connections.dialled(peer)))
    this.#relays.want(chooseRelays(this.#answers, dialledByUs, held, (peer) => this.#rank(peer), metered))
  }

  /**
   * Returns a sort key for a peer. Each peer computes a different order, which spreads requests and relays over the
   * mesh.
   */
  #rank(peer: PeerId): string {
    return hash('sha256', `${this.#transport.self} ${peer}`, 'hex')
  }

  /** Returns this peer's addresses. If they have changed, all peers become due to be asked again. */
  #readAddresses(nowMs: number): string[] {
    const own = this.#ownAddresses().slice(0, ADDRESSES_MAX)
    if (String(own) !== this.#askedAddresses) for (const asked of this.#asked.values()) asked.notBeforeMs = 0
    this.#askedAddresses = String(own)
    this.#addressesReadMs = nowMs
    return own
  }

  #ask(peer: PeerId): void {
    const nowMs = performance.now()
    const asked = this.#asked.get(peer) ?? { notBeforeMs: nowMs + FIRST_ASK_MS, isAsking: false, failures: 0 }
    this.#asked.set(peer, asked)
    if (asked.isAsking || nowMs < asked.notBeforeMs) return
    asked.isAsking = true
    const addresses = this.#readAddresses(nowMs)
    this.#transport.request(peer, PROTOCOL, reachAsk.encode({ addresses }), ANSWER_MS, (outcome) => {
      asked.isAsking = false
      const answer = outcome.ok ? this.#decoded(peer, outcome.value) : undefined
      asked.notBeforeMs = performance.now() + this.#pauseMs(asked, answer)
      if (answer !== undefined && this.#asked.get(peer) === asked) this.#answers.set(peer, answer)
    })
  }

  /**
   * Returns the delay until a peer is asked again. A failed dial-back is retried early: a host may only have been busy,
   * and meanwhile this peer relays for nobody.
   */
  #pauseMs(asked: Asked, answer: ReachAnswer | undefined): number {
    if (answer?.dialled === true) return ASK_AGAIN_MS
    const firstMs = answer?.relays === true ? FAILED_DIAL_MS : RETRY_MS
    return backoffMs(firstMs, this.#relays.held().length > 0 ? ASK_AGAIN_MS : RETRY_MS_MAX, asked.failures++)
  }

  #decoded(peer: PeerId, frame: Uint8Array): ReachAnswer | undefined {
    try {
      return reachAnswer.decode(frame)
    } catch (error) {
      this.#transport.blame(peer, failureOf(error).code)
      return undefined
    }
  }

  #answer(from: PeerId, frame: Uint8Array, reply: Done<Uint8Array>): void {
    let addresses: readonly string[]
    try {
      addresses = reachAsk.decode(frame).addresses
    } catch (error) {
      this.#transport.blame(from, failureOf(error).code)
      return reply(failed(failureOf(error)))
    }
    const answer = (dialled: boolean): void => {
      const narrow = this.#transport.dropsLargePackets?.(from) === true && { dropsLargePackets: true }
      reply(ok(reachAnswer.encode({ dialled, relays: isReachable(this.#answers), ...narrow })))
    }
    if (this.#connections.dialled(from)) return answer(true)
    const own = addresses.filter((address) => !isRelayed(address))
    const failedDial = this.#failedDials.get(from)
    if (failedDial?.addresses === String(own) && performance.now() < failedDial.untilMs) return answer(false)
    if (this.#dialling >= REACH_DIALS_MAX)
      return reply(failed({ code: 'PEER_BUSY', peer: this.#transport.self, what: 'dials for askers' }))
    this.#dialling++
    void this.#connections.tryDirect(from, own, DIAL_BACK_MS).then((dialled) => {
      this.#dialling--
      if (dialled) this.#failedDials.delete(from)
      else
        this.#failedDials.set(from, { addresses: String(own), untilMs: performance.now() + FAILED_DIAL_MS })
      answer(dialled)
    })
  }
}
