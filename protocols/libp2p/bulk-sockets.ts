/**
 * Sockets for bulk bytes, beside libp2p: TLS 1.3 with a pre-shared key that one peer gave the other over libp2p
 * (docs/internals/decisions/0012-bulk-sockets.md). Each socket carries a channel, a lane of one (lanes-channel.ts), or pulses
 * (pulses.ts).
 *
 *   dialling    request a ticket ──▶ dial ──handshake──▶ open
 *                  └── refused ───────┴── unreachable ──▶ streams instead, for a while
 *   accepting   issue a ticket ──handshake with its key──▶ open
 *                  └── used, or older than BULK_TICKET_MS ──▶ invalid
 *
 * Invariants: a client without a key gets no further than the first message of a handshake; a socket closes when its
 * peer is no longer admitted, and with the last libp2p connection to it.
 */
import { type AddressInfo, isIPv6, type Socket, type SocketConstructorOpts } from 'node:net'
import { connect, type ConnectionOptions, createServer, type Server, type TLSSocket } from 'node:tls'
import { type BulkAnswer, type BulkInvitation, PORTS_MAX } from '../bulk/messages.ts'
import type { Link } from '../bulk/congestion-window.ts'
import type { PeerId } from '../ids.ts'
import {
  BULK_DIAL_MS,
  BULK_HANDSHAKE_MS,
  BULK_HANDSHAKES_MAX,
  BULK_HANDSHAKES_PER_ADDRESS_MAX,
  BULK_LANES_MAX,
  INBOUND_STREAMS_MAX,
} from '../limits.ts'
import { backoffMs } from '../tasks.ts'
import { purposeOf } from '../traffic.ts'
import type { Channel } from '../transport.ts'
import { firstOf } from './address-race.ts'
import { LanesChannel } from './lanes-channel.ts'
import type { RoundTrip } from './round-trips.ts'
import { NO_PACE, type Shaper, type SocketPace } from './shaper.ts'
import { AHEAD_BYTES_MAX, channelOnSocket, Inlet } from './socket-channel.ts'
import { type Ticket, Tickets } from './tickets.ts'

/**
 * Only one cipher suite is allowed. External pre-shared keys use its hash, SHA-256, and CPUs that run guests have
 * instructions for AES.
 */
const SUITE = {
  minVersion: 'TLSv1.3',
  maxVersion: 'TLSv1.3',
  ciphers: 'TLS_AES_128_GCM_SHA256',
  highWaterMark: AHEAD_BYTES_MAX,
} as const
/** The size of the read buffer, which holds one TLS record. */
const READ_BYTES = 16 * 1024
/**
 * The TCP keep-alive delay. It detects a dead link while a socket outlives the last libp2p connection, whose pings
 * would otherwise do that.
 */
const KEEP_ALIVE_MS = 10_000
/** The first and the longest backoff for a peer to which no bulk socket could be opened. */
const RETRY_MS_MIN = 10_000
const RETRY_MS_MAX = 5 * 60_000

/**
 * What a socket carries: a channel, a channel that may get more lanes (parallel sockets), or pulses (reports for rate
 * control).
 */
export type Load = 'bulk' | 'lanes' | 'pulses'

type Dialled = { readonly socket: TLSSocket; readonly inlet: Inlet }

type Options = {
  readonly shaper: Shaper
  admits(peer: PeerId): boolean
  blame(peer: PeerId, why: string): void
  roundTrip(peer: PeerId): Promise<RoundTrip | undefined>
  /**
   * Returns the link to a peer for the congestion window, or undefined if the data in flight to that peer needs no
   * limit.
   */
  link(peer: PeerId): Link | undefined
  /** Asks the peer to open one more lane, which is a further socket of a channel. */
  invite(peer: PeerId, invitation: BulkInvitation): void
  /** Called with each channel that another peer opens. */
  opened(peer: PeerId, protocol: string, channel: Channel): void
}

