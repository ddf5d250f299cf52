/**
 * Recognises a path that drops large packets without telling the sender (a path MTU black hole), and works around it.
 * Some LTE and PPPoE lines do that. TCP connects on such a path, but the TLS handshake stalls, because it has the first
 * full packets in both directions.
 *
 *   a handshake stalls ──▶ the next dial races a usual socket against one that is limited to small packets
 *       the usual socket connects                 the path is fine, and further dials are plain
 *       only the limited socket connects          the path is narrow, and further dials race too
 *
 * The limit is TCP_MAXSEG. It is announced in the SYN, so it binds both ends, also a peer of an older release.
 */
import { spawn } from 'node:child_process'
import { lookup } from 'node:dns/promises'
import { once } from 'node:events'
import net, { type NetConnectOpts } from 'node:net'
import { closingOthers } from '../descriptors.ts'
import type { Connection, Transport } from '@libp2p/interface'
import type { Multiaddr } from '@multiformats/multiaddr'
import { DIAL_MS_MAX } from '../limits.ts'

/** libp2p's event once TCP is connected and the TLS handshake begins. */
export const ANSWERED = 'upgrader:encrypt-outbound-connection'

type DialOptions = Parameters<Transport['dial']>[1]
/** The dial option by which a transport learns that it must limit its socket. */
export type SmallPacketOptions = { readonly smallPackets?: typeof smallPacketSocket }
type Dial = (address: Multiaddr, options: DialOptions & SmallPacketOptions) => Promise<Connection>

/** A TCP segment of this size fits into 1,280 bytes with its headers. Every IPv6 link must carry packets of that size. */
const SEGMENT_BYTES = 1_200
/** A handshake that is given up after this long has stalled. The shortest timeout of a dial is somewhat longer. */
const STALLED_MS = 1_000
/** Node cannot set this socket option. 6 is IPPROTO_TCP, and 2 is TCP_MAXSEG. */
const SET_LIMIT = `open(my $socket, "+<&=3") or exit 1; setsockopt($socket, 6, 2, ${SEGMENT_BYTES}) or exit 1`

export class SmallPackets {
  /** The peers with which a handshake has stalled. A peer is removed when a usual socket connects to it. */
  readonly #suspects = new Set<string>()
  readonly #narrow = new WeakSet<Connection>()

  /** Whether this connection works only because it is limited to small packets. */
  isNarrow(connection: Connection): boolean {
    return this.#narrow.has(connection)
  }

  /** Whether a handshake with this peer has stalled, so that the next dial tries small packets too. */
  suspects(peer: string): boolean {
    return this.#suspects.has(peer)
  }

  /** Changes the dials of a transport as described above. */
  around<T extends Transport>(transport: T): T {
    const dial: Dial = transport.dial.bind(transport)
    transport.dial = (address, options) => {
      // Hole punching sets `initiator`, and works only from its one port.
      if ('initiator' in options) return dial(address, options)
      // The id of a successor is not known before it answers, so its address stands in.
      const peer = address.getComponents().findLast(({ name }) => name === 'p2p')?.value ?? address.toString()
      return this.#suspects.has(peer)
        ? this.#race(dial, peer, address, options)
        : this.#dialUsual(dial, peer, address, options, () => {})
    }
    return transport
  }

