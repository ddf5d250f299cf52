/**
 * Simulates the transport on virtual time. It dials connections when they are needed, and keeps standing connections if
 * the simulated network is set to keep them.
 */
import assert from 'node:assert/strict'
import type { Failure } from '../../protocols/errors.ts'
import type { PeerId } from '../../protocols/ids.ts'
import {
  DIAL_MS_MAX,
  FRAME_BYTES_MAX,
  REMOVAL_NOTICE_AGAIN_MS,
  REQUESTS_PER_PEER_MAX,
  SEND_QUEUE_FRAMES_MAX,
  UNUSED_MS,
} from '../../protocols/limits.ts'
import { type Done, failed, ok, type Outcome } from '../../protocols/outcome.ts'
import { type ActiveCap, type Cap, downBuckets, replaceCaps, upBuckets } from '../../protocols/rate/caps.ts'
import { purposeOf } from '../../protocols/traffic.ts'
import {
  ALL_KEPT,
  type Bulk,
  type Channel,
  type Neighbours,
  type Path,
  type Service,
  type Transport,
} from '../../protocols/transport.ts'
import { type Caps, SimChannel } from './channel.ts'
import type { Connection, End } from './connection.ts'
import { BULK_SOCKET_BYTES, CONNECTION_BYTES } from './handshakes.ts'
import type { Life } from '../peer-process.ts'
import type { Port } from './links.ts'
import type { SimNetwork, SimPeer } from './network.ts'
import { inFlight } from '../shared-values.ts'
import { Standing } from '../peer-standing.ts'
import {
  dialAllowanceMs,
  heard,
  isExpiring,
  type Need,
  needOf,
  PING_EVERY_MS,
  sent,
} from '../../protocols/keep-alive.ts'
import { keepAlive } from './keep-alive.ts'

type Frame = { readonly protocol: string; readonly bytes: Uint8Array }
type Dial = { frames: Frame[]; readonly waiting: ((connection: Connection | undefined) => void)[] }
/** A function that fails a request whose connection has ended. */
type Abort = () => void

/** The bytes added to each frame: its stream id, protocol and length, plus the overhead of encryption. */
const HEADER_BYTES = 40
const NOBODY: ReadonlySet<PeerId> = new Set()
const NOBODY_PARTS = { protocol: '', frames: new Map<PeerId, Uint8Array>() }

export class SimTransport implements Transport {
  readonly self: PeerId
  readonly #network: SimNetwork
  readonly #end: End
  readonly #services = new Map<string, Service>()
  readonly #connections = new Map<PeerId, Connection>()
  readonly #channels = new Map<PeerId, Set<Connection>>()
  readonly #carried = new Map<PeerId, Caps['carried']>()
  readonly #dials = new Map<PeerId, Dial>()
  readonly #asked = new Map<PeerId, Set<Abort>>()
  readonly #answering = new Map<PeerId, number>()
  readonly #standing: Standing
  readonly #keeping = new Set<PeerId>()
  readonly #watchers: Parameters<Transport['watch']>[0][] = []
  /** The addresses of the allowed peers. They are kept only once some peer has a new address, to save memory. */
  #addresses: ReadonlyMap<PeerId, readonly string[]> | undefined
  #neighbours = ALL_KEPT
  #isPinging = false
  /** The last round-trip times to peers whose connections were closed as unused. */
  readonly #earlierMs = new Map<PeerId, number | undefined>()
  #connected: readonly PeerId[] = []
  #removalNotices: { readonly protocol: string; readonly frames: ReadonlyMap<PeerId, Uint8Array> } =
    NOBODY_PARTS
  #caps: readonly ActiveCap[] = []
  readonly #toldMs = new Map<PeerId, number>()

  constructor(network: SimNetwork, port: Port, life: Life) {
    this.#network = network
    this.self = port.peer
    this.#end = { port, life }
    this.#standing = new Standing(network.world, port.peer)
  }

