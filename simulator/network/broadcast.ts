/**
 * A fake of gossipsub on virtual time: in each topic a subscriber has a few neighbours among its connections, and
 * passes on each message that it accepts.
 */
import type { Broadcast, Verdict } from '../../protocols/broadcast.ts'
import type { PeerId } from '../../protocols/ids.ts'
import { GOSSIP_BYTES_MAX } from '../../protocols/limits.ts'
import type { SimNetwork } from './network.ts'
import type { SimTransport } from './transport.ts'

type Message = {
  readonly topic: string
  readonly author: PeerId
  readonly frame: Uint8Array
  /** The peers that have received the message. Each peer handles it once, from the neighbour that delivers it first. */
  readonly seen: Set<PeerId>
}
type Handler = (from: PeerId, frame: Uint8Array) => Verdict

/**
 * The number of neighbours in a topic: a peer with fewer than `min` chooses more until it has `full`. These values give
 * the same latency as gossipsub with the options of protocols/libp2p/broadcast.ts, whose peers have four neighbours.
 * `npm run calibrate` compares the two.
 */
const DEGREE = { min: 3, full: 4 }
/**
 * The number of connected subscribers among which a peer chooses its neighbours. Further candidates would hardly ever
 * be chosen.
 */
const CHOICE = 12
/**
 * The overhead of each copy of a message. In gossipsub, signature, key, author, sequence number, topic and
 * announcements take 244 bytes. The value is lower here because a simulated peer has half a neighbour more on average,
 * and so gets more copies.
 */
const ENVELOPE_BYTES = 130
/** Gossipsub chooses neighbours in its heartbeats only. */
const HEARTBEAT_MS = 700

export class SimBroadcast implements Broadcast {
  readonly #network: SimNetwork
  readonly #transport: SimTransport
  readonly #handlers = new Map<string, Handler>()

  constructor(network: SimNetwork, transport: SimTransport) {
    this.#network = network
    this.#transport = transport
  }

  publish(topic: string, frame: Uint8Array): void {
    if (frame.length > GOSSIP_BYTES_MAX) return
    const author = this.#transport.self
    this.#pass({ topic, author, frame: new Uint8Array(frame), seen: new Set([author]) }, author)
  }

  subscribe(topic: string, handler: Handler): void {
    this.#handlers.set(topic, handler)
    this.#network.topics.subscribed(topic, this.#transport.self)
  }

  hears(topic: string): boolean {
    return this.#handlers.has(topic)
  }

  #pass(message: Message, from: PeerId): void {
    const self = this.#transport.self
    for (const to of this.#network.topics.neighbours(message.topic, self)) {
      const connection = this.#transport.connectionTo(to)
      // A gossip neighbour that already has the message from another peer gets it again, because a real sender would
      // not know that.
      if (connection === undefined || to === from || to === message.author) continue
      const end = connection.dialler.port.peer === self ? connection.dialler : connection.listener
      connection.carry(end, message.frame.length + ENVELOPE_BYTES, false, 'digests', () =>
        this.#network.peer(to)?.broadcast.receive(message, self),
      )
    }
  }

  receive(message: Message, from: PeerId): void {
    const self = this.#transport.self
    if (message.seen.has(self)) return
    message.seen.add(self)
    const handler = this.#handlers.get(message.topic)
    if (handler === undefined || !this.#transport.allows(message.author)) return
    // All receivers share one frame, which is safe because decoders copy the data that they keep.
    const verdict = handler(message.author, message.frame)
    if (verdict === 'accept') this.#pass(message, from)
    else if (verdict === 'reject') this.#transport.blame(from, `gossip on ${message.topic}`)
  }
}

/** The neighbours of each peer in each topic, computed on demand after subscriptions or connections have changed. */
export class Topics {
  readonly #network: SimNetwork
  readonly #topics = new Map<string, Topic>()

  constructor(network: SimNetwork) {
    this.#network = network
  }

  /**
   * Invalidates the cached neighbours after the connections of `peer` have changed. Without `peer`, it does so for all
   * peers.
   */
  changed(peer?: PeerId): void {
    for (const topic of this.#topics.values()) {
      if (peer === undefined) topic.nearest.clear()
      else topic.nearest.delete(peer)
      topic.isOutdated = true
    }
  }

