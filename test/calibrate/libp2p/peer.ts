/**
 * What the real GossipSub and KadDHT see of libp2p, over simulated links: a registrar, connections, streams, addresses. It
 * knows no transport, no encryption and no multiplexer; their bytes and round trips are counted.
 */
import { generateKeyPairFromSeed } from '@libp2p/crypto/keys'
import {
  type Connection,
  type PeerId,
  type Stream,
  type Topology,
  TypedEventEmitter,
} from '@libp2p/interface'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import { multiaddr } from '@multiformats/multiaddr'
import { stack } from '../../../protocols/libp2p/stack.ts'
import { HANDSHAKE_ROUND_TRIPS } from '../../../simulator/network/connection.ts'
import type { Links, Port } from '../../../simulator/network/links.ts'
import type { World } from '../../../simulator/world.ts'
import { type Carry, streamPair } from './stream.ts'

type Handler = (stream: Stream, connection: Connection) => unknown
type Known = { readonly id: PeerId; protocols: string[] }
export type Wire = {
  readonly world: World
  readonly links: Links
  readonly peers: Map<string, LibraryPeer>
  bytes: number
}

/** Keeps arrivals in order when sums of fractions are rounded. */
const ORDER_MS = 1e-3
/** Protocol names that multistream-select sends each way before a stream can be used. */
const SELECT_BYTES = 60

export class LibraryPeer {
  readonly id: PeerId
  readonly port: Port
  readonly components: object
  readonly #wire: Wire
  readonly #connections = new Map<string, Connection>()
  readonly #handlers = new Map<string, Handler>()
  readonly #topologies = new Map<string, { protocol: string; topology: Topology }>()
  readonly #known = new Map<string, Known>()
  #ids = 0

