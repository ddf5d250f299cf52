/**
 * A simulated network: peers in sites; connections that are dialled, carry frames and end; cuts and healings.
 * `SimNetwork.join` gives a peer the fakes of its network ports. Everything runs on the world's virtual time and seeded
 * randomness.
 */
import type { PeerId } from '../../protocols/ids.ts'
import { DIAL_MS_MAX } from '../../protocols/limits.ts'
import { withoutPeer } from '../../protocols/successor/messages.ts'
import type { Meter, Purpose } from '../../protocols/traffic.ts'
import { SimBroadcast, Topics } from './broadcast.ts'
import { Connection, type End, HANDSHAKE_ROUND_TRIPS, type Wire } from './connection.ts'
import { Records, SimDirectory } from './directory.ts'
import { SimJoinListener } from './join-listener.ts'
import { type ClockFaults, Life } from '../peer-process.ts'
import { type LinkOptions, LINKS, Links, type Port } from './links.ts'
import { simMeter } from './meter.ts'
import type { Random } from '../random.ts'
import { SimTransport } from './transport.ts'
import type { SimTunnelDevices } from './tunnel-devices.ts'
import type { World } from '../world.ts'
import type { Lan } from '../pairing.ts'

export type NetworkOptions = LinkOptions & {
  /** Peers keep connections to all allowed peers, as DHT and gossip do. Off in tests of dialling. */
  readonly keep: boolean
}

/** One peer process on the network, with its network ports. */
export type SimPeer = {
  readonly id: PeerId
  readonly site: string
  readonly port: Port
  readonly life: Life
  readonly transport: SimTransport
  readonly broadcast: SimBroadcast
  readonly directory: SimDirectory
  readonly meter: Meter
  readonly joinListener: SimJoinListener
}

/** The times at which Linux sends a SYN until it gets an answer. */
const SYN_MS = [0, 1_000, 3_000]
/** How often the network adds its state to the event hash. */
const DIGEST_MS = 1_000

