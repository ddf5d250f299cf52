/**
 * Connections to admitted peers: which one a stream uses, when to dial, and which peers stay connected.
 *
 * - There are two connections to each peer: the control connection for small messages, and one for bulk, so that a
 *   heartbeat never waits behind disk data in the same TCP queue.
 * - Failed dials back off exponentially: an unreachable peer costs one dial in DIAL_BACKOFF_MS_MAX, however many
 *   messages are sent to it.
 * - One dial tries all addresses of a peer, the last good one first.
 * - Direct connections are preferred to relayed ones. While there is only a relayed one, a direct dial is tried now and
 *   then.
 *
 * Long: the rules of one table of connections.
 */
import type { Connection, Libp2p, PeerId as Libp2pPeerId } from '@libp2p/interface'
import { peerIdFromString } from '@libp2p/peer-id'
import type { Multiaddr } from '@multiformats/multiaddr'
import { everyOnBeat } from '../beat.ts'
import type { Timer } from '../clock.ts'
import { GodwitError } from '../errors.ts'
import type { PeerId } from '../ids.ts'
import { DIAL_MS_MAX } from '../limits.ts'
import { backoffMs } from '../tasks.ts'
import { type DialTargets, dialTargets } from './dial-targets.ts'
import type { Dialler } from './dialler.ts'
import type { Gate } from './gate.ts'
import { KeptPeers } from './kept-peers.ts'
import { firstTurn, type LookupTurn, LookupTurns } from './lookup-turns.ts'
import { dialMsFor } from './web-sockets.ts'

const DIAL_BACKOFF_MS_MIN = 500
const DIAL_BACKOFF_MS_MAX = 15_000
/** An urgent dial, as for a command of an operator, waits no longer than this for the back-off. */
const URGENT_BACKOFF_MS = 1_000
/** After a connection that lasted this long, the next dial starts without back-off. */
const GOOD_CONNECTION_MS = 10_000
/** The interval of the check that this peer is connected to the peers in kept-peers.ts. */
const KEEP_MS = 500
/** Of two peers, the one with the higher id dials this much later, or both would dial at once. */
const YIELD_MS = 1_500
const LOOKUP_MS = 2_000
/** An idle bulk connection is closed after this long: a new one takes six round trips. */
const BULK_IDLE_MS = 60_000
/** The timeout of a direct dial while there is a relay: two round trips of the slowest link, and a lost SYN. */
const DIRECT_MS = 1_500
/** The first and the longest backoff after a failed direct dial to a peer that has a relay. */
const DIRECT_RETRY_MS_MIN = 10_000
const DIRECT_RETRY_MS_MAX = 5 * 60_000
/** How long a relayed connection stays open for its streams once there is a direct one. */
const RELAYED_LINGER_MS = 2_000
/**
 * The delay before the next relay is tried. The relay and the peer each take a round trip before a circuit is
 * established.
 */
const NEXT_RELAY_MS = 1_000

type Dial = {
  failures: number
  notBeforeMs: number
  failedMs: number
  /** When to ask the DHT whether the peer has a new address. Set while dials fail. */
  lookup: LookupTurn | undefined
  current: Promise<Connection> | undefined
  /** The address at which the peer answered last. */
  goodAddress: string | undefined
  /** A direct dial in progress. */
  direct: Promise<Connection> | undefined
  /** The time from which this peer dials to keep the connection up. The peer with the lower id dials first. */
  keepFromMs: number | undefined
  /** The number of consecutive direct dials that failed while the peer had a relay. */
  directFailures: number
  directNotBeforeMs: number
}

type Options = {
  readonly gate: Gate
  readonly dialler: Dialler
  /** Asks other peers for the addresses of a peer. */
  readonly lookUp: (peer: PeerId, timeoutMs: number) => Promise<readonly string[]>
  readonly log: (line: string) => void
}

