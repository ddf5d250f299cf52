/**
 * Twin of gossipsub on virtual time: in each topic a subscriber has a few neighbours among its connections, and passes
 * on each message that it accepts.
 */
import type { Broadcast, Verdict } from '../protocols/broadcast.ts'
import type { PeerId } from '../protocols/ids.ts'
import { GOSSIP_BYTES_MAX } from '../protocols/limits.ts'
import type { SimNetwork } from './network.ts'
import type { SimTransport } from './transport.ts'

type Message = {
  readonly topic: string
  readonly author: PeerId
  readonly frame: Uint8Array
  /** A peer takes a message once, from the neighbour that delivers it first. */
  readonly seen: Set<PeerId>
}
type Handler = (from: PeerId, frame: Uint8Array) => Verdict

/**
 * Neighbours in a topic: a peer with fewer than `min` chooses more until it has `full`. Messages then
 * arrive as late as through gossipsub with the options of protocols/libp2p/broadcast.ts, whose peers have four neighbours:
 * `npm run calibrate`.
 */
const DEGREE = { min: 3, full: 4 }
/** Of the connected subscribers those among which a peer chooses. Later ones would hardly ever get their turn. */
const CHOICE = 12
/**
 * Signature, key, author, sequence number, topic and announcements take 244 bytes a copy. It is less here because a peer has half a
 * neighbour more, and so gets more copies.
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
      // A neighbour that has it from another one gets it again, as nobody knows that.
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
    // One frame for all receivers: decoders copy what they keep.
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

  /** The connections of `peer` have changed; without `peer`, those of any peer. */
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
    // Any of the peers connected with it may be its neighbour from now on.
    topic.nearest.clear()
    topic.isOutdated = true
  }

  /**
   * The peers to which `peer` sends. A publisher that does not subscribe sends to a few subscribers (gossipsub's
   * fan-out).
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

  /** A link counts for both ends, and a subscriber with too few chooses more. */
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

  /** The first few of the connected subscribers, in an order of the peer's own. */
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
  /** Among which each peer chooses. */
  readonly nearest: Map<PeerId, readonly PeerId[]>
  links: ReadonlyMap<PeerId, readonly PeerId[]> | undefined
  madeMs: number
  /** Subscriptions or connections have changed since. */
  isOutdated: boolean
}

/** murmur3's finaliser. */
function mix(value: number): number {
  let x = Math.imul(value ^ (value >>> 16), 0x85ebca6b)
  x = Math.imul(x ^ (x >>> 13), 0xc2b2ae35)
  return (x ^ (x >>> 16)) >>> 0
}
