/**
 * The transport port over libp2p: routes frames, requests and channels to streams and bulk sockets, for admitted peers
 * only.
 *
 * Long: one port with four kinds of traffic.
 */
import type { Connection, Libp2p, Stream } from '@libp2p/interface'
import { multiaddr } from '@multiformats/multiaddr'
import { peerIdFromString } from '@libp2p/peer-id'
import { bulkAnswer, bulkAsk, bulkInvitation, PROTOCOL as BULK } from '../bulk/messages.ts'
import type { Clone, Clones } from '../clones.ts'
import { failureOf, type Failure } from '../errors.ts'
import type { PeerId } from '../ids.ts'
import {
  BULK_ASK_MS,
  BULK_LANES_RTT_MS_MIN,
  DIAL_MS_MAX,
  FRAME_BYTES_MAX,
  INBOUND_STREAMS_MAX,
} from '../limits.ts'
import { failed, ok, type Done, type Outcome } from '../outcome.ts'
import type { Cap } from '../rate/caps.ts'
import { PROTOCOL as DELAY, PULSE } from '../rate/messages.ts'
import { purposeOf } from '../traffic.ts'
import {
  type Bulk,
  type Channel,
  INTERACTIVE,
  type Neighbours,
  type Path,
  type Service,
  type Transport,
} from '../transport.ts'
import { withWebAddress } from '../web-addresses.ts'
import { BulkPacer } from './bulk-pacer.ts'
import type { BulkSockets } from './bulk-sockets.ts'
import { StreamChannel } from './channel.ts'
import { CHANNEL, Connections, FRAME, REQUEST, unreachable } from './connections.ts'
import type { Dialler } from './dialler.ts'
import { RemovalNotices } from './removal-notices.ts'
import { packFrame } from './frames.ts'
import type { Gate } from './gate.ts'
import { readFrames } from './inbound.ts'
import { InteractiveChannel } from './interactive-channel.ts'
import { failureOfOpening, MessageStream } from './message-stream.ts'
import { isRelayed } from './relay.ts'
import { answerRequests, RequestCounts, Requester } from './requests.ts'
import { PacketLoss } from './packet-loss.ts'
import { fitWindow, isWebSocket } from './proxied.ts'
import { RoundTrips } from './round-trips.ts'
import type { Shaper } from './shaper.ts'
import type { SmallPackets } from './small-packets.ts'
import { needOf, dialAllowanceMs } from '../keep-alive.ts'

type Log = (line: string) => void
type Options = {
  readonly dialler: Dialler
  /** libp2p leaves a new public address of this host out of its list until this is called. */
  readonly confirmAddresses: () => void
  /** Asks other peers for the addresses of a peer. */
  readonly lookUp: (peer: PeerId, timeoutMs: number) => Promise<readonly string[]>
  readonly sockets: BulkSockets
  readonly shaper: Shaper
  /** Returns the addresses of this peer through its relays. */
  readonly relayed: () => string[]
  /** Whether this peer has a relay reservation at the given peer. */
  readonly isRelay: (peer: PeerId) => boolean
  /** Whether bulk data (chunks and guests' memory) is slowed down before it fills a link's queue. */
  readonly pacesBulk: boolean
  readonly webAddress: string | undefined
  readonly smallPackets: SmallPackets
  readonly clones: Clones
}

export class Libp2pTransport implements Transport {
  readonly self: PeerId
  readonly #libp2p: Libp2p
  readonly #gate: Gate
  readonly #log: Log
  readonly connections: Connections
  readonly #options: Options
  readonly #sockets: BulkSockets
  readonly #channels = new Map<string, NonNullable<Service['channel']>>()
  readonly #roundTrips: RoundTrips
  readonly #packetLoss = new PacketLoss()
  readonly #shaper: Shaper
  readonly #pacer: BulkPacer
  readonly #requests = { sent: new RequestCounts(), answering: new RequestCounts() }
  /** Pings have their own limit, so that many other requests cannot make them fail. */
  readonly #pings = { sent: new RequestCounts(), answering: new RequestCounts() }
  /** The keys of `#streams` and `#requesters` are a peer and a protocol. */
  readonly #streams = new Map<string, MessageStream>()
  readonly #requesters = new Map<string, Requester>()
  readonly #watchers: Parameters<Transport['watch']>[0][] = []
  readonly #up = new Set<PeerId>()
  readonly #removalNotices: RemovalNotices
  #closed = false