  send(to: PeerId, protocol: string, frame: Uint8Array, { dial = true }: { dial?: boolean } = {}): void {
    assert(frame.length <= FRAME_BYTES_MAX)
    if (!this.#lives() || !this.allows(to)) return
    if (dial) this.#sending(to, 'frame')
    const connection = this.#connections.get(to)
    if (connection !== undefined) return this.#carry(connection, protocol, frame)
    if (!this.#dials.has(to) && (!dial || this.#standing.backsOff(to, false))) return
    const { frames } = this.#dial(to)
    frames.push({ protocol, bytes: new Uint8Array(frame) })
    if (frames.length > SEND_QUEUE_FRAMES_MAX) frames.shift()
  }

  prepare(to: PeerId, protocol: string): void {
    const connection = this.#connections.get(to)
    connection?.openStream(protocol, this.#endOf(connection))
  }

  request(
    to: PeerId,
    protocol: string,
    frame: Uint8Array,
    timeoutMs: number,
    done: Done<Uint8Array>,
    moreMs = (): number => 0,
  ): void {
    assert(frame.length <= FRAME_BYTES_MAX)
    if (!this.#lives()) return
    this.#sending(to, 'request')
    const dialMs = dialAllowanceMs(
      this.#neighbours,
      to,
      this.#connections.has(to) || this.#standing.hasFailed(to),
    )
    const { clock } = this.#end.life
    const startedMs = clock.nowMs()
    const bytes = new Uint8Array(frame)
    const asked = setOf(this.#asked, to)
    let over = false
    let withdraw = (): void => {}
    const end = (outcome: Outcome<Uint8Array>): void => {
      if (over) return
      over = true
      timer.cancel()
      asked.delete(abort)
      if (outcome.ok) this.#heard(to, protocol)
      done(outcome)
    }
    const abort = (): void => end(failed(unreachable(to, clock.nowMs() - startedMs)))
    const timeOut = (afterMs: number): void => {
      const leftMs = Math.floor(moreMs())
      if (leftMs > 0) return void (timer = clock.after(leftMs, () => timeOut(afterMs + leftMs)))
      withdraw()
      end(failed({ code: 'TIMEOUT', what: 'the request', afterMs }))
    }
    let timer = clock.after(timeoutMs + dialMs, () => timeOut(timeoutMs))
    if (asked.size >= REQUESTS_PER_PEER_MAX) return this.#soon(() => end(failed(busy(to))))
    asked.add(abort)
    this.#reach(to, (connection) => {
      if (over) return
      if (connection === undefined) return abort()
      const there = this.#across(connection)
      connection.carryOn(protocol, this.#endOf(connection), bytes.length + HEADER_BYTES, () => {
        const drop = there?.answer(this.self, connection, { protocol, bytes }, end)
        withdraw = () =>
          connection.carry(this.#endOf(connection), HEADER_BYTES, false, purposeOf(protocol), () => drop?.())
      })
    })
  }

  open(to: PeerId, protocol: string, done: Done<Channel>): void {
    if (!this.#lives()) return
    this.#sending(to, 'request')
    const startedMs = this.#end.life.clock.nowMs()
    const fail = (): void => done(failed(unreachable(to, this.#end.life.clock.nowMs() - startedMs)))
    this.#reach(to, (connection) => {
      if (connection === undefined) return fail()
      let serves = true
      const welcome = (there: { transport: SimTransport }): boolean => {
        serves = there.transport.#services.get(protocol)?.channel !== undefined
        return serves && there.transport.allows(this.self)
      }
      this.#network.dial(this.#end, to, welcome, (own, there) => {
        if (!serves) return done(failed({ code: 'UNSUPPORTED', what: protocol }))
        if (own === undefined || there === undefined) return fail()
        this.#network.links.charge(this.#end.port, there.port, BULK_SOCKET_BYTES, purposeOf(protocol))
        const [dialler, listener] = SimChannel.pair(
          own,
          purposeOf(protocol),
          this.#capsFor(to),
          there.transport.#capsFor(this.self),
        )
        this.#trackChannel(to, own)
        there.transport.#trackChannel(this.self, own)
        there.life.run(() => there.transport.#services.get(protocol)?.channel?.(this.self, listener))
        done(ok(dialler))
      })
    })
  }

  serve(protocol: string, service: Service): void {
    assert(!this.#services.has(protocol), `${protocol} is served already`)
    this.#services.set(protocol, service)
  }

  allow(peers: ReadonlyMap<PeerId, readonly string[]>): void {
    this.#standing.allow(peers)
    if (this.#network.hasNewAddresses) this.#addresses = peers
    for (const peer of new Set([...this.#connections.keys(), ...this.#channels.keys()]))
      if (!this.allows(peer)) this.#part(peer)
    for (const peer of this.kept()) this.#keep(peer)
  }

  keep(neighbours: Neighbours): void {
    this.#neighbours = neighbours
    for (const peer of this.kept()) if (!this.#connections.has(peer)) this.#keep(peer)
  }

  shape(caps: readonly Cap[]): void {
    this.#caps = replaceCaps(this.#caps, caps, this.#end.life.clock.nowMs())
  }

  #capsFor(peer: PeerId): Caps {
    const carried = this.#carried.get(peer) ?? { sentBytes: 0, receivedBytes: 0 }
    this.#carried.set(peer, carried)
    return { up: () => upBuckets(this.#caps, peer), down: () => downBuckets(this.#caps, peer), carried }
  }

  part(protocol: string, frames: ReadonlyMap<PeerId, Uint8Array>): void {
    this.#removalNotices = { protocol, frames }
  }

  allows(peer: PeerId): boolean {
    return this.#standing.isWelcome(peer)
  }

  connected(): PeerId[] {
    return [...this.#connected]
  }

  watch(handler: Parameters<Transport['watch']>[0]): void {
    this.#watchers.push(handler)
  }

  rttMs(peer: PeerId): number | undefined {
    const connection = this.#connections.get(peer)
    if (connection === undefined) return this.#earlierMs.get(peer)
    return 2 * this.#network.links.latencyMs(connection.dialler.port, connection.listener.port)
  }

  /** Reports no packet loss, because the simulated network loses connections, not packets. */
  packetLoss(): undefined {
    return undefined
  }

  bulkBytes(peer: PeerId): Bulk {
    return { sentBytes: 0, receivedBytes: 0, ...this.#carried.get(peer) }
  }

  /** Returns `direct` for every connected peer. The simulated network has no relays. */
  path(peer: PeerId): Path | undefined {
    return this.#connections.has(peer) ? 'direct' : undefined
  }

  addresses(): string[] {
    return [`${this.#network.addressOf(this.self)}/p2p/${this.self}`]
  }

  blame(peer: PeerId, why: string): void {
    const { world, counts } = this.#network
    counts.blames++
    world.record(`net ${this.self} blames ${peer}: ${why}`)
    if (this.#standing.blame(peer)) this.#part(peer)
  }

  /** Ends the connections that neither end needs, as UNUSED_MS without traffic would. */
  skipUnusedTime(): void {
    for (const [peer, connection] of this.#connections) {
      const there = this.#across(connection)
      if (there === undefined || this.#needOf(peer) !== 'spare' || there.#needOf(this.self) !== 'spare')
        continue
      for (const end of [connection.dialler, connection.listener])
        connection.activityAt(end).usedMs -= UNUSED_MS
      connection.close()
    }
  }

  /** Returns the live connection to a peer, for other parts of the simulator. */
  connectionTo(peer: PeerId): Connection | undefined {
    return this.#connections.get(peer)
  }

  /** Returns the handler for a channel that an allowed peer opens outside its transport, as for a call to a successor. */
  channelHandler(protocol: string, from: PeerId): ((channel: Channel) => void) | undefined {
    const handler = this.allows(from) ? this.#services.get(protocol)?.channel : undefined
    return handler && ((channel) => handler(from, channel))
  }

  receive(from: PeerId, protocol: string, bytes: Uint8Array): void {
    this.#heard(from, protocol)
    this.#services.get(protocol)?.frame?.(from, bytes)
  }

  /** Serves one request. Returns a function with which the caller withdraws the request. */
  answer(
    from: PeerId,
    connection: Connection,
    { protocol, bytes }: Frame,
    end: Done<Uint8Array>,
  ): () => void {
    this.#heard(from, protocol)
    let over = false
    const back = (outcome: Outcome<Uint8Array>): void => {
      const length = outcome.ok ? outcome.value.length : JSON.stringify(outcome.failure).length
      connection.carry(this.#endOf(connection), length + HEADER_BYTES, false, purposeOf(protocol), () =>
        end(outcome),
      )
    }
    const service = this.#services.get(protocol)
    if (service?.request === undefined) {
      back(failed({ code: 'UNSUPPORTED', what: protocol }))
      return () => {}
    }
    const answering = this.#answering.get(from) ?? 0
    if (answering >= REQUESTS_PER_PEER_MAX) {
      back(failed(busy(this.self)))
      return () => {}
    }
    this.#answering.set(from, answering + 1)
    const release = (): void => {
      if (!over) this.#answering.set(from, (this.#answering.get(from) ?? 1) - 1)
      over = true
    }
    service.request(from, bytes, (outcome) => {
      if (over) return
      release()
      back(outcome.ok ? ok(new Uint8Array(outcome.value)) : outcome)
    })
    return release
  }

  #heard(from: PeerId, protocol: string): void {
    const connection = this.#connections.get(from)
    if (connection !== undefined) heard(connection.activityAt(this.#end), protocol, this.#network.world.nowMs)
  }

  #sending(to: PeerId, what: 'frame' | 'request'): void {
    const connection = this.#connections.get(to)
    if (connection === undefined) return
    if (this.#isExpiring(to, connection)) connection.close()
    else sent(connection.activityAt(this.#end), what, this.#network.world.nowMs)
  }

  #isExpiring(peer: PeerId, connection: Connection): boolean {
    return isExpiring(connection.activityAt(this.#end), () => this.#needOf(peer), this.#network.world.nowMs)
  }

  #needOf(peer: PeerId): Need {
    return needOf(this.#neighbours, peer, {
      hasChannel: () => (this.#channels.get(peer)?.size ?? 0) > 0,
      isHeld: () => (this.#asked.get(peer)?.size ?? 0) > 0,
    })
  }

  #pingSoon(): void {
    this.#isPinging = true
    this.#end.life.clock.after(PING_EVERY_MS, () => {
      keepAlive(this.#network, this.#end, this.#connections, (peer) => this.#needOf(peer))
      this.#pingSoon()
    })
  }

  #lives(): boolean {
    return this.#end.life.alive
  }

  #soon(run: () => void): void {
    this.#end.life.clock.after(0, run)
  }

  #carry(connection: Connection, protocol: string, frame: Uint8Array): void {
    const { bytes, arrive } = inFlight(frame)
    const there = this.#across(connection)
    connection.carryOn(protocol, this.#endOf(connection), bytes.length + HEADER_BYTES, () => {
      arrive()
      there?.receive(this.self, protocol, bytes)
    })
  }

  #endOf(connection: Connection): End {
    return connection.dialler.life === this.#end.life ? connection.dialler : connection.listener
  }

  /**
   * Returns the transport at the other end, or `undefined` if that peer has exited or restarted since the connection
   * was made.
   */
  #across(connection: Connection): SimTransport | undefined {
    const { port, life } = connection.other(this.#endOf(connection))
    const peer = this.#network.peer(port.peer)
    return peer?.life === life ? peer.transport : undefined
  }

  /** Calls `use` with the connection to a peer, and dials first if there is no connection. */
  #reach(to: PeerId, use: (connection: Connection | undefined) => void): void {
    const connection = this.#connections.get(to)
    if (connection !== undefined) return use(connection)
    const refused = !this.allows(to) || (!this.#dials.has(to) && this.#standing.backsOff(to, true))
    if (refused) return this.#soon(() => use(undefined))
    this.#dial(to).waiting.push(use)
  }

  #dial(to: PeerId): Dial {
    const found = this.#dials.get(to)
    if (found !== undefined) return found
    const dial: Dial = { frames: [], waiting: [] }
    this.#dials.set(to, dial)
    const welcome = (there: SimPeer): boolean => {
      const { transport } = there
      if (!this.#network.finds(this.self, there, this.#addresses?.get(to))) return false
      if (!transport.allows(this.self)) transport.#refuseRemoved(this)
      return transport.allows(this.self) && this.allows(to)
    }
    this.#network.dial(this.#end, to, welcome, (connection, there) => {
      if (there !== undefined)
        this.#network.links.charge(this.#end.port, there.port, CONNECTION_BYTES, 'connections')
      const earlier = this.#connections.get(to)
      // If both peers dialled at once and the other connection came first, the new connection is closed.
      if (earlier !== undefined) connection?.close()
      else if (connection !== undefined && there !== undefined) {
        connection.onDown = () => {
          this.#end.life.run(() => this.#down(to, connection))
          there.life.run(() => there.transport.#down(this.self, connection))
        }
        connection.isQuiet = () =>
          this.#needOf(to) !== 'brisk' && there.transport.#needOf(this.self) !== 'brisk'
        // The other peer may still hold a connection from before this peer restarted, whose end it has not noticed.
        there.transport.#connections.get(this.self)?.close()
        there.transport.#up(this.self, connection)
        this.#up(to, connection)
      }
      if (!this.#connections.has(to)) this.#missed(to)
      this.#dialled(to, this.#connections.get(to))
    })
    return dial
  }

  #missed(peer: PeerId): void {
    if (this.#network.isCutLong) this.#standing.missedForLong(peer, this.#network.random())
    else this.#standing.missed(peer)
  }

  /** Sends a removal notice to a removed peer that has dialled this peer. */
  #refuseRemoved(to: SimTransport): void {
    const { protocol, frames } = this.#removalNotices
    const frame = frames.get(to.self)
    const { nowMs } = this.#network.world
    if (frame === undefined || nowMs < (this.#toldMs.get(to.self) ?? -Infinity) + REMOVAL_NOTICE_AGAIN_MS)
      return
    this.#toldMs.set(to.self, nowMs)
    const { port, life } = to.#end
    const latencyMs = this.#network.links.latencyMs(this.#end.port, port)
    life.clock.after(latencyMs, () => {
      if (to.allows(this.self)) to.receive(this.self, protocol, new Uint8Array(frame))
    })
  }

  #dialled(to: PeerId, connection: Connection | undefined): void {
    const dial = this.#dials.get(to)
    this.#dials.delete(to)
    if (dial === undefined) return
    if (connection !== undefined)
      for (const { protocol, bytes } of dial.frames) this.#carry(connection, protocol, bytes)
    for (const use of dial.waiting) use(connection)
  }

  #up(peer: PeerId, connection: Connection): void {
    // A paused peer has not yet handled the end of the previous connection, whose requests will never be answered.
    const lost = this.#connections.has(peer) ? Array.from(this.#asked.get(peer) ?? []) : []
    this.#connections.set(peer, connection)
    this.#standing.reached(peer)
    if (!this.#isPinging) this.#pingSoon()
    this.#network.world.record(`net ${this.self} up ${peer}`)
    this.#changed(peer, true)
    // The other peer may have connected while this peer's own dial is still in progress. The new connection then
    // completes that dial.
    this.#end.life.run(() => {
      for (const abort of lost) abort()
      this.#dialled(peer, connection)
      for (const watcher of this.#watchers) watcher(peer, true, false)
    })
  }

  #down(peer: PeerId, connection: Connection): void {
    if (this.#connections.get(peer) !== connection) return
    const isUnused = this.#isExpiring(peer, connection)
    this.#earlierMs.set(peer, isUnused ? this.rttMs(peer) : undefined)
    this.#connections.delete(peer)
    this.#network.world.record(`net ${this.self} down ${peer}`)
    this.#changed(peer, false)
    this.#answering.delete(peer)
    for (const abort of Array.from(this.#asked.get(peer) ?? [])) abort()
    for (const watcher of this.#watchers) watcher(peer, false, isUnused)
    if (this.kept().has(peer)) this.#keep(peer)
  }

  #changed(peer: PeerId, up: boolean): void {
    const others = this.#connected.filter((each) => each !== peer)
    const at = others.findIndex((each) => each > peer)
    this.#connected = up ? others.toSpliced(at === -1 ? others.length : at, 0, peer) : others
    this.#network.topics.changed(this.self)
  }

  /** Records the connection of a channel, so that it can be closed when the peer is no longer allowed. */
  #trackChannel(peer: PeerId, connection: Connection): void {
    const channels = setOf(this.#channels, peer)
    channels.add(connection)
    const onEnd = connection.onEnd
    connection.onEnd = () => {
      onEnd()
      channels.delete(connection)
    }
  }

  #part(peer: PeerId): void {
    this.#connections.get(peer)?.close()
    for (const connection of Array.from(this.#channels.get(peer) ?? [])) connection.close()
  }

  /** Returns the peers to which a connection is always kept. */
  kept(): ReadonlySet<PeerId> {
    return this.#network.keep ? (this.#neighbours.standing ?? this.#standing.kept()) : NOBODY
  }

  /** Dials the peer until there is a connection. The peer with the lower id dials first. */
  #keep(peer: PeerId): void {
    if (this.#keeping.has(peer)) return
    this.#keeping.add(peer)
    const { clock } = this.#end.life
    const { random } = this.#network
    const attempt = (): void => {
      if (!this.#standing.isAllowed(peer) || !this.kept().has(peer) || this.#connections.has(peer)) {
        this.#keeping.delete(peer)
        return
      }
      this.#reach(peer, (connection) => {
        if (connection !== undefined) this.#keeping.delete(peer)
        else clock.after(this.#standing.backOffMs(peer) * (1 + random() / 4), attempt)
      })
    }
    clock.after((this.self < peer ? 0 : 500) + 200 * random(), attempt)
  }
}

const unreachable = (peer: PeerId, afterMs: number): Failure => ({
  code: 'PEER_UNREACHABLE',
  peer,
  afterMs: Math.round(Math.min(afterMs, 2 * DIAL_MS_MAX)),
})
const busy = (peer: PeerId): Failure => ({ code: 'PEER_BUSY', peer, what: 'requests' })

function setOf<V>(map: Map<PeerId, Set<V>>, key: PeerId): Set<V> {
  let found = map.get(key)
  if (found === undefined) map.set(key, (found = new Set()))
  return found
}