  async #dialUsual(
    dial: Dial,
    peer: string,
    address: Multiaddr,
    options: DialOptions,
    onAnswer: () => void,
  ): Promise<Connection> {
    let answeredMs: number | undefined
    // The stall is noted at the abort itself, so that it is known before the caller learns that the dial has failed.
    const noteStall = (): void => {
      if (performance.now() - (answeredMs ?? Infinity) >= STALLED_MS) this.#suspects.add(peer)
    }
    const onProgress: DialOptions['onProgress'] = (event) => {
      options.onProgress?.(event)
      if (event.type !== ANSWERED || answeredMs !== undefined) return
      answeredMs = performance.now()
      onAnswer()
    }
    options.signal.addEventListener('abort', noteStall, { once: true })
    try {
      const connection = await dial(address, { ...options, onProgress })
      this.#suspects.delete(peer)
      return connection
    } catch (error) {
      // The other end may give up first.
      if (!options.signal.aborted) noteStall()
      throw error
    } finally {
      options.signal.removeEventListener('abort', noteStall)
    }
  }

  /**
   * The usual socket has a head start of a round trip. It also gets DIAL_MS_MAX more once it has lost, so that a lost
   * packet or a busy host is not taken for a narrow path.
   */
  #race(dial: Dial, peer: string, address: Multiaddr, options: DialOptions): Promise<Connection> {
    const { promise, resolve, reject } = Promise.withResolvers<Connection>()
    const usual = new AbortController()
    const limited = new AbortController()
    const abort = (): void => [usual, limited].forEach((each) => each.abort(options.signal.reason))
    options.signal.addEventListener('abort', abort, { once: true })
    let winner: Connection | undefined
    let second: Promise<void> | undefined
    const finish = (connection: Connection): boolean => {
      if (winner === undefined) resolve((winner = connection))
      else connection.abort(new Error('another socket was faster'))
      return winner === connection
    }
    const dialLimited = async (): Promise<void> => {
      const connection = await dial(address, {
        ...options,
        signal: limited.signal,
        smallPackets: smallPacketSocket,
      })
      if (!finish(connection)) return
      this.#narrow.add(connection)
      setTimeout(() => usual.abort(new Error('the handshake has stalled')), DIAL_MS_MAX).unref()
    }
    const onAnswer = (): void => void (second = dialLimited().catch(() => {}))
    this.#dialUsual(dial, peer, address, { ...options, signal: usual.signal }, onAnswer).then(
      (connection) => {
        if (winner === undefined) limited.abort(new Error('another socket was faster'))
        else this.#narrow.delete(winner)
        finish(connection)
      },
      (error: unknown) => Promise.resolve(second).then(() => reject(error)),
    )
    if (options.signal.aborted) abort()
    return promise.finally(() => options.signal.removeEventListener('abort', abort))
  }
}

/** Makes a TCP transport obey `smallPackets`. @libp2p/tcp passes its options to `net.connect`. */
export function obeyingSmallPackets(tcp: Transport): Transport {
  const dial = tcp.dial.bind(tcp)
  tcp.dial = async (address, options: DialOptions & SmallPacketOptions) => {
    if (options.smallPackets === undefined) return dial(address, options)
    options.signal.throwIfAborted()
    const socket = await options.smallPackets(address.toString().split('/')[2] ?? '')
    if (options.signal.aborted) (socket as { handle: BoundSocket }).handle.close()
    return dial(address, { ...options, ...socket } as DialOptions)
  }
  return tcp
}

type BoundSocket = { fd(): number; close(): void }

/**
 * Returns the options with which `net.connect` uses a socket that is limited to small packets.
 * @throws Error if the host name is unknown, or perl is missing.
 */
export async function smallPacketSocket(host: string): Promise<Partial<NetConnectOpts>> {
  const { family } = await lookup(host)
  const { BoundSocket } = net as unknown as { BoundSocket: new (options: object) => BoundSocket }
  const handle = new BoundSocket({ host: family === 6 ? '::' : '0.0.0.0' })
  try {
    const perl = spawn(
      ...closingOthers('perl', ['-e', SET_LIMIT], {
        stdio: ['ignore', 'ignore', 'ignore', handle.fd()],
        timeout: DIAL_MS_MAX,
      }),
    )
    const [code] = (await once(perl, 'exit')) as [number | null]
    if (code !== 0) throw new Error('TCP_MAXSEG cannot be set')
  } catch (error) {
    handle.close()
    throw error
  }
  return { handle, family, autoSelectFamily: false } as Partial<NetConnectOpts>
}