  constructor(libp2p: Libp2p, gate: Gate, log: Log, options: Options) {
    const { dialler, lookUp, sockets, shaper, pacesBulk } = options
    this.self = libp2p.peerId.toString()
    this.#libp2p = libp2p
    this.#gate = gate
    this.#log = log
    this.#removalNotices = new RemovalNotices(gate, log)
    this.#options = options
    this.#sockets = sockets
    this.connections = new Connections(libp2p, { gate, dialler, lookUp, log })
    this.#roundTrips = new RoundTrips(
      this.connections,
      (peer, timeoutMs, done) => this.#pacer.measure(peer, timeoutMs, done),
      {
        needOf: (peer) =>
          needOf(gate.neighbours, peer, {
            hasChannel: () =>
              shaper.partners().includes(peer) ||
              this.connections.carries(peer, (id) => id.endsWith(CHANNEL)),
            isHeld: () =>
              this.#requests.sent.has(peer) ||
              options.isRelay(peer) ||
              this.connections.carries(peer, (id) => id.startsWith('/libp2p/circuit/')),
          }),
        closeUnused: (peer) => {
          this.#updateConnected(peer, false)
          this.#part(peer, 'unused')
        },
      },
    )
    this.#shaper = shaper
    const minRttMs = (peer: PeerId): number | undefined => this.minRttMs(peer)
    const openPulseSocket = async (peer: PeerId): Promise<Channel | undefined> => {
      const opened = await this.#openSocket(peer, PULSE)
      return opened?.ok === true ? opened.value : undefined
    }
    const isProxied = (peer: PeerId): boolean => this.#isProxied(peer)
    this.#pacer = new BulkPacer({ transport: this, shaper, minRttMs, openPulseSocket, isProxied })
    if (pacesBulk) this.#pacer.start()
    libp2p.addEventListener('connection:open', ({ detail }) => {
      this.#removalNotices.greet(detail)
      if (libp2p.getConnections(detail.remotePeer).length > 1)
        this.#roundTrips.check(detail.remotePeer.toString())
    })
    libp2p.addEventListener('peer:connect', ({ detail }) => this.#updateConnected(detail.toString(), true))
    libp2p.addEventListener('peer:disconnect', ({ detail }) =>
      this.#updateConnected(detail.toString(), false),
    )
    sockets.start({
      shaper: this.#shaper,
      admits: (peer) => !this.#closed && gate.admits(peer),
      blame: (peer, why) => this.blame(peer, why),
      roundTrip: async (peer) => {
        const isLong = (minRttMs(peer) ?? 0) >= BULK_LANES_RTT_MS_MIN
        return isLong && !this.#pacer.isSwarm ? this.#roundTrips.ping(peer) : undefined
      },
      link: (peer) => {
        const quickestMs = pacesBulk ? minRttMs(peer) : undefined
        return quickestMs === undefined ? undefined : { minRttMs: quickestMs, isShared: this.#pacer.isSwarm }
      },
      invite: (peer, invitation) => this.send(peer, BULK, bulkInvitation.encode(invitation)),
      opened: (peer, protocol, channel) => this.#channels.get(protocol)?.(peer, channel),
    })
    if (sockets.isEnabled)
      this.serve(BULK, {
        request: (from, frame, reply) => reply(this.#ticket(from, frame)),
        frame: (from, frame) => this.#openLane(from, frame),
      })
    libp2p.addEventListener('peer:discovery', ({ detail }) => this.connections.hint(detail.id.toString()))
  }

  close(): void {
    this.#closed = true
    this.connections.close()
    this.#roundTrips.close()
    this.#shaper.close()
    this.#pacer.close()
    for (const requester of this.#requesters.values()) requester.close({ code: 'STOPPING', peer: this.self })
    for (const stream of this.#streams.values()) stream.abort('closed')
  }

  send(to: PeerId, protocol: string, frame: Uint8Array, { dial = true }: { dial?: boolean } = {}): void {
    if (this.#closed || !this.#gate.admits(to)) return
    if (frame.length > FRAME_BYTES_MAX)
      return this.#log(`${protocol}: a frame of ${frame.length} B was not sent`)
    if (dial) this.#roundTrips.sending(to, 'frame')
    this.#streamTo(to, protocol).send(packFrame(frame), dial)
  }

  prepare(to: PeerId, protocol: string): void {
    if (!this.#closed && this.#up.has(to)) this.#streamTo(to, protocol).prepare()
  }

  request(
    to: PeerId,
    protocol: string,
    frame: Uint8Array,
    timeoutMs: number,
    done: Done<Uint8Array>,
    moreMs?: () => number,
  ): void {
    const refusal = this.#refusal(to, frame)
    if (refusal !== undefined) return void setImmediate(() => done(failed(refusal)))
    this.#roundTrips.sending(to, 'request')
    const dialMs = dialAllowanceMs(
      this.#gate.neighbours,
      to,
      this.#up.has(to) || this.connections.hasFailed(to),
    )
    const answered: Done<Uint8Array> = (outcome) => {
      if (outcome.ok) this.#roundTrips.heard(to, protocol)
      done(outcome)
    }
    this.#requesterFor(to, protocol).send(frame, timeoutMs + dialMs, answered, moreMs)
  }

  open(to: PeerId, protocol: string, done: Done<Channel>): void {
    const refusal = this.#refusal(to)
    if (refusal !== undefined) {
      setImmediate(() => done(failed(refusal)))
      return
    }
    this.#roundTrips.sending(to, 'request')
    const opened = INTERACTIVE.has(protocol)
      ? this.#openInteractive(to, protocol)
      : this.#openChannel(to, protocol)
    void opened.then(done)
  }

  serve(protocol: string, service: Service): void {
    if (service.frame !== undefined)
      this.#handle(protocol + FRAME, (stream, peer, blame) =>
        readFrames(stream, {
          onFrame: (frame) => {
            this.#roundTrips.heard(peer, protocol)
            service.frame?.(peer, frame)
          },
          onBad: blame,
        }),
      )
    if (service.request !== undefined)
      this.#handle(protocol + REQUEST, (stream, peer, blame) => {
        const answer = (frame: Uint8Array, reply: Done<Uint8Array>): void => {
          this.#roundTrips.heard(peer, protocol)
          service.request?.(peer, frame, reply)
        }
        answerRequests(stream, { peer, counts: this.#countsOf(protocol).answering, answer, blame })
      })
    if (service.channel !== undefined) {
      if (!INTERACTIVE.has(protocol)) this.#channels.set(protocol, service.channel)
      this.#handle(protocol + CHANNEL, (stream, peer, blame, connection) => {
        if (INTERACTIVE.has(protocol))
          return service.channel?.(peer, new InteractiveChannel(stream, peer, blame))
        this.connections.markBulk(connection)
        service.channel?.(peer, this.#streamChannel(stream, peer, !connection.direct, blame))
      })
    }
  }

  allow(peers: ReadonlyMap<PeerId, readonly string[]>): void {
    const before = new Map(
      [...this.#gate.peers(), ...this.#up].map((peer) => [peer, this.#gate.addressesOf(peer)]),
    )
    this.#gate.allow(peers)
    for (const peer of before.keys()) if (!this.#gate.admits(peer)) this.#part(peer, 'not allowed any more')
    for (const peer of this.#gate.peers()) {
      const known = before.get(peer) ?? []
      const now = this.#gate.addressesOf(peer)
      if (before.has(peer) && String(known) === String(now)) continue
      this.#storeAddresses(peer)
      const news = now.filter((address) => !known.includes(address))
      this.connections.hint(peer, !before.has(peer) || news.some((address) => !isRelayed(address)))
    }
    this.connections.kick()
  }

  part(protocol: string, frames: ReadonlyMap<PeerId, Uint8Array>): void {
    this.#removalNotices.set(protocol, frames)
  }

  shape(caps: readonly Cap[]): void {
    this.#shaper.shape(caps)
  }

  keep(neighbours: Neighbours): void {
    this.#gate.neighbours = neighbours
  }

  connected(): PeerId[] {
    return [...this.#up].sort()
  }

  watch(handler: Parameters<Transport['watch']>[0]): void {
    this.#watchers.push(handler)
  }

  rttMs(peer: PeerId): number | undefined {
    return this.#roundTrips.rttMs(peer)
  }

  minRttMs(peer: PeerId): number | undefined {
    return this.#roundTrips.minRttMs(peer)
  }

  hostOf(peer: PeerId): string | undefined {
    if (!this.#up.has(peer)) return undefined
    const connection = this.connections.control(peer)
    return connection?.direct === true ? hostOf(connection) : undefined
  }

  packetLoss(peer: PeerId): number | undefined {
    const address = this.hostOf(peer)
    return address === undefined ? undefined : this.#packetLoss.to(address)
  }

  dropsLargePackets(peer: PeerId): boolean {
    return this.connections.to(peer).some((connection) => this.#options.smallPackets.isNarrow(connection))
  }

  clones(): Clone[] {
    return this.#options.clones.active(performance.now())
  }

  refusers(): PeerId[] {
    return this.#options.clones.refusers(performance.now())
  }

  bulkBytes(peer: PeerId): Bulk {
    const { sentBytes, readBytes } = this.#shaper.flow(peer)
    return { sentBytes, receivedBytes: readBytes }
  }

  addresses(): string[] {
    // A joining peer stores this list. If a new address were missing from it, that peer might never reach the mesh.
    this.#options.confirmAddresses()
    return [...this.ownAddresses(), ...this.#options.relayed()]
  }

  /** Returns the addresses on which this peer listens, without those through relays. */
  ownAddresses(): string[] {
    const direct = this.#libp2p
      .getMultiaddrs()
      .map(String)
      .filter((address) => !isRelayed(address))
    return withWebAddress(direct, this.#options.webAddress, this.self)
  }

  path(peer: PeerId): Path | undefined {
    if (!this.#up.has(peer)) return undefined
    const connection = this.connections.control(peer)
    return connection === undefined ? undefined : connection.direct ? 'direct' : 'relay'
  }

  blame(peer: PeerId, why: string): void {
    this.#log(`${peer}: bad frame, ${why}`)
    if (this.#gate.blame(peer)) this.#part(peer, 'too many bad frames')
  }

  #refusal(to: PeerId, frame?: Uint8Array): Failure | undefined {
    if (this.#closed) return { code: 'STOPPING', peer: this.self }
    if (!this.#gate.admits(to)) return { code: 'PEER_UNREACHABLE', peer: to, afterMs: 0 }
    if (frame === undefined || frame.length <= FRAME_BYTES_MAX) return undefined
    return { code: 'FRAME_TOO_LARGE', bytes: frame.length, bytesMax: FRAME_BYTES_MAX }
  }

  #streamTo(peer: PeerId, protocol: string): MessageStream {
    const key = `${peer} ${protocol}`
    let stream = this.#streams.get(key)
    if (stream === undefined) {
      const connect = (dial: boolean): Promise<Connection> => this.#connect(peer, dial, false)
      stream = new MessageStream({ peer, protocol: protocol + FRAME, connect })
      this.#streams.set(key, stream)
    }
    return stream
  }

  #requesterFor(peer: PeerId, protocol: string): Requester {
    const key = `${peer} ${protocol}`
    let requester = this.#requesters.get(key)
    if (requester === undefined) {
      const connect = (): Promise<Connection> => this.#connect(peer, true, true)
      const blame = (why: string): void => this.blame(peer, why)
      const { sent: counts } = this.#countsOf(protocol)
      requester = new Requester({ peer, protocol: protocol + REQUEST, counts, connect, blame })
      this.#requesters.set(key, requester)
    }
    return requester
  }

  #countsOf(protocol: string): { readonly sent: RequestCounts; readonly answering: RequestCounts } {
    return protocol === DELAY ? this.#pings : this.#requests
  }

  #connect(peer: PeerId, dial: boolean, urgent: boolean): Promise<Connection> {
    const connection = this.connections.control(peer)
    if (connection !== undefined) return Promise.resolve(connection)
    return dial ? this.connections.connect(peer, urgent) : Promise.reject(unreachable(peer, 0))
  }

  async #openChannel(to: PeerId, protocol: string): Promise<Outcome<Channel>> {
    return (await this.#openSocket(to, protocol)) ?? this.#openStream(to, protocol)
  }

  /** Opens a channel on a bulk socket. Returns undefined if no socket can be opened, and the caller then uses a stream. */
  async #openSocket(to: PeerId, protocol: string): Promise<Outcome<Channel> | undefined> {
    const isPulses = protocol === PULSE
    if (!this.#sockets.mayTry(to)) return undefined
    const control = await this.connections.connect(to, true).catch(() => undefined)
    const host = control?.direct === true ? hostOf(control) : undefined
    if (host === undefined || this.dropsLargePackets(to)) return undefined
    const answer = await new Promise<Outcome<Uint8Array>>((resolve) =>
      this.request(to, BULK, bulkAsk.encode({ protocol, lanes: !isPulses }), BULK_ASK_MS, resolve),
    )
    if (!answer.ok) {
      const { failure } = answer
      if (failure.code === 'UNSUPPORTED' && failure.what === protocol) return failed(failure)
      this.#sockets.noteFailure(to, `no ticket: ${failure.code}`)
      return undefined
    }
    try {
      const channel = await this.#sockets.dial(to, host, bulkAnswer.decode(answer.value), { isPulses })
      channel?.countAs?.(purposeOf(protocol))
      if (channel !== undefined) return ok(channel)
      this.#sockets.noteFailure(to, `no socket can be opened to ${host}`)
    } catch (error) {
      this.blame(to, failureOf(error).code)
    }
    return undefined
  }

  #ticket(from: PeerId, frame: Uint8Array): Outcome<Uint8Array> {
    try {
      const { protocol, lanes = false } = bulkAsk.decode(frame)
      if (!this.#channels.has(protocol)) return failed({ code: 'UNSUPPORTED', what: protocol })
      // A bulk socket would send large packets, so the other peer has to use a stream.
      if (this.dropsLargePackets(from)) return failed({ code: 'UNSUPPORTED', what: 'bulk sockets' })
      const load = protocol === PULSE ? 'pulses' : lanes && this.#pacer.isFar(from) ? 'lanes' : 'bulk'
      const issued = this.#sockets.issue(from, protocol, load)
      return issued === undefined
        ? failed({ code: 'PEER_BUSY', peer: this.self, what: 'tickets' })
        : ok(bulkAnswer.encode(issued))
    } catch (error) {
      this.blame(from, failureOf(error).code)
      return failed(failureOf(error))
    }
  }

  #openLane(from: PeerId, frame: Uint8Array): void {
    try {
      void this.#sockets.openLane(from, bulkInvitation.decode(frame))
    } catch (error) {
      this.blame(from, failureOf(error).code)
    }
  }

  async #openStream(to: PeerId, protocol: string): Promise<Outcome<Channel>> {
    try {
      const connection = await this.connections.bulk(to)
      const stream = await newStream(connection, protocol)
      return ok(this.#streamChannel(stream, to, !connection.direct, (why) => this.blame(to, why)))
    } catch (error) {
      return failed(failureOfOpening(error, { peer: to, protocol }))
    }
  }

  async #openInteractive(to: PeerId, protocol: string): Promise<Outcome<Channel>> {
    try {
      const stream = await newStream(await this.#connect(to, true, true), protocol)
      return ok(new InteractiveChannel(stream, to, (why) => this.blame(to, why)))
    } catch (error) {
      return failed(failureOfOpening(error, { peer: to, protocol }))
    }
  }

  #streamChannel(
    stream: Stream,
    peer: PeerId,
    relayed: boolean,
    blame: (why: string) => void,
  ): StreamChannel {
    if (this.#isProxied(peer)) fitWindow(stream, () => this.minRttMs(peer) ?? 0)
    return new StreamChannel(stream, { peer, relayed, pace: this.#shaper.channelPace(peer), blame })
  }

  /** Whether traffic with a peer passes a WebSocket of this peer, which may also be the one to a relay. */
  #isProxied(peer: PeerId): boolean {
    const connections = this.connections.to(peer)
    const isDirect = connections.some(({ direct }) => direct)
    const toRelays = (): Connection[] =>
      this.#libp2p.getConnections().filter(({ direction }) => direction === 'outbound')
    return (isDirect ? connections : toRelays()).some(isWebSocket)
  }

  #handle(
    protocol: string,
    handler: (stream: Stream, peer: PeerId, blame: (why: string) => void, connection: Connection) => void,
  ): void {
    const onStream = (stream: Stream, connection: Connection): void => {
      const peer = connection.remotePeer.toString()
      if (!this.#gate.admits(peer)) return stream.abort(new Error('not allowed'))
      handler(stream, peer, (why) => this.blame(peer, why), connection)
    }
    const options = {
      maxInboundStreams: INBOUND_STREAMS_MAX,
      maxOutboundStreams: INBOUND_STREAMS_MAX,
      runOnLimitedConnection: true,
    }
    this.#libp2p.handle(protocol, onStream, options).catch((error: unknown) => {
      if (!this.#closed) this.#log(`${protocol}: not served, ${failureOf(error).code}`)
    })
  }

  #updateConnected(peer: PeerId, up: boolean): void {
    if (up === this.#up.has(peer) || (up && !this.#gate.admits(peer))) return
    const isUnused = !up && this.#roundTrips.isExpiring(peer)
    if (up) {
      this.#up.add(peer)
      this.#roundTrips.start(peer)
    } else {
      this.#up.delete(peer)
      this.#roundTrips.stop(peer)
      this.#sockets.drop(peer)
      this.#pacer.forget(peer)
    }
    if (!this.#closed) for (const handler of this.#watchers) handler(peer, up, isUnused)
  }

  /** Closes all streams, connections and sockets with a peer. */
  #part(peer: PeerId, why: string): void {
    for (const [key, stream] of this.#streams)
      if (key.startsWith(`${peer} `) && this.#streams.delete(key)) stream.abort('not allowed')
    for (const [key, requester] of this.#requesters)
      if (key.startsWith(`${peer} `) && this.#requesters.delete(key))
        requester.close({ code: 'PEER_UNREACHABLE', peer, afterMs: 0 })
    this.connections.drop(peer, why)
    this.connections.forget(peer)
    this.#sockets.drop(peer)
  }

  /** Stores the addresses of a peer where kad-dht finds them as well. */
  #storeAddresses(peer: PeerId): void {
    const multiaddrs = this.#gate.addressesOf(peer).flatMap((address) => {
      try {
        return [multiaddr(address)]
      } catch {
        this.#log(`${peer}: ${address} is not a multiaddr`)
        return []
      }
    })
    if (multiaddrs.length === 0) return
    this.#libp2p.peerStore.merge(peerIdFromString(peer), { multiaddrs }).catch(() => {})
  }
}

const newStream = (connection: Connection, protocol: string): Promise<Stream> =>
  connection.newStream(protocol + CHANNEL, {
    signal: AbortSignal.timeout(DIAL_MS_MAX),
    maxOutboundStreams: INBOUND_STREAMS_MAX,
    runOnLimitedConnection: true,
  })

/**
 * Returns the address or DNS name of the other end of a TCP connection. A name may resolve to another host, which lacks
 * the key of a bulk socket, so a stream is then used instead. A WebSocket has no such address, because only proxies may
 * reach its ends.
 */
const hostOf = (connection: Connection): string | undefined =>
  isWebSocket(connection)
    ? undefined
    : /^\/(?:ip|dns)[46]?\/([^/]+)\/tcp\/\d+/.exec(connection.remoteAddr.toString())?.[1]
