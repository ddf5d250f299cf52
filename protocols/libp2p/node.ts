/** Opens a libp2p node and, on it, the three ports of the network: transport, broadcast and directory. */
import { identify } from '@libp2p/identify'
import { ping } from '@libp2p/ping'
import type { Multiaddr } from '@multiformats/multiaddr'
import { createLibp2p } from 'libp2p'
import type { Broadcast } from '../broadcast.ts'
import { Clones, type Lineage } from '../clones.ts'
import type { Directory } from '../directory.ts'
import { failureOf, GodwitError } from '../errors.ts'
import type { PeerId } from '../ids.ts'
import { failed, ok } from '../outcome.ts'
import type { Strangers } from '../successor/messages.ts'
import type { Meter } from '../traffic.ts'
import type { Transport } from '../transport.ts'
import { WEB_PATHS } from '../web-addresses.ts'
import { gossip, GossipBroadcast } from './broadcast.ts'
import { BulkSockets } from './bulk-sockets.ts'
import { CloneGuard } from './clone-guard.ts'
import { dialler } from './dialler.ts'
import { kademlia, KadDirectory } from './directory.ts'
import { tlsWithFewRecords } from './encrypter.ts'
import { Gate } from './gate.ts'
import { loadPrivateKey, peerIdOf } from './identity.ts'
import { SocketMeter } from './meter.ts'
import { boundedAutoNat, holePunching, listening, SharedPort } from './nat.ts'
import { Reachability } from './reachability.ts'
import { Relays, relayServer, relayTransport } from './relay.ts'
import { Shaper } from './shaper.ts'
import { obeyingSmallPackets, SmallPackets } from './small-packets.ts'
import { connectionManager, stack } from './stack.ts'
import { Libp2pTransport } from './transport.ts'
import type { WebListener } from './web-listener.ts'
import { webSockets } from './web-sockets.ts'

export type NetworkConfig = {
  /** This peer's private key as a protobuf (identity.ts). */
  readonly privateKey: Uint8Array
  readonly meshId: string
  /** Multiaddrs to listen on. */
  readonly listen?: readonly string[]
  /** Multiaddrs to listen on for bulk sockets; without any, bulk uses libp2p only. Default: free ports. */
  readonly bulkListen?: readonly string[]
  /** Multiaddrs to publish instead of those in `listen`. */
  readonly announce?: readonly string[]
  /** The listener for peers that connect over HTTPS, if this peer has one. */
  readonly web?: WebListener | undefined
  /** A peer without a lineage shows no starts, as older releases do. */
  readonly lineage?: Lineage
  /** Whether peers discover each other on the LAN. Default true. */
  readonly mdns?: boolean
  /** Whether peers behind NATs try to connect directly. Default true. */
  readonly holePunching?: boolean
  /**
   * Whether bulk data (image chunks and guests' memory) is slowed down before it fills a queue on the link. The default
   * is true.
   */
  readonly pacesBulk?: boolean
  /** The peers that are admitted from the start, with their last known addresses. */
  readonly peers?: ReadonlyMap<PeerId, readonly string[]>
  /**
   * The shaper that applies the bandwidth limits to bulk data (chunks and guests' memory). Pass one if other traffic of
   * this host shares those limits.
   */
  readonly shaper?: Shaper
  /** Gets a line for each failed dial, dropped peer and bad frame. */
  readonly log?: (line: string) => void
}

export type Network = {
  readonly transport: Transport
  readonly broadcast: Broadcast
  readonly directory: Directory
  readonly meter: Meter
  readonly strangers: Strangers
  close(): Promise<void>
}

const LISTEN = ['/ip4/0.0.0.0/tcp/4710']
/**
 * The interval between checks for new addresses. A router assigns addresses seconds after the boot, and may change the
 * prefix every day.
 */
const NEW_ADDRESSES_MS = 5_000

/**
 * libp2p allows one ping at a time by default. kad-dht pings a peer once, when it connects, before it adds it to the
 * routing table: if that ping is refused, the peer never gets in.
 */
const PINGS = { maxInboundStreams: 8, maxOutboundStreams: 8 }

