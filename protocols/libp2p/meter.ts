/**
 * Measures the traffic of real sockets by purpose. The total of a socket is its payload, which Node counts, plus
 * headers, acknowledgements and retransmissions. Those are estimated, and corrected from Linux's counts for each socket
 * that lasts a minute. The streams of a socket share its total by their frames. A relayed connection has no socket: its
 * streams take their shares of the socket to the relay.
 *
 * Nothing here runs for each read or write of a bulk socket. libp2p has no hook for frames;
 * test/protocols/libp2p/meter.test.ts checks the internals that this file relies on.
 */
import { isIPv6, type Socket } from 'node:net'
import type { Connection, Libp2pEvents, Stream, Transport, TypedEventTarget } from '@libp2p/interface'
import type { PeerId } from '../ids.ts'
import {
  type ByPurpose,
  byPurpose,
  type Meter,
  type Purpose,
  purposeOf,
  PURPOSES,
  totalOf,
} from '../traffic.ts'
import { readSockets, socketLines } from './packet-loss.ts'

/** The size of the IP and TCP headers of a packet, with TCP timestamps. */
const HEADERS_BYTES = { v4: 52, v6: 72 }
/** Each 1,448 bytes of payload cost one full packet and half an acknowledgement. */
const PACKETS_PER_BYTE = 1.5 / 1_448
/** A small frame has a packet of its own, and mostly an acknowledgement. */
const PACKETS_PER_FRAME = 1.45
/** The number of packets for the TCP and TLS handshakes and for closing the socket. */
const HANDSHAKE_PACKETS = 14
/**
 * The estimated size of a TLS handshake. Node does not count the handshake of a bulk socket, and nothing counts a
 * handshake inside a relay circuit.
 */
const HANDSHAKE_BYTES = 3_000
/** The overhead of a frame: the headers of yamux, TLS and the frame's packets. */
const FRAME_BYTES = 110
/** The size of a SYN, or of the answer that refuses it. Linux repeats a SYN about once a second. */
const SYN_BYTES = 60
/**
 * The interval between corrections of the traffic estimates from Linux's counts. It is just under a minute, so that
 * each minute of the traffic forecast has one.
 */
const LOOK_MS = 55_000
/**
 * The most streams that wait to have their share of a socket's traffic attributed to them. A limit is needed because
 * waiting keeps closed streams in memory.
 */
const WAITING_MAX = 256

type Header = {
  readonly type: number
  readonly flag: number
  readonly streamID: number
  readonly length: number
}
/** The internals of libp2p 3's connection, and of @libp2p/yamux 8. */
type Internals = {
  readonly maConn: { readonly socket?: Socket; readonly stream?: Stream }
  readonly muxer: {
    readonly streams: readonly (Stream & { readonly streamId: number })[]
    sendFrame(header: Header, data?: unknown): boolean
    handleFrame(frame: { readonly header: Header }): void
  }
}
const YAMUX = { data: 0, windowUpdate: 1 }

/**
 * A source of traffic. The purpose of a stream or bulk socket is looked up late, because it is not yet known when the
 * first bytes pass.
 */
type User = Stream | Socket | Purpose
type Account = {
  readonly peer: PeerId
  readonly socket: Socket
  readonly address: string
  readonly ends: string
  frames: number
  /**
   * The socket's overhead (headers, acknowledgements and retransmissions) that Linux has counted, minus the estimated
   * overhead.
   */
  correctionBytes: number
  settledBytes: number
  /** The weight of each source of traffic since the socket's bytes were last attributed. */
  readonly waiting: Map<User, number>
  /** The weights by which the socket's bytes were last attributed to purposes. */
  shares: ByPurpose
  readonly connection?: Connection
}

/**
 * The purpose of each labelled stream or socket. `circuit` marks a stream that carries a relayed connection of this
 * peer.
 */
const labels = new WeakMap<Stream | Socket, Purpose | 'circuit'>()
export const countAs = (user: Stream | Socket, purpose: Purpose): void => void labels.set(user, purpose)

export class SocketMeter implements Meter {
  readonly #accounts = new Set<Account>()
  /** The bytes that were attributed since the last `take`, by peer and purpose. */
  readonly #settled = new Map<PeerId, ByPurpose>()
  readonly #read: typeof readSockets
  #lookedMs = -Infinity

  constructor(read = readSockets) {
    this.#read = read
  }