export class BulkSockets {
  /** Called with each socket after its handshake. */
  onSocket: (peer: PeerId, socket: Socket) => void = () => {}
  readonly #log: (line: string) => void
  readonly #servers: Server[] = []
  readonly #tickets = new Tickets()
  /** The ticket whose pre-shared key each TLS handshake has used. */
  readonly #ticketOf = new WeakMap<TLSSocket, Ticket>()
  /** Handshakes in progress: the TCP socket of each, by remote address and port. */
  readonly #handshakes = new Map<string, Socket>()
  readonly #sockets = new Map<PeerId, Set<TLSSocket>>()
  /** The channels that may get more lanes (parallel sockets), by the identity of their first TLS pre-shared key. */
  readonly #wideChannels = new Map<
    string,
    { peer: PeerId; host: string; channel: LanesChannel; sockets: number }
  >()
  readonly #failures = new Map<PeerId, { count: number; untilMs: number }>()
  #options: Options | undefined

  /**
   * Listens on the given multiaddrs. With an empty list, bulk sockets are neither accepted nor dialled.
   * @throws The error of a server that cannot listen.
   */
  static async open(listen: readonly string[], log: (line: string) => void): Promise<BulkSockets> {
    const sockets = new BulkSockets(log)
    try {
      for (const address of listen.slice(0, PORTS_MAX)) await sockets.#listen(address)
    } catch (error) {
      await sockets.close()
      throw error
    }
    return sockets
  }

  constructor(log: (line: string) => void) {
    this.#log = log
  }

  start(options: Options): void {
    this.#options = options
  }

  async close(): Promise<void> {
    for (const peer of this.#sockets.keys()) this.drop(peer)
    // Pending handshakes are aborted, because a closing server waits for all of its connections.
    for (const socket of this.#handshakes.values()) socket.destroy()
    await Promise.all(
      this.#servers.splice(0).map((server) => new Promise<void>((resolve) => server.close(() => resolve()))),
    )
  }

  /** Whether this peer uses bulk sockets. A peer that does not accept them does not dial them either. */
  get isEnabled(): boolean {
    return this.#servers.length > 0
  }

  /**
   * Issues a ticket with which a peer opens one channel. Returns undefined if that peer has too many tickets or
   * sockets.
   */
  issue(peer: PeerId, protocol: string, load: Load = 'bulk'): BulkAnswer | undefined {
    const channelOn = (socket: TLSSocket, identity: string): Channel => {
      if (load === 'lanes') return this.#lanesChannel(peer, socket, identity)
      return load === 'pulses' ? this.#unpaced(peer, socket) : this.#channel(peer, socket)
    }
    const answer = this.#issue(peer, INBOUND_STREAMS_MAX, (socket, { identity }) => {
      const channel = channelOn(socket, identity)
      channel.countAs?.(purposeOf(protocol))
      this.#options?.opened(peer, protocol, channel)
    })
    return answer && load === 'lanes' ? { ...answer, lanes: true } : answer
  }

