/**
 * NAT traversal: libp2p's AutoNAT and DCUtR, adapted to a mesh whose peers are connected already, and TCP dials from
 * one port, as hole punching needs them. See docs/internals/decisions/0009-nat.md.
 */
import { createServer, type AddressInfo } from 'node:net'
import { autoNAT } from '@libp2p/autonat'
import { dcutr } from '@libp2p/dcutr'
import type { Connection, IdentifyResult, Transport } from '@libp2p/interface'
import { tcp } from '@libp2p/tcp'
import type { Multiaddr } from '@multiformats/multiaddr'
import { DIAL_MS_MAX } from '../limits.ts'
import { firstOf } from './address-race.ts'
import { override } from './overrides.ts'
import { TCP } from './stack.ts'

type Components = Parameters<ReturnType<typeof autoNAT>>[0] & Parameters<ReturnType<typeof dcutr>>[0]
type TcpComponents = Parameters<ReturnType<typeof tcp>>[0]
type TcpDial = Transport['dial']
type DialOptions = Parameters<TcpDial>[1]

/**
 * The most observed addresses that are offered for hole punching: one, or two with IPv6, and as many from before a
 * change.
 */
const OBSERVED_MAX = 4
const HOLE_TRIES = 2

/**
 * A TCP transport that dials from one local port where possible. The NAT then maps all dials to one external port,
 * which peers observe, and which others can dial while this peer dials them. A second connection with the same remote
 * address cannot use the port, nor can one right after the first closed; these use any port.
 */
export class SharedPort {
  #port: number | undefined
  readonly #made = new WeakSet<Connection>()
  /** The addresses of this peer that others observed, the newest last. */
  #observed: Multiaddr[] = []

  static async open(): Promise<SharedPort> {
    const shared = new SharedPort()
    shared.#port = await freePort().catch(() => undefined)
    return shared
  }

  readonly transport = (components: TcpComponents): Transport => {
    const transport = tcp(TCP)(components)
    const dial: TcpDial = transport.dial.bind(transport)
    transport.dial = (address, options) => this.#dial(dial, address, asServer(options))
    return transport
  }