export class SimNetwork {
  readonly world: World
  readonly links: Links
  readonly keep: boolean
  readonly random: Random
  readonly topics: Topics
  readonly records: Records
  /** Delivered frames and bytes, and how often a peer was blamed for a frame. */
  readonly counts = { frames: 0, bytes: 0, blames: 0 }
  /**
   * If set, one failed dial takes a peer to its longest backoff between dials. Peers then recover from a cut of seconds
   * as they would from a cut of hours.
   */
  isCutLong = false
  /** The network for traffic that passes directly between hosts, not through their peers. */
  readonly lan: Lan = { hosts: new Map(), reaches: (a, b) => this.#hostsReach(a, b) }
  readonly tunnels = new Map<PeerId, SimTunnelDevices>()
  readonly #peers = new Map<PeerId, SimPeer>()
  /** Hosts without power, which do not even refuse a connection. */
  readonly #dark = new Set<PeerId>()
  readonly #connections = new Set<Connection>()
  /** The addresses that peers have got in place of their first ones. */
  readonly #addresses = new Map<PeerId, string>()
  readonly #behindNat = new Set<string>()
  readonly #wire: Wire
  #digest = 0

  constructor(world: World, options: Partial<NetworkOptions> = {}) {
    this.world = world
    this.links = new Links(world, { ...LINKS, ...options })
    this.keep = options.keep ?? true
    this.random = world.random('network')
    this.topics = new Topics(this)
    this.records = new Records(this)
    const arrived = this.#arrived.bind(this)
    this.#wire = { world, links: this.links, random: this.random, arrived }
    world.after(DIGEST_MS, () => this.#recordDigest())
  }

  /**
   * Attaches a new peer process to the network, for the first time or after a crash. The process has no connections
   * yet.
   */
  join(id: PeerId, site: string, clock: ClockFaults = {}): SimPeer {
    if (this.#peers.get(id)?.life.alive) throw new Error(`${id} runs already`)
    this.#dark.delete(id)
    const port = this.links.plug(id, site)
    const life = new Life(this.world, clock)
    const transport = new SimTransport(this, port, life)
    const broadcast = new SimBroadcast(this, transport)
    const directory = new SimDirectory(this, transport)
    const joinListener = new SimJoinListener(this, port, life)
    const meter = simMeter(this.links, port)
    const peer: SimPeer = { id, site, port, life, transport, broadcast, directory, meter, joinListener }
    this.#peers.set(id, peer)
    this.world.record(`net ${id} joins ${site}`)
    return peer
  }

  /** Returns the running process of a peer, if there is one. */
  peer(id: PeerId): SimPeer | undefined {
    const peer = this.#peers.get(id)
    return peer?.life.alive ? peer : undefined
  }

  /** Returns the address at which a peer that has been on the network listens, without its peer id. */
  addressOf(id: PeerId): string {
    const { site, index } = (this.#peers.get(id) as SimPeer).port
    return this.#addresses.get(id) ?? `/ip4/10.${site.index & 255}.${index >> 8}.${index & 255}/tcp/4710`
  }

  peerAt(address: string): SimPeer | undefined {
    return this.#peers.values().find(({ id, life }) => life.alive && this.addressOf(id) === address)
  }

  /** Gives a peer another address. From then on, peers of other sites can dial it only if they know that address. */
  giveAddress(id: PeerId, address: string): void {
    this.world.record(`net ${id} is at ${address}`)
    this.#addresses.set(id, address)
  }

  get hasNewAddresses(): boolean {
    return this.#addresses.size > 0
  }

  /** From now on no peer of another site can dial the site's peers. The simulated network has no relays. */
  putBehindNat(site: string): void {
    this.world.record(`net ${site} is behind NAT`)
    this.#behindNat.add(site)
  }

  /** Returns whether a dial finds its peer, if the dialler knows these addresses of it. */
  finds(from: PeerId, to: SimPeer, known: readonly string[] = []): boolean {
    if (this.#peers.get(from)?.site === to.site) return true
    const address = this.#addresses.get(to.id)
    return (
      !this.#behindNat.has(to.site) &&
      (address === undefined || known.some((each) => withoutPeer(each) === address))
    )
  }

  /**
   * Ends a peer's process. If the process is killed, its host closes the connections. After a power cut, the host is
   * silent.
   */
  crash(id: PeerId, how: 'killed' | 'power'): void {
    const peer = this.peer(id)
    if (peer === undefined) return
    this.world.record(`net ${id} ${how}`)
    peer.life.end()
    if (how === 'power') this.#dark.add(id)
    this.topics.changed()
    for (const connection of this.#connections) {
      const { dialler, listener } = connection
      const told = how === 'killed' && this.reaches(dialler.port, listener.port)
      if (dialler.life === peer.life) connection.lose(dialler, told)
      else if (listener.life === peer.life) connection.lose(listener, told)
    }
  }

  cutSite(name: string): void {
    this.world.record(`net cut ${name}`)
    this.links.cutSite(name)
    this.#look()
  }

  /** Cuts an uplink that these sites share. With `alone`, the sites cannot reach each other either. */
  cutLine(name: string, sites: readonly string[], alone: boolean): void {
    this.world.record(`net cut line ${name}`)
    this.links.cutLine(name, sites, alone)
    this.#look()
  }

  healLine(name: string): void {
    this.world.record(`net heal line ${name}`)
    this.links.healLine(name)
    this.#look()
  }

  cut(a: PeerId, b: PeerId): void {
    this.world.record(`net cut ${a} ${b}`)
    this.links.cutOneWay(a, b)
    this.links.cutOneWay(b, a)
    this.#lookBetween(a, b)
  }

  cutOneWay(from: PeerId, to: PeerId): void {
    this.world.record(`net cut ${from} > ${to}`)
    this.links.cutOneWay(from, to)
    this.#look()
  }

  healPair(a: PeerId, b: PeerId): void {
    this.world.record(`net heal ${a} ${b}`)
    this.links.healPair(a, b)
    this.#lookBetween(a, b)
  }

  /** Ends all cuts, or those of one site. */
  heal(site?: string): void {
    this.world.record(`net heal ${site ?? 'all'}`)
    if (site === undefined) this.links.heal()
    else this.links.healSite(site)
    this.#look()
  }

  #hostsReach(a: PeerId, b: PeerId): boolean {
    const from = this.#peers.get(a)
    const to = this.#peers.get(b)
    return from !== undefined && to !== undefined && !this.#dark.has(b) && this.reaches(from.port, to.port)
  }

  reaches(a: Port, b: Port): boolean {
    return !this.links.blocked(a, b) && !this.links.blocked(b, a)
  }

  /**
   * Dials a peer. `welcome` is asked when the handshake is complete, and decides on the connection. `done` gets the
   * connection, or undefined: at once when no peer listens, after DIAL_MS_MAX when the host is silent.
   */
  dial(
    from: { port: Port; life: Life },
    to: PeerId,
    welcome: (there: SimPeer) => boolean,
    done: (connection: Connection | undefined, there: SimPeer | undefined) => void,
  ): void {
    const known = this.#peers.get(to)
    const end = (ms: number): unknown =>
      this.world.after(ms, () => from.life.run(() => done(undefined, undefined)))
    if (known === undefined) return void end(0)
    const roundTrip = 2 * this.links.latencyMs(from.port, known.port)
    const knock = (attempt: number): void => {
      const at = SYN_MS[attempt]
      if (at === undefined) return void end(DIAL_MS_MAX - (SYN_MS.at(-1) ?? 0))
      if (this.#dark.has(to) || !this.reaches(from.port, known.port)) {
        const next = SYN_MS[attempt + 1] ?? at
        return void this.world.after(next - at, () => knock(attempt + 1))
      }
      if (this.peer(to) === undefined) return void end(roundTrip)
      const handshake = roundTrip * HANDSHAKE_ROUND_TRIPS * (1 + this.random() / 10)
      this.world.after(handshake, () => {
        const there = this.peer(to)
        if (!from.life.alive) return
        if (there === undefined || !this.reaches(from.port, there.port) || !welcome(there)) end(0)
        else from.life.run(() => done(this.#connect(from, there), there))
      })
    }
    knock(0)
  }

  /** The peers that messages from `id` can reach over live connections, `id` included. */
  component(id: PeerId): Set<PeerId> {
    const found = new Set([id])
    for (const each of found) for (const next of this.peer(each)?.transport.connected() ?? []) found.add(next)
    return found
  }

  #connect(from: { port: Port; life: Life }, there: SimPeer): Connection {
    const connection = new Connection(this.#wire, from, there)
    this.#connections.add(connection)
    connection.onEnd = () => this.#connections.delete(connection)
    // A slow dialler learns of its connection late, when the other end may have died.
    if (!there.life.alive) connection.lose(there, false)
    return connection
  }

  #look(): void {
    for (const connection of this.#connections) connection.checkPath()
  }

  /**
   * Checks only the connections between two hosts. Cutting 200 hosts off calls this 20,000 times, too often to check
   * all connections with `#look`.
   */
  #lookBetween(a: PeerId, b: PeerId): void {
    const isEnd = ({ port }: End): boolean => port.peer === a || port.peer === b
    for (const connection of this.#connections)
      if (isEnd(connection.dialler) && isEnd(connection.listener)) connection.checkPath()
  }

  #arrived(from: Port, to: Port, bytes: number, purpose: Purpose): void {
    this.counts.frames++
    this.counts.bytes += bytes
    this.links.arrived(from, to, bytes, purpose)
    // FNV-1a over what arrived where and when: cheap enough for each frame.
    const at = Math.floor(this.world.nowMs * 1_000)
    for (const part of [from.index, to.index, bytes, at | 0])
      this.#digest = Math.imul(this.#digest ^ part, 0x01000193)
  }

  #recordDigest(): void {
    this.world.record(
      `net ${this.counts.frames} frames ${this.counts.bytes} B ${(this.#digest >>> 0).toString(16)}`,
    )
    this.world.after(DIGEST_MS, () => this.#recordDigest())
  }
}