  #issue(peer: PeerId, socketsMax: number, opened: Ticket['opened']): BulkAnswer | undefined {
    if ((this.#sockets.get(peer)?.size ?? 0) >= socketsMax) return undefined
    const ticket = this.#tickets.issue(peer, opened)
    if (ticket === undefined) return undefined
    const ports = [...new Set(this.#servers.map((server) => (server.address() as AddressInfo).port))]
    return { ports, identity: ticket.identity, key: ticket.key }
  }

  /** Creates a channel that asks its peer to open more lanes (parallel sockets) when they would make it faster. */
  #lanesChannel(peer: PeerId, socket: TLSSocket, identity: string): Channel {
    const options = this.#options as Options
    const invite = (): void => {
      const ticket = this.#issue(peer, BULK_LANES_MAX, (more) => channel.add(this.#lane(peer, more)))
      if (ticket !== undefined) options.invite(peer, { channel: identity, ticket })
    }
    const widen = {
      roundTrip: () => options.roundTrip(peer),
      link: () => options.link(peer),
      invite,
      flow: options.shaper.flow(peer),
    }
    const channel = new LanesChannel(this.#lane(peer, socket), {
      peer,
      blame: (why) => options.blame(peer, why),
      widen,
    })
    return channel
  }

  /**
   * Whether to try a bulk socket to a peer. It is false during the backoff after the peer could not be reached, or
   * issued no ticket.
   */
  mayTry(peer: PeerId): boolean {
    return this.isEnabled && performance.now() >= (this.#failures.get(peer)?.untilMs ?? 0)
  }

  noteFailure(peer: PeerId, why: string): void {
    const count = (this.#failures.get(peer)?.count ?? 0) + 1
    const forMs = backoffMs(RETRY_MS_MIN, RETRY_MS_MAX, count - 1)
    this.#failures.set(peer, { count, untilMs: performance.now() + forMs })
    if (count === 1) this.#log(`${peer}: bulk goes over libp2p, ${why}`)
  }

  /** Opens the channel of a ticket; undefined when no port of the peer can be reached. */
  async dial(
    peer: PeerId,
    host: string,
    answer: BulkAnswer,
    { isPulses = false } = {},
  ): Promise<Channel | undefined> {
    const dialled = await this.#dial(peer, host, answer)
    if (dialled === undefined) return undefined
    this.#failures.delete(peer)
    const { socket, inlet } = dialled
    if (isPulses) return this.#unpaced(peer, socket, inlet)
    if (answer.lanes !== true) return this.#channel(peer, socket, inlet)
    const blame = (why: string): void => this.#options?.blame(peer, why)
    const channel = new LanesChannel(this.#lane(peer, socket, inlet), { peer, blame })
    this.#wideChannels.set(answer.identity, { peer, host, channel, sockets: 1 })
    channel.onClose(() => this.#wideChannels.delete(answer.identity))
    return channel
  }

  /** Opens one more lane (parallel socket) of a channel, as the peer at its other end has requested. */
  async openLane(from: PeerId, { channel: identity, ticket }: BulkInvitation): Promise<void> {
    const wide = this.#wideChannels.get(identity)
    // The channel may have closed meanwhile.
    if (wide === undefined || wide.peer !== from || wide.sockets >= BULK_LANES_MAX) return
    wide.sockets++
    const dialled = await this.#dial(from, wide.host, ticket)
    if (dialled === undefined) return void wide.sockets--
    dialled.socket.once('close', () => wide.sockets--)
    wide.channel.add(this.#lane(from, dialled.socket, dialled.inlet))
  }

  /**
   * Dials the ports that a peer has offered for a bulk socket, and returns undefined if none can be reached. The
   * pre-shared key is valid for one handshake, so only one port accepts it even if two answer.
   */
  async #dial(
    peer: PeerId,
    host: string,
    { ports, identity, key }: BulkAnswer,
  ): Promise<Dialled | undefined> {
    const dialled = await firstOf(ports, {
      dial: async (port, signal, answered) => {
        const inlet = new Inlet()
        // node:tls passes `onread` on to its socket, although its types do not declare that option.
        const reading: Pick<SocketConstructorOpts, 'onread'> = {
          onread: {
            buffer: Buffer.allocUnsafeSlow(READ_BYTES),
            callback: (bytes, buffer) => inlet.push(buffer.subarray(0, bytes)),
          },
        }
        const options: ConnectionOptions = {
          ...SUITE,
          host,
          port,
          pskCallback: () => ({ identity, psk: key }),
          // The pre-shared key proves the server's identity, so there is no certificate to check.
          checkServerIdentity: () => undefined,
        }
        const socket = connect({ ...options, ...reading })
        await connected(socket, signal, answered)
        return { socket, inlet }
      },
      discard: ({ socket }) => socket.destroy(),
    }).catch(() => undefined)
    if (dialled === undefined) return undefined
    if (this.#options?.admits(peer) !== true) return void dialled.socket.destroy()
    this.#keep(peer, dialled.socket)
    return dialled
  }

  /**
   * Closes all bulk sockets with a peer, and invalidates its tickets, the single-use keys with which it could open
   * more.
   */
  drop(peer: PeerId): void {
    this.#tickets.forget(peer)
    for (const socket of this.#sockets.get(peer) ?? []) socket.destroy()
  }

  async #listen(address: string): Promise<void> {
    const [, host = '', port = ''] = /^\/(?:ip[46]|dns[46]?)\/([^/]+)\/tcp\/(\d+)/.exec(address) ?? []
    try {
      await this.#serve(host, Number(port))
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EADDRINUSE') throw error
      // Any port will do, because tickets tell the other peer the port.
      this.#log(`bulk: port ${port} is in use, using a free one`)
      await this.#serve(host, 0)
    }
  }

  #serve(host: string, port: number): Promise<void> {
    const server = createServer({
      ...SUITE,
      handshakeTimeout: BULK_HANDSHAKE_MS,
      pskCallback: (socket, identity) => {
        const ticket = this.#tickets.take(identity)
        if (ticket !== undefined) this.#ticketOf.set(socket, ticket)
        return ticket?.key ?? null
      },
    })
    server.on('connection', (socket: Socket) => this.#limit(socket))
    server.on('tlsClientError', (_, socket) => socket.destroy())
    server.on('secureConnection', (socket) => this.#accept(socket))
    return new Promise((resolve, reject) => {
      server.once('error', reject)
      server.listen({ host, port, ipv6Only: isIPv6(host) }, () => {
        server.off('error', reject)
        server.on('error', (error) => this.#log(`bulk: ${error.message}`))
        this.#servers.push(server)
        resolve()
      })
    })
  }

  /** Bounds the handshakes in progress, in total and for each remote address, as anybody can start one. */
  #limit(socket: Socket): void {
    const own = [...this.#handshakes.values()].filter(
      (each) => each.remoteAddress === socket.remoteAddress,
    ).length
    if (this.#handshakes.size >= BULK_HANDSHAKES_MAX || own >= BULK_HANDSHAKES_PER_ADDRESS_MAX)
      return void socket.destroy()
    const end = endOf(socket)
    this.#handshakes.set(end, socket)
    socket.once('close', () => this.#handshakes.delete(end))
  }

  #accept(socket: TLSSocket): void {
    this.#handshakes.delete(endOf(socket))
    const ticket = this.#ticketOf.get(socket)
    // A socket that resumes an earlier TLS session has none of this peer's tickets, and is refused.
    if (ticket === undefined || this.#options?.admits(ticket.peer) !== true) return void socket.destroy()
    this.#keep(ticket.peer, socket)
    ticket.opened(socket, ticket)
  }

  #keep(peer: PeerId, socket: TLSSocket): void {
    const sockets = this.#sockets.get(peer) ?? new Set()
    this.#sockets.set(peer, sockets.add(socket))
    this.onSocket(peer, socket)
    socket.setNoDelay(true)
    socket.setKeepAlive(true, KEEP_ALIVE_MS)
    socket.on('error', () => {})
    socket.once('close', () => {
      sockets.delete(socket)
      if (sockets.size === 0 && this.#sockets.get(peer) === sockets) this.#sockets.delete(peer)
    })
  }

  #channel(
    peer: PeerId,
    socket: TLSSocket,
    inlet?: Inlet,
    aheadBytesMax?: number,
    pace: SocketPace = (this.#options as Options).shaper.channelPace(peer),
  ): Channel {
    const blame = (why: string): void => this.#options?.blame(peer, why)
    return channelOnSocket(socket, { peer, pace, blame }, inlet, aheadBytesMax)
  }

  /** Wraps a socket as a lane, one of a bulk channel's parallel sockets. A lane buffers only one frame at a time. */
  #lane(peer: PeerId, socket: TLSSocket, inlet?: Inlet): Channel {
    return this.#channel(peer, socket, inlet, 1)
  }

  /**
   * Wraps a socket as a channel for pulses (reports for rate control), which buffers one frame at a time and ignores
   * bandwidth caps.
   */
  #unpaced(peer: PeerId, socket: TLSSocket, inlet?: Inlet): Channel {
    return this.#channel(peer, socket, inlet, 1, NO_PACE)
  }
}

const endOf = ({ remoteAddress, remotePort }: Socket): string => `${remoteAddress} ${remotePort}`

/**
 * Resolves when the handshake is done.
 * @throws Error when it takes too long; the socket is then destroyed.
 */
async function connected(socket: TLSSocket, signal: AbortSignal, answered: () => void): Promise<void> {
  const { promise, resolve, reject } = Promise.withResolvers<void>()
  const late = (): void => void socket.destroy()
  let timer = setTimeout(late, BULK_DIAL_MS)
  signal.addEventListener('abort', late, { once: true })
  socket.once('connect', () => {
    clearTimeout(timer)
    timer = setTimeout(late, BULK_HANDSHAKE_MS)
    answered()
  })
  socket.once('secureConnect', resolve)
  socket.once('close', () => reject(new Error('not connected')))
  socket.on('error', () => {})
  try {
    await promise
  } finally {
    clearTimeout(timer)
    signal.removeEventListener('abort', late)
  }
}