  private constructor(wire: Wire, site: string, privateKey: Awaited<ReturnType<typeof keyOf>>) {
    this.#wire = wire
    this.id = peerIdFromPrivateKey(privateKey)
    this.port = wire.links.plug(this.id.toString(), site)
    wire.peers.set(this.id.toString(), this)
    const address = multiaddr(`/ip4/10.0.${this.port.index >> 8}.${this.port.index & 255}/tcp/4710`)
    const entryOf = ({ id, protocols }: Known): object => ({
      id,
      protocols,
      addresses: [{ multiaddr: address, isCertified: false }],
      tags: new Map(),
      metadata: new Map(),
    })
    const get = async (id: PeerId): Promise<object> => {
      const known = this.#known.get(id.toString())
      if (known === undefined) throw Object.assign(new Error('not known'), { name: 'NotFoundError' })
      return entryOf(known)
    }
    this.components = {
      peerId: this.id,
      privateKey,
      logger: stack.logger,
      events: new TypedEventEmitter(),
      datastore: recordsInMemory(),
      addressManager: { getAddresses: () => [address] },
      ping: { ping: (id: PeerId) => this.#ping(id) },
      peerStore: {
        get,
        getInfo: async (id: PeerId) => ({ id, multiaddrs: [address] }),
        has: async (id: PeerId) => this.#known.has(id.toString()),
        merge: async (id: PeerId) => entryOf(this.#learn(id)),
        all: async () => [...this.#known.values()].map(entryOf),
      },
      registrar: {
        handle: async (protocol: string, handler: Handler) => void this.#handlers.set(protocol, handler),
        unhandle: async (protocol: string) => void this.#handlers.delete(protocol),
        register: async (protocol: string, topology: Topology) => {
          const id = String(this.#ids++)
          this.#topologies.set(id, { protocol, topology })
          return id
        },
        unregister: (id: string) => void this.#topologies.delete(id),
        getTopologies: (protocol: string) =>
          [...this.#topologies.values()].flatMap((each) =>
            each.protocol === protocol ? [each.topology] : [],
          ),
      },
      connectionManager: {
        getConnections: (id?: PeerId) =>
          id === undefined ? [...this.#connections.values()] : [...this.#to(id)],
        isDialable: async () => true,
        openConnection: (id: PeerId) => this.#dial(id),
        openStream: async (id: PeerId, protocol: string, { signal }: { signal?: AbortSignal } = {}) =>
          (await this.#dial(id, signal)).newStream(protocol),
      },
    }
  }

  static async make(wire: Wire, site: string, index: number): Promise<LibraryPeer> {
    return new LibraryPeer(wire, site, await keyOf(index))
  }

  /** Connects both peers, as after the handshake and the exchange of protocols. */
  connect(to: LibraryPeer): void {
    const carriers: [Carry, Carry] = [this.#carrier(this.port, to.port), this.#carrier(to.port, this.port)]
    this.#add(to, 'outbound', carriers)
    to.#add(this, 'inbound', [carriers[1], carriers[0]])
    for (const [near, far] of [
      [this, to],
      [to, this],
    ] as const) {
      const connection = near.#reach(far.id)
      for (const { protocol, topology } of near.#topologies.values())
        if (far.#handlers.has(protocol)) void topology.onConnect?.(far.id, connection)
    }
  }

  #add(other: LibraryPeer, direction: 'inbound' | 'outbound', [there, back]: readonly [Carry, Carry]): void {
    this.#learn(other.id, [...other.#handlers.keys()])
    const connection = {
      id: String(this.#ids++),
      remotePeer: other.id,
      remoteAddr: multiaddr(`/ip4/10.0.${other.port.index >> 8}.${other.port.index & 255}/tcp/4710`),
      direction,
      status: 'open',
      /** One round trip agrees on the protocol. */
      newStream: (protocols: string | string[]) =>
        new Promise<Stream>((resolve, reject) => {
          const protocol = [protocols].flat().find((each) => other.#handlers.has(each))
          if (protocol === undefined)
            return reject(Object.assign(new Error('no such protocol'), { name: 'UnsupportedProtocolError' }))
          const init = { id: String(this.#ids++), protocol, log: stack.logger.forComponent(''), direction }
          const [near, far] = streamPair(init, there, back)
          there(SELECT_BYTES, () => {
            const serve = async (): Promise<void> =>
              void (await other.#handlers.get(protocol)?.(far, other.#reach(this.id)))
            serve().catch((error: Error) => far.abort(error))
            back(SELECT_BYTES, () => resolve(near))
          })
        }),
    }
    this.#connections.set(other.id.toString(), connection as unknown as Connection)
  }

  #learn(id: PeerId, protocols: string[] = []): Known {
    const known = this.#known.get(id.toString()) ?? { id, protocols }
    if (protocols.length > 0) known.protocols = protocols
    this.#known.set(id.toString(), known)
    return known
  }

  #to(id: PeerId): Connection[] {
    const connection = this.#connections.get(id.toString())
    return connection === undefined ? [] : [connection]
  }

  /** The connection to a peer, after a handshake if there is none yet. */
  async #dial(id: PeerId, signal?: AbortSignal): Promise<Connection> {
    const other = this.#wire.peers.get(id.toString())
    if (other !== undefined && this.#to(id).length === 0) {
      const { links, world } = this.#wire
      const ms = 2 * HANDSHAKE_ROUND_TRIPS * links.latencyMs(this.port, other.port)
      await new Promise<void>((resolve) => world.after(ms, resolve))
      signal?.throwIfAborted()
      if (this.#to(id).length === 0) this.connect(other)
    }
    return this.#reach(id)
  }

  #reach(id: PeerId): Connection {
    const [connection] = this.#to(id)
    if (connection === undefined) throw new Error(`no connection to ${id.toString()}`)
    return connection
  }

  /** One direction of a connection. */
  #carrier(from: Port, to: Port): Carry {
    const { links, world } = this.#wire
    let dueMs = 0
    return (bytes, arrive) => {
      const due = links.dueMs(from, to, bytes, false, 'connections') ?? world.nowMs
      dueMs = Math.max(dueMs + ORDER_MS, due)
      this.#wire.bytes += bytes
      world.after(dueMs - world.nowMs, arrive)
    }
  }

  #ping(id: PeerId): Promise<number> {
    const other = [...this.#to(id)]
    if (other.length === 0) return Promise.reject(new Error('not connected'))
    return new Promise((resolve) => this.#wire.world.after(1, () => resolve(1)))
  }
}

const keyOf = (index: number) => {
  const seed = new Uint8Array(32)
  new DataView(seed.buffer).setUint32(0, index + 1)
  return generateKeyPairFromSeed('Ed25519', seed)
}

type Key = { toString(): string }

/** What kad-dht uses of a datastore. */
function recordsInMemory(): object {
  const values = new Map<string, Uint8Array>()
  return {
    put: async (key: Key, value: Uint8Array) => void values.set(key.toString(), value),
    has: async (key: Key) => values.has(key.toString()),
    delete: async (key: Key) => void values.delete(key.toString()),
    async get(key: Key) {
      const value = values.get(key.toString())
      if (value === undefined) throw Object.assign(new Error('not found'), { name: 'NotFoundError' })
      return value
    },
    async *query({ prefix = '' }: { prefix?: string }) {
      for (const [key, value] of values) if (key.startsWith(prefix)) yield { key, value }
    },
  }
}