  take(isOwnSite: (peer: PeerId) => boolean): ByPurpose {
    for (const account of this.#accounts) this.#settle(account)
    const counted = [...this.#settled].filter(([peer]) => !isOwnSite(peer))
    this.#settled.clear()
    if (performance.now() - this.#lookedMs >= LOOK_MS)
      void this.#correct([...this.#accounts].filter(({ peer }) => !isOwnSite(peer)))
    return byPurpose((purpose) => Math.round(counted.reduce((sum, [, bytes]) => sum + bytes[purpose], 0)))
  }

  addBulkSocket(peer: PeerId, socket: Socket): void {
    this.#open(peer, socket)
    this.#bytesOf(peer).connections += HANDSHAKE_BYTES
  }

  /** The libp2p service that meters each new connection. */
  readonly service = ({ events }: { readonly events: TypedEventTarget<Libp2pEvents> }): object => {
    events.addEventListener('connection:open', ({ detail }) => this.#addConnection(detail))
    return {}
  }

  #addConnection(connection: Connection): void {
    const {
      maConn: { socket, stream: circuit },
      muxer,
    } = connection as unknown as Internals
    const account = socket
      ? this.#open(connection.remotePeer.toString(), socket, connection)
      : circuit && this.#carrierOf(circuit)
    if (account === undefined) return
    this.#weigh(account, 'connections', HANDSHAKE_BYTES)
    if (circuit !== undefined) labels.set(circuit, 'circuit')
    const count = ({ flag, length, streamID, type }: Header): void => {
      // Window updates are not counted, because they travel with other frames (encrypter.ts).
      if (type === YAMUX.windowUpdate && flag === 0) return
      if (socket !== undefined) account.frames++
      const user = streamID === 0 ? 'pings' : muxer.streams.find(({ streamId }) => streamId === streamID)
      this.#weigh(account, user ?? 'connections', FRAME_BYTES + (type === YAMUX.data ? length : 0))
    }
    const send = muxer.sendFrame.bind(muxer)
    const handle = muxer.handleFrame.bind(muxer)
    muxer.sendFrame = (header, data) => {
      count(header)
      return send(header, data)
    }
    muxer.handleFrame = (frame) => {
      count(frame.header)
      handle(frame)
    }
  }

  /**
   * Makes a transport count the packets of failed dials. These add up, because a site that is down is dialled again and
   * again.
   */
  countingFailedDials(tcp: Transport): Transport {
    const dial = tcp.dial.bind(tcp)
    tcp.dial = (address, options) => {
      const startedMs = performance.now()
      return dial(address, options).catch((error: unknown) => {
        const peer = address.getComponents().findLast(({ name }) => name === 'p2p')?.value
        const packets = /ECONNREFUSED/.test(String(error))
          ? 2
          : Math.ceil((performance.now() - startedMs) / 1_000)
        if (peer !== undefined && !/ENETUNREACH/.test(String(error)))
          this.#bytesOf(peer).connections += packets * SYN_BYTES
        throw error
      })
    }
    return tcp
  }

  #open(peer: PeerId, socket: Socket, connection?: Connection): Account {
    const address = (socket.remoteAddress ?? '').replace(/^::ffff:/, '')
    const account: Account = {
      peer,
      socket,
      address,
      ends: `${socket.localPort} ${address} ${socket.remotePort}`,
      frames: 0,
      correctionBytes: 0,
      settledBytes: 0,
      waiting: new Map(),
      shares: { ...byPurpose(), connections: 1 },
      ...(connection && { connection }),
    }
    if (!socket.destroyed) this.#accounts.add(account)
    socket.once('close', () => {
      this.#settle(account)
      this.#accounts.delete(account)
    })
    return account
  }

  #carrierOf(circuit: Stream): Account | undefined {
    return this.#accounts.values().find(({ connection }) => connection?.streams.includes(circuit))
  }

  #weigh(account: Account, user: User, bytes: number): void {
    account.waiting.set(user, (account.waiting.get(user) ?? 0) + bytes)
    if (account.waiting.size > WAITING_MAX) this.#settle(account)
  }

  #settle(account: Account): void {
    const { connection, peer, socket, waiting } = account
    if (connection === undefined) waiting.set(socket, 1)
    const weights = byPurpose()
    for (const [user, bytes] of waiting) {
      const label = labelOf(user)
      if (label !== 'circuit') weights[label] += bytes
    }
    waiting.clear()
    if (totalOf(weights) > 0) account.shares = weights
    // The traffic counts never decrease, so an overestimate is subtracted from the socket's later bytes.
    const due =
      payloadBytes(socket) + estimatedBytes(account) + account.correctionBytes - account.settledBytes
    if (due <= 0) return
    account.settledBytes += due
    const bytes = this.#bytesOf(peer)
    const whole = totalOf(account.shares)
    for (const purpose of PURPOSES) bytes[purpose] += (due * account.shares[purpose]) / whole
  }

  #bytesOf(peer: PeerId): ByPurpose {
    const bytes = this.#settled.get(peer) ?? byPurpose()
    this.#settled.set(peer, bytes)
    return bytes
  }

  /** Corrects the estimated overhead with the counts from `ss`. If `ss` is missing, the estimates stay. */
  async #correct(accounts: readonly Account[]): Promise<void> {
    if (accounts.length === 0) return
    this.#lookedMs = performance.now()
    const addresses = new Set(accounts.map(({ address }) => address))
    const byEnds = new Map(accounts.map((account) => [account.ends, account]))
    for (const { address, countOf, here, port } of socketLines(
      await this.#read([...addresses]).catch(() => ''),
    )) {
      const account = byEnds.get(`${here.split(':').at(-1)} ${address} ${port}`)
      const packets = countOf('segs_out:') + countOf('segs_in:')
      if (account !== undefined && packets > 0)
        account.correctionBytes =
          packets * headersBytes(account) + countOf('bytes_retrans:') - estimatedBytes(account)
    }
  }
}

function labelOf(user: User): Purpose | 'circuit' {
  if (typeof user === 'string') return user
  return labels.get(user) ?? purposeOf('protocol' in user ? user.protocol : '')
}

/** Returns the bytes that a socket has read and written. Node has no `bytesWritten` for some destroyed sockets. */
const payloadBytes = (socket: Socket): number => socket.bytesRead + (socket.bytesWritten || 0)
const headersBytes = ({ address }: Account): number => HEADERS_BYTES[isIPv6(address) ? 'v6' : 'v4']
const estimatedBytes = (account: Account): number =>
  headersBytes(account) *
  (HANDSHAKE_PACKETS + account.frames * PACKETS_PER_FRAME + payloadBytes(account.socket) * PACKETS_PER_BYTE)