export class Connections {
  readonly #libp2p: Libp2p
  readonly #gate: Gate
  readonly #dialler: Dialler
  readonly #lookUp: Options['lookUp']
  readonly #log: (line: string) => void
  readonly #ids = new Map<PeerId, Libp2pPeerId>()
  readonly #dials = new Map<PeerId, Dial>()
  readonly #bulk = new WeakSet<Connection>()
  readonly #bulkDials = new Map<PeerId, Promise<Connection>>()
  readonly #bulkIdleSinceMs = new WeakMap<Connection, number>()
  /** The connections that were made by dialling a peer's listening address, and not by hole punching. */
  readonly #dialled = new WeakSet<Connection>()
  readonly #kept: KeptPeers
  readonly #lookups = new LookupTurns()
  readonly #keepTimer: Timer
  readonly #closing = new AbortController()

  constructor(libp2p: Libp2p, { gate, dialler, lookUp, log }: Options) {
    this.#libp2p = libp2p
    this.#gate = gate
    this.#dialler = dialler
    this.#lookUp = lookUp
    this.#log = log
    this.#kept = new KeptPeers(libp2p.peerId.toString(), gate)
    libp2p.addEventListener('connection:open', ({ detail }) =>
      detail.addEventListener('close', ({ error, local }) => {
        const why = error?.message ?? `closed by ${local ? 'this' : 'the other'} end`
        log(`${detail.remotePeer.toString()}: a connection ended, ${why}`)
      }),
    )
    libp2p.addEventListener('connection:close', ({ detail }) => this.#ended(detail))
    this.#keepTimer = everyOnBeat(KEEP_MS, () => this.#keep())
  }

  close(): void {
    this.#closing.abort(new Error('closed'))
    this.#keepTimer.cancel()
  }

  /**
   * Returns the control connection, which carries everything but bulk data. It is the oldest direct connection, or else
   * a relayed one.
   */
  control(peer: PeerId): Connection | undefined {
    return this.#open(peer).find((connection) => !this.#bulk.has(connection))
  }

  /** Returns the open connections to a peer, the oldest direct one first. */
  to(peer: PeerId): readonly Connection[] {
    return this.#open(peer)
  }

  /** Whether an open connection proves that the peer can be dialled. */
  dialled(peer: PeerId): boolean {
    return this.#open(peer).some((connection) => this.#dialled.has(connection))
  }

  /** Whether the peer can be dialled at one of these addresses. The connection is closed if it is not needed. */
  async tryDirect(peer: PeerId, addresses: readonly string[], timeoutMs: number): Promise<boolean> {
    const { direct } = dialTargets({ peer, self: this.#libp2p.peerId.toString() }, addresses, undefined)
    if (direct.length === 0) return false
    try {
      const connection = await this.#dialDirect(peer, direct, timeoutMs)
      const spare =
        this.control(peer) !== connection && !this.#bulk.has(connection) && !this.#bulkDials.has(peer)
      if (spare) connection.close().catch(() => {})
      return true
    } catch {
      return false
    }
  }

  /**
   * Called when a channel was opened on a connection: the other end uses it for bulk. If it is the only connection, the
   * other end could not dial another one, and it stays the control connection.
   */
  markBulk(connection: Connection): void {
    if (connection.direct && this.#direct(connection.remotePeer.toString()).length > 1)
      this.#bulk.add(connection)
  }

  /** Returns the control connection, and dials if there is none. `urgent` shortens the back-off. */
  async connect(peer: PeerId, urgent: boolean): Promise<Connection> {
    const connected = this.control(peer)
    if (connected !== undefined) return connected
    const dial = this.#dialOf(peer)
    if (dial.current !== undefined) return dial.current
    const nowMs = performance.now()
    const notBeforeMs = urgent
      ? Math.min(dial.notBeforeMs, dial.failedMs + URGENT_BACKOFF_MS)
      : dial.notBeforeMs
    if (this.#closing.signal.aborted || !this.#gate.admits(peer) || nowMs < notBeforeMs)
      throw unreachable(peer, 0)
    dial.current = this.#dial(peer, dial, nowMs, urgent).finally(() => (dial.current = undefined))
    return dial.current
  }

  /** Returns the bulk connection, or the control connection if a second one cannot be dialled. */
  async bulk(peer: PeerId): Promise<Connection> {
    const control = await this.connect(peer, true)
    const open = this.#open(peer).find((connection) => this.#bulk.has(connection))
    if (open !== undefined) return open
    if (performance.now() < this.#dialOf(peer).directNotBeforeMs) return control
    let dial = this.#bulkDials.get(peer)
    if (dial === undefined) {
      dial = this.#dialBulk(peer, control).finally(() => this.#bulkDials.delete(peer))
      this.#bulkDials.set(peer, dial)
    }
    return dial
  }

  /** Aborts all connections with a peer. */
  drop(peer: PeerId, why: string): void {
    this.#log(`${peer}: dropped, ${why}`)
    for (const connection of this.#libp2p.getConnections(this.#idOf(peer))) connection.abort(new Error(why))
  }

  /** Whether the last dial of a peer has failed. */
  hasFailed(peer: PeerId): boolean {
    return (this.#dials.get(peer)?.failures ?? 0) > 0
  }

  /** Whether a stream whose protocol matches `fits` is open with a peer. */
  carries(peer: PeerId, fits: (protocol: string) => boolean): boolean {
    return this.#open(peer).some(({ streams }) => streams.some(({ protocol }) => fits(protocol)))
  }

  /**
   * Shortens the back-off for a peer that has new addresses or was seen. With `direct` it also ends the back-off of
   * direct dials.
   */
  hint(peer: PeerId, direct = true): void {
    const dial = this.#dials.get(peer)
    if (dial === undefined) return
    dial.notBeforeMs = Math.min(dial.notBeforeMs, dial.failedMs + DIAL_BACKOFF_MS_MIN)
    if (direct) dial.directNotBeforeMs = 0
  }

  /** Dials missing peers at once; called when the admitted peers changed. */
  kick(): void {
    this.#keep()
  }

  forget(peer: PeerId): void {
    this.#dials.delete(peer)
    this.#ids.delete(peer)
  }

  #open(peer: PeerId): Connection[] {
    return this.#libp2p
      .getConnections(this.#idOf(peer))
      .filter(({ status }) => status === 'open')
      .sort((a, b) => Number(b.direct) - Number(a.direct) || a.timeline.open - b.timeline.open)
  }

  #direct(peer: PeerId): Connection[] {
    return this.#open(peer).filter(({ direct }) => direct)
  }

  #idOf(peer: PeerId): Libp2pPeerId {
    let id = this.#ids.get(peer)
    if (id === undefined) this.#ids.set(peer, (id = peerIdFromString(peer)))
    return id
  }

  #dialOf(peer: PeerId): Dial {
    let dial = this.#dials.get(peer)
    if (dial === undefined) {
      dial = {
        failures: 0,
        notBeforeMs: 0,
        failedMs: -Infinity,
        lookup: undefined,
        current: undefined,
        goodAddress: undefined,
        direct: undefined,
        keepFromMs: undefined,
        directFailures: 0,
        directNotBeforeMs: 0,
      }
      this.#dials.set(peer, dial)
    }
    return dial
  }

  async #dial(peer: PeerId, dial: Dial, startedMs: number, urgent: boolean): Promise<Connection> {
    try {
      const connection = await this.#dialEither(peer, dial, startedMs, urgent)
      // A peer that closes the connection at once is refusing this peer, so that counts as a failed dial.
      connection.addEventListener('close', () => isBrief(connection) && this.#failed(dial), { once: true })
      return connection
    } catch {
      this.#failed(dial)
      const afterMs = Math.round(performance.now() - startedMs)
      if (dial.failures === 1) this.#log(`${peer}: not reached in ${afterMs} ms`)
      throw unreachable(peer, afterMs)
    }
  }

  #failed(dial: Dial): void {
    dial.failures++
    dial.failedMs = performance.now()
    dial.lookup ??= firstTurn(dial.failedMs, this.#kept.peers().length, Math.random())
    const pauseMs = backoffMs(DIAL_BACKOFF_MS_MIN, DIAL_BACKOFF_MS_MAX, dial.failures - 1)
    dial.notBeforeMs = dial.failedMs + pauseMs * (0.75 + Math.random() / 2)
  }

  /**
   * Resets the back-off when a long-lived connection ends, whichever end dialled it. Failures from before that
   * connection say nothing about the next dial.
   */
  #ended(connection: Connection): void {
    const dial = this.#dials.get(connection.remotePeer.toString())
    if (dial === undefined || isBrief(connection)) return
    dial.failures = 0
    dial.lookup = undefined
    dial.notBeforeMs = 0
    dial.keepFromMs = undefined
  }

  async #dialEither(peer: PeerId, dial: Dial, startedMs: number, urgent: boolean): Promise<Connection> {
    // In a quiet mesh, which keeps few connections open, a DHT lookup dials twenty peers, which is worthwhile only for
    // an urgent request.
    const isWorthLookup = urgent || this.#gate.neighbours.standing === undefined
    const mayHaveMoved =
      isWorthLookup && dial.lookup !== undefined && this.#lookups.take(dial.lookup, startedMs)
    const { direct, relayed } = await this.#targetsOf(peer, mayHaveMoved)
    if (relayed.length === 0) return this.#dialDirect(peer, direct, dialMsFor(direct, DIAL_MS_MAX))
    const connection = await this.#upgrade(peer, direct)
    if (connection !== undefined) return connection
    const leftMs = Math.ceil(Math.max(DIRECT_MS, DIAL_MS_MAX - (performance.now() - startedMs)))
    return this.#dialler.dial(relayed, { signal: this.#within(leftMs), nextMs: NEXT_RELAY_MS })
  }

  /** Tries a direct dial to a peer that is also reachable through a relay, if its back-off has passed. */
  async #upgrade(peer: PeerId, direct: Multiaddr[]): Promise<Connection | undefined> {
    const dial = this.#dialOf(peer)
    if (direct.length === 0 || performance.now() < dial.directNotBeforeMs) return undefined
    try {
      // The first attempt must not delay the relay. Later attempts are rare, so they can wait for a web address.
      const timeoutMs = dial.directFailures > 0 ? dialMsFor(direct, DIRECT_MS) : DIRECT_MS
      const connection = await this.#dialDirect(peer, direct, timeoutMs)
      dial.directFailures = 0
      return connection
    } catch {
      const afterMs = backoffMs(DIRECT_RETRY_MS_MIN, DIRECT_RETRY_MS_MAX, dial.directFailures++)
      dial.directNotBeforeMs = performance.now() + afterMs
      return undefined
    }
  }

  /** Dials a peer directly. A dial in progress is awaited first, because two dials would leave a spare connection. */
  async #dialDirect(peer: PeerId, addresses: Multiaddr[], timeoutMs: number): Promise<Connection> {
    const dial = this.#dialOf(peer)
    // The dial that is already in progress may use other addresses, so its connection is reused if it succeeds, but its
    // failure is ignored.
    const joined = await dial.direct?.catch(() => undefined)
    if (joined?.status === 'open') return joined
    dial.direct = this.#dialler.dial(addresses, { signal: this.#within(timeoutMs) })
    try {
      const connection = await dial.direct
      dial.goodAddress = connection.remoteAddr.toString()
      if (connection.direction === 'outbound') this.#dialled.add(connection)
      return connection
    } finally {
      dial.direct = undefined
    }
  }

  #within(timeoutMs: number): AbortSignal {
    return AbortSignal.any([this.#closing.signal, AbortSignal.timeout(timeoutMs)])
  }

  async #targetsOf(peer: PeerId, lookUp: boolean): Promise<DialTargets> {
    const id = this.#idOf(peer)
    const known = await this.#libp2p.peerStore.get(id).then(
      ({ addresses }) => addresses.map((address) => address.multiaddr.toString()),
      () => [],
    )
    const published = this.#gate.addressesOf(peer)
    const isUnknown = published.length + known.length === 0
    const found = lookUp || isUnknown ? await this.#lookUp(peer, LOOKUP_MS) : []
    const self = this.#libp2p.peerId.toString()
    return dialTargets({ peer, self }, [...published, ...found, ...known], this.#dialOf(peer).goodAddress)
  }

  async #dialBulk(peer: PeerId, control: Connection): Promise<Connection> {
    try {
      const { direct, relayed } = await this.#targetsOf(peer, false)
      const connection =
        relayed.length === 0
          ? await this.#dialDirect(peer, direct, dialMsFor(direct, DIAL_MS_MAX))
          : await this.#upgrade(peer, direct)
      if (connection === undefined || !connection.direct) return control
      // The new connection may be the control connection, because dials share their result and the old one may have
      // closed.
      if (connection !== this.control(peer) || this.#direct(peer).length > 1) this.#bulk.add(connection)
      return connection
    } catch {
      this.#log(`${peer}: bulk uses the control connection`)
      return control
    }
  }

  #keep(): void {
    for (const peer of this.#kept.peers()) {
      const control = this.control(peer)
      if (control?.direct === true) continue
      const dial = this.#dialOf(peer)
      if (control !== undefined) {
        this.#keepTrying(peer, dial)
        continue
      }
      const yields = this.#libp2p.peerId.toString() > peer
      dial.keepFromMs ??= performance.now() + (yields ? YIELD_MS : 0)
      if (performance.now() >= dial.keepFromMs) this.connect(peer, false).catch(() => {})
    }
    for (const connection of this.#libp2p.getConnections()) this.#closeIdle(connection)
  }

  #keepTrying(peer: PeerId, dial: Dial): void {
    if (dial.current !== undefined || performance.now() < dial.directNotBeforeMs) return
    dial.current = this.#targetsOf(peer, false)
      .then(({ direct }) => this.#upgrade(peer, direct))
      .then((connection) => connection ?? Promise.reject(unreachable(peer, 0)))
      .finally(() => (dial.current = undefined))
    dial.current.catch(() => {})
  }

  #closeIdle(connection: Connection): void {
    if (!connection.direct) return this.#closeReplaced(connection)
    if (!this.#bulk.has(connection) || connection.direction !== 'outbound') return
    const busy = connection.streams.some(({ protocol }) => protocol.endsWith(CHANNEL))
    const nowMs = performance.now()
    const sinceMs = this.#bulkIdleSinceMs.get(connection) ?? nowMs
    if (busy) this.#bulkIdleSinceMs.delete(connection)
    else if (nowMs - sinceMs < BULK_IDLE_MS) this.#bulkIdleSinceMs.set(connection, sinceMs)
    else connection.close().catch(() => connection.abort(new Error('idle')))
  }

  /** Closes a relayed connection once there is a direct one and its channels are closed. */
  #closeReplaced(relayed: Connection): void {
    const control = this.control(relayed.remotePeer.toString())
    if (control?.direct !== true || Date.now() - control.timeline.open < RELAYED_LINGER_MS) return
    if (relayed.streams.some(({ protocol }) => protocol.endsWith(CHANNEL))) return
    relayed.close().catch(() => relayed.abort(new Error('there is a direct one')))
  }
}

const isBrief = ({ timeline }: Connection): boolean => Date.now() - timeline.open < GOOD_CONNECTION_MS

/** Suffixes of the protocol id for frames, requests and channels; libp2p refuses those that are not served. */
export const FRAME = '/frame'
export const REQUEST = '/request'
export const CHANNEL = '/channel'

export const unreachable = (peer: PeerId, afterMs: number): GodwitError =>
  new GodwitError({ code: 'PEER_UNREACHABLE', peer, afterMs })
