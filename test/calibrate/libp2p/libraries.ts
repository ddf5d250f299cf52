/**
 * The real gossipsub and kad-dht on virtual time, and their twins, over the same simulated links. It changes the globals of its
 * process, so it is a program of its own: `node libraries.ts PEERS`. It prints JSON.
 */
import type { GossipSub } from '@libp2p/gossipsub'
import type { KadDHT } from '@libp2p/kad-dht'
import type { Directory } from '../../../protocols/directory.ts'
import { GossipBroadcast, gossip } from '../../../protocols/libp2p/broadcast.ts'
import { KadDirectory, kademlia } from '../../../protocols/libp2p/directory.ts'
import { Gate } from '../../../protocols/libp2p/gate.ts'
import { LINKS, Links } from '../../../simulator/network/links.ts'
import { SimNetwork } from '../../../simulator/network/network.ts'
import { World } from '../../../simulator/world.ts'
import { LibraryPeer, type Wire } from './peer.ts'
import { install } from './virtual-globals.ts'
import { gossips, type Heard, lookups, type Subject, TOPIC } from '../plays.ts'

type Pairing = { readonly real: Heard; readonly twin: Heard }
export type Compared = { readonly gossip: Pairing; readonly lookup: Pairing; readonly search: Pairing }

/** Four peers in a site, from 64 peers on. */
const SITES = 64
const NETWORK = { ...LINKS, loss: 0 }
const CONNECT_MS = 3_000
const siteOf = (index: number): string => `site${index % SITES}`

type Pair = readonly [number, number]

/** @returns Also which peers are connected, so that the real ones can be connected in the same way. */
function twins(ids: readonly string[]): {
  readonly network: SimNetwork
  readonly run: (untilMs: number) => void
  readonly pairs: readonly Pair[]
} {
  const world = new World(1)
  const network = new SimNetwork(world, NETWORK)
  const peers = ids.map((id, index) => network.join(id, siteOf(index)))
  const all = new Map(peers.map(({ id, transport }) => [id, transport.addresses()]))
  for (const { transport } of peers) transport.allow(all)
  world.run(2 * CONNECT_MS)
  const place = new Map(ids.map((id, index) => [id, index]))
  const pairs = peers.flatMap(({ transport }, index) =>
    transport.connected().map((other): Pair => [index, place.get(other) ?? 0]),
  )
  return { network, run: (untilMs) => world.run(untilMs), pairs: pairs.filter(([a, b]) => a < b) }
}

function twinOf<Port>(ids: readonly string[], port: 'broadcast' | 'directory'): Subject<Port> {
  const { network, run } = twins(ids)
  const ports = ids.map((id) => network.peer(id)?.[port] as Port)
  return { world: network.world, ids, ports, run, bytes: () => network.counts.bytes }
}

type Library = { start(): Promise<void> }

async function main(count: number): Promise<void> {
  const world = new World(1)
  const wire: Wire = { world, links: new Links(world, NETWORK), bytes: 0, peers: new Map() }
  const peers = await Promise.all(
    Array.from({ length: count }, (_, index) => LibraryPeer.make(wire, siteOf(index), index)),
  )
  const ids = peers.map(({ id }) => id.toString())
  const allowed = new Map(ids.map((id) => [id, []]))
  const { pairs } = twins(ids)
  const directory = twinOf<Directory>(ids, 'directory')
  const twin = {
    gossip: gossips(twinOf(ids, 'broadcast')),
    lookup: lookups(directory, 1),
    search: lookups(directory, 3),
  }

  const libraries = peers.map((peer, index) => {
    const gate = new Gate(ids[index] as string, () => world.nowMs)
    gate.allow(allowed)
    const sub: GossipSub = gossip(gate)(peer.components as never)
    const kad: KadDHT = kademlia(peer.components as never)
    return { gate, sub, kad }
  })
  // No timer of this process fires any more once time is virtual.
  setTimeout(() => {
    const drain = install(world)
    const run = (untilMs: number): void => world.run(untilMs, drain)
    libraries.forEach(({ sub, kad }, index) =>
      // Peers do not start in the same millisecond.
      world.after((index * 1_000) / count, () => {
        for (const library of [sub, kad] as unknown as Library[]) void library.start()
      }),
    )
    run(1_500)
    const casts = libraries.map(
      ({ gate, sub }) =>
        new GossipBroadcast({
          gossip: sub,
          gate,
          blame() {},
          log: (line) => process.stderr.write(`${line}\n`),
        }),
    )
    // As peers do, before they connect: gossipsub takes the first subscribers that it hears of as its neighbours.
    for (const cast of casts) cast.subscribe(TOPIC, () => 'accept')
    const directories = libraries.map(
      ({ gate, kad }, index) => new KadDirectory(kad, ids[index] as string, gate),
    )
    for (const [a, b] of pairs)
      world.after(world.random(`${a} ${b}`)() * CONNECT_MS, () => {
        peers[a]?.connect(peers[b] as LibraryPeer)
        for (const end of [a, b]) directories[end]?.peerConnected()
      })
    run(2_000 + CONNECT_MS)
    const subject = { world, ids, run, bytes: () => wire.bytes }
    const real = {
      gossip: gossips({ ...subject, ports: casts }),
      lookup: lookups({ ...subject, ports: directories }, 1),
      search: lookups({ ...subject, ports: directories }, 3),
    }
    const compared: Compared = {
      gossip: { real: real.gossip, twin: twin.gossip },
      lookup: { real: real.lookup, twin: twin.lookup },
      search: { real: real.search, twin: twin.search },
    }
    process.stdout.write(`${JSON.stringify(compared)}\n`, () => process.exit(0))
  }, 0)
}

await main(Number(process.argv[2] ?? 256))