/** @throws GodwitError ADDRESS_IN_USE, DATA_CORRUPT for the key, or USAGE for a malformed address. */
export async function openNetwork(config: NetworkConfig): Promise<Network> {
  const { listen = LISTEN, announce = [], log = () => {} } = config
  const { bulkListen = listen.map(anyPort) } = config
  const gate = new Gate(peerIdOf(config.privateKey))
  const lan = config.mdns === false ? undefined : await import('./lan-discovery.ts')
  const sharedPort = await SharedPort.open()
  const lacksNearPeer = (): boolean =>
    gate.neighbours.standing === undefined ||
    gate.neighbours.near.values().some((peer) => transport.path(peer) === undefined)
  const circuits = relayTransport()
  const sockets = await startedOn(bulkListen, () => BulkSockets.open(bulkListen, log))
  const meter = new SocketMeter()
  const smallPackets = new SmallPackets()
  const clones = new Clones(config.lineage?.cloned ?? [], (cloned) => config.lineage?.save(cloned))
  sockets.onSocket = (peer, socket) => meter.addBulkSocket(peer, socket)
  const libp2p = await startedOn(listen, () =>
    createLibp2p({
      ...stack,
      transports: [
        (components) =>
          smallPackets.around(
            meter.countingFailedDials(obeyingSmallPackets(sharedPort.transport(components))),
          ),
        (components) => smallPackets.around(webSockets(WEB_PATHS.peer, config.web)(components)),
        circuits.transport,
      ],
      connectionEncrypters: [tlsWithFewRecords(new CloneGuard(config.lineage?.starts ?? [], clones, gate))],
      privateKey: loadPrivateKey(config.privateKey),
      addresses: { listen: [...listen], announce: [...announce], announceFilter: reachable },
      connectionGater: gate.gater(),
      connectionManager,
      peerDiscovery: lan === undefined ? [] : [lan.lanDiscovery(config.meshId, lacksNearPeer)],
      services: {
        // The meter comes first, so that it sees a connection before other services open streams on it.
        meter: meter.service,
        identify: identify(),
        ping: ping(PINGS),
        kad: (components: Parameters<typeof kademlia>[0]) => kademlia(components, gate),
        gossip: gossip(gate),
        relay: relayServer,
        autonat: boundedAutoNat,
        dcutr: config.holePunching === false ? () => undefined : holePunching(sharedPort),
        listening,
        dialler,
      },
    }),
  ).catch(async (error: unknown) => {
    await sockets.close()
    throw error
  })
  libp2p.services.listening.confirm()
  const confirming = setInterval(libp2p.services.listening.confirm, NEW_ADDRESSES_MS).unref()
  libp2p.addEventListener('peer:identify', ({ detail }) => sharedPort.addObserved(detail))
  const transport: Libp2pTransport = new Libp2pTransport(libp2p, gate, log, {
    dialler: libp2p.services.dialler,
    confirmAddresses: libp2p.services.listening.confirm,
    lookUp: (peer, timeoutMs) => directory.addressesOf(peer, timeoutMs),
    sockets,
    shaper: config.shaper ?? new Shaper(),
    relayed: () => relays.addresses(transport.self),
    isRelay: (peer) => relays.held().includes(peer),
    pacesBulk: config.pacesBulk !== false,
    webAddress: config.web?.address,
    smallPackets,
    clones,
  })
  const { connections } = transport
  const relays = new Relays({ slots: circuits.slots, connectionsTo: (peer) => connections.to(peer), log })
  const ownAddresses = (): string[] => transport.ownAddresses()
  const reachability = new Reachability({ transport, connections, relays, gate, ownAddresses })
  const directory = new KadDirectory(libp2p.services.kad, transport.self, gate)
  const blame = (peer: PeerId, why: string): void => transport.blame(peer, why)
  const broadcast = new GossipBroadcast({ gossip: libp2p.services.gossip, gate, blame, log })
  transport.watch((_, up) => {
    if (up) directory.peerConnected()
  })
  if (config.peers !== undefined) transport.allow(config.peers)
  return {
    transport,
    broadcast,
    directory,
    meter,
    strangers: {
      call(addresses, done) {
        const isKnown = (peer: PeerId): boolean => peer === transport.self || gate.allowed.has(peer)
        import('./strangers.ts')
          .then(({ callStranger }) => callStranger(config.privateKey, addresses, isKnown))
          .then(
            (answered) => done(ok(answered)),
            (error: unknown) => done(failed(failureOf(error))),
          )
      },
    },
    async close() {
      clearInterval(confirming)
      reachability.close()
      directory.close()
      transport.close()
      await sockets.close()
      // stop() leaves some of libp2p's timers running, for less than a second.
      await libp2p.stop()
    },
  }
}

const anyPort = (address: string): string => address.replace(/\/tcp\/\d+/, '/tcp/0')

/** Turns libp2p's errors at the start into failures. */
export async function startedOn<T>(listen: readonly string[], start: () => Promise<T>): Promise<T> {
  try {
    return await start()
  } catch (error) {
    const why = String(error)
    if (/EADDRINUSE/.test(why)) throw new GodwitError({ code: 'ADDRESS_IN_USE', address: listen.join(', ') })
    if (/listen|multiaddr/i.test(why))
      throw new GodwitError({
        code: 'USAGE',
        why: `cannot listen on ${listen.join(', ')}: ${why.slice(0, 200)}`,
      })
    throw error
  }
}

/**
 * Returns the addresses to publish. Loopback addresses count only when there are no others, as in tests. IPv4 and IPv6
 * take turns, because tokens and records hold only the first few, and another host may have one family alone.
 */
export function reachable(addresses: Multiaddr[]): Multiaddr[] {
  const elsewhere = addresses.filter((address) => !/^\/(ip4\/127\.|ip6\/::1\/)/.test(address.toString()))
  const { six = [], others = [] } = Object.groupBy(elsewhere.length > 0 ? elsewhere : addresses, (address) =>
    address.toString().startsWith('/ip6/') ? 'six' : 'others',
  )
  return [
    ...others.flatMap((address, at) => [address, ...six.slice(at, at + 1)]),
    ...six.slice(others.length),
  ]
}