  subscribed(name: string, peer: PeerId): void {
    const topic = this.#topic(name)
    topic.subscribers.add(peer)
    // Any peer that is connected to the new subscriber may choose it as a neighbour, so all cached candidates are
    // dropped.
    topic.nearest.clear()
    topic.isOutdated = true
  }

  /**
   * Returns the peers to which `peer` sends the messages of a topic. A publisher that does not subscribe sends to a few
   * subscribers (gossipsub's fan-out).
   */
  neighbours(name: string, peer: PeerId): readonly PeerId[] {
    const topic = this.#topic(name)
    const { nowMs } = this.#network.world
    if (topic.links === undefined || (topic.isOutdated && nowMs >= topic.madeMs + HEARTBEAT_MS)) {
      topic.links = this.#links(name, topic)
      topic.madeMs = nowMs
      topic.isOutdated = false
    }
    return topic.links.get(peer) ?? this.#nearest(name, topic, peer).slice(0, DEGREE.full)
  }

  #topic(name: string): Topic {
    let topic = this.#topics.get(name)
    if (topic === undefined) {
      topic = { subscribers: new Set(), nearest: new Map(), links: undefined, madeMs: 0, isOutdated: false }
      this.#topics.set(name, topic)
    }
    return topic
  }

  /**
   * Computes the neighbours of every subscriber of a topic. A link counts for both ends, and a subscriber with too few
   * neighbours chooses more.
   */
  #links(name: string, topic: Topic): Map<PeerId, PeerId[]> {
    const links = new Map<PeerId, Set<PeerId>>()
    const link = (a: PeerId, b: PeerId): void => {
      let known = links.get(a)
      if (known === undefined) links.set(a, (known = new Set()))
      known.add(b)
    }
    const degree = (peer: PeerId): number => links.get(peer)?.size ?? 0
    for (const peer of topic.subscribers) {
      if (!this.#hears(name, peer) || degree(peer) >= DEGREE.min) continue
      for (const near of this.#nearest(name, topic, peer)) {
        if (degree(peer) >= DEGREE.full) break
        link(peer, near)
        link(near, peer)
      }
    }
    return new Map([...links].map(([peer, known]) => [peer, [...known].sort()]))
  }

  /**
   * Returns the candidates for a peer's neighbours: up to CHOICE connected subscribers, picked in a pseudo-random order
   * that differs for each peer.
   */
  #nearest(name: string, topic: Topic, peer: PeerId): readonly PeerId[] {
    const known = topic.nearest.get(peer)
    if (known !== undefined) return known
    const connected = this.#network.peer(peer)?.transport.connected() ?? []
    const others = connected.filter((other) => topic.subscribers.has(other) && this.#hears(name, other))
    const distance = (other: PeerId): number => mix(this.#indexOf(peer) ^ mix(this.#indexOf(other)))
    const nearest =
      others.length <= CHOICE
        ? others
        : others
            .map((other): [number, PeerId] => [distance(other), other])
            .sort(([a], [b]) => a - b)
            .slice(0, CHOICE)
            .map(([, other]) => other)
    topic.nearest.set(peer, nearest)
    return nearest
  }

  #hears(name: string, peer: PeerId): boolean {
    return this.#network.peer(peer)?.broadcast.hears(name) ?? false
  }

  #indexOf(peer: PeerId): number {
    return this.#network.peer(peer)?.port.index ?? 0
  }
}

type Topic = {
  readonly subscribers: Set<PeerId>
  /** The candidates among which each peer chooses its neighbours. */
  readonly nearest: Map<PeerId, readonly PeerId[]>
  links: ReadonlyMap<PeerId, readonly PeerId[]> | undefined
  madeMs: number
  /** Whether subscriptions or connections have changed since `links` was computed. */
  isOutdated: boolean
}

/** Hashes an integer with murmur3's finaliser. */
function mix(value: number): number {
  let x = Math.imul(value ^ (value >>> 16), 0x85ebca6b)
  x = Math.imul(x ^ (x >>> 13), 0xc2b2ae35)
  return (x ^ (x >>> 16)) >>> 0
}