  /** Called with the result of libp2p's identify, which has the observed address. */
  addObserved({ connection, observedAddr }: IdentifyResult): void {
    if (observedAddr === undefined || !this.#made.has(connection)) return
    const others = this.#observed.filter((each) => !each.equals(observedAddr))
    this.#observed = [...others, observedAddr].slice(-OBSERVED_MAX)
  }

  /** Returns the external addresses from which this peer dials. */
  observed(): Multiaddr[] {
    return this.#observed
  }

  async #dial(dial: TcpDial, address: Multiaddr, options: DialOptions): Promise<Connection> {
    // A socket that is limited to small packets is bound to a port already.
    if (this.#port === undefined || 'handle' in options || /^\/ip(4\/127\.|6\/)/.test(address.toString()))
      return dial(address, options)
    try {
      // @libp2p/tcp passes its options to net.connect.
      const connection = await dial(address, { ...options, localPort: this.#port } as typeof options)
      this.#made.add(connection)
      return connection
    } catch (error) {
      if (!/EADDRNOTAVAIL|EADDRINUSE/.test(String(error))) throw error
      return dial(address, options)
    }
  }
}

/**
 * Marks a dial as inbound if this end is not the initiator. When both ends dial each other, one has to act as the
 * server, and yamux decides its role by the direction.
 */
function asServer(options: DialOptions): DialOptions {
  const { upgrader } = options
  if ((options as { initiator?: boolean }).initiator !== false) return options
  const upgradeOutbound: typeof upgrader.upgradeOutbound = (connection, ...rest) =>
    upgrader.upgradeOutbound(Object.assign(connection, { direction: 'inbound' }), ...(rest as [never]))
  return { ...options, upgrader: override(upgrader, { upgradeOutbound }) }
}

/** Returns a port on which nothing listens, because dials cannot share the port of a listening socket. */
function freePort(): Promise<number> {
  return new Promise((resolve, reject) => {
    const server = createServer().on('error', reject)
    server.listen(0, () => {
      const { port } = server.address() as AddressInfo
      server.close(() => resolve(port))
    })
  })
}

/**
 * AutoNAT confirms public addresses. By default it walks the DHT every minute for peers to ask; the connected ones are
 * enough. And it has to force a new dial: every peer that asks is connected already, so libp2p would return that
 * connection, and AutoNAT would close it.
 */
export const boundedAutoNat = (components: Components): unknown =>
  autoNAT({ timeout: DIAL_MS_MAX, maxInboundStreams: 1, maxOutboundStreams: 2, maxMessageSize: 4_096 })({
    ...pick(components),
    connectionManager: override(components.connectionManager, {
      openConnection: (target, options) =>
        components.connectionManager.openConnection(target, { ...options, force: true }),
    }),
    randomWalk: {
      // eslint-disable-next-line no-empty-function
      async *walk() {},
    },
  })

/**
 * DCUtR over TCP needs three things that libp2p lacks: the external address (identify ignores observed TCP addresses,
 * as libp2p dials from any port), a dial from that port, and one end that acts as the server when both dial (the dial
 * queue loses that option). It must also not close the relayed connection while streams use it: connections.ts closes
 * it later.
 */
export const holePunching =
  (sharedPort: SharedPort) =>
  (components: Components): unknown => {
    const { addressManager, connectionManager, registrar, transportManager } = components
    // Hole punching is skipped if a direct connection exists. Both peers may have dialled each other through relays,
    // and the first circuit may have led to one.
    const isDirect = (peer: Connection['remotePeer']): boolean =>
      connectionManager.getConnections(peer).some(({ direct, status }) => direct && status === 'open')
    return dcutr({ timeout: DIAL_MS_MAX, retries: HOLE_TRIES })({
      ...pick(components),
      addressManager: override(addressManager, {
        getAddresses: () => [...sharedPort.observed(), ...addressManager.getAddresses()],
      }),
      connectionManager: override(connectionManager, {
        openConnection: (target, options) =>
          Array.isArray(target) && options?.priority !== undefined
            ? firstOf(target, {
                dial: (address, signal) => transportManager.dial(address, { ...options, signal }),
                discard: (connection) => connection.abort(new Error('another address was faster')),
                signal: options.signal,
                // All addresses are dialled at once, because both ends have to dial at the same time to open their
                // NATs.
                nextMs: 0,
              })
            : connectionManager.openConnection(target, options),
      }),
      registrar: override(registrar, {
        handle: (protocol, handler, options) => {
          const onStream: typeof handler = (stream, connection) =>
            isDirect(connection.remotePeer)
              ? stream.abort(new Error('there is a direct connection'))
              : handler(stream, unclosed(connection))
          return registrar.handle(protocol, onStream, options)
        },
        register: (protocol, topology, options) => {
          const onConnect: typeof topology.onConnect = (peer, connection) =>
            isDirect(peer) ? undefined : topology.onConnect?.(peer, unclosed(connection))
          return registrar.register(protocol, { ...topology, onConnect }, options)
        },
      }),
    })
  }

const unclosed = (connection: Connection): Connection =>
  override(connection, { close: () => Promise.resolve() })

/**
 * libp2p does not publish a public address of this host until AutoNAT has confirmed it, which needs other peers. This
 * publishes it at once; it is withdrawn when enough peers report that they cannot dial it.
 */
export function listening({ addressManager, transportManager }: Components): { confirm: () => void } {
  let known = new Set<string>()
  return {
    confirm: () => {
      const addresses = transportManager.getAddrs()
      // Only new addresses are confirmed, so that a withdrawn address stays withdrawn.
      for (const address of addresses)
        if (!known.has(address.toString()))
          addressManager.confirmObservedAddr(address, { type: 'transport', ttl: 1 })
      known = new Set(addresses.map(String))
    },
  }
}

/** Copies the components that AutoNAT and DCUtR read. libp2p's own object is a proxy that throws for unknown names. */
const pick = (components: Components): Components => ({
  registrar: components.registrar,
  addressManager: components.addressManager,
  transportManager: components.transportManager,
  connectionManager: components.connectionManager,
  peerId: components.peerId,
  logger: components.logger,
  peerStore: components.peerStore,
  randomWalk: components.randomWalk,
  events: components.events,
})
