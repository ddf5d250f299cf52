/**
 * Computes how long a DHT lookup takes, by walking the peers as kad-dht does (`npm run calibrate`). The asker queries
 * the closest peers that it knows, all at once. Each responder names the closest peers that it knows. A named peer is
 * queried too if it is closer than the responder and would be among the closest peers that have answered. A peer
 * without a connection is dialled first. The walk is computed when it starts, and sends no bytes.
 */
import type { PeerId } from '../../protocols/ids.ts'
import { hashOf, weightOf } from '../../protocols/rendezvous.ts'
import { HANDSHAKE_ROUND_TRIPS } from './connection.ts'
import type { SimNetwork, SimPeer } from './network.ts'

/** Kademlia's k: the number of peers that are asked first, that an answer names, and that hold the records of a key. */
const CLOSEST = 20
/** The round trips of a query: one negotiates the protocol, and one carries the request. */
const ASK_ROUND_TRIPS = 2

type Answer = { readonly from: SimPeer; readonly atMs: number }

export class Lookups {
  readonly #network: SimNetwork
  /** Peers that met in a lookup stay connected until one of them ends. */
  readonly #met = new WeakMap<SimPeer, Set<SimPeer>>()

  constructor(network: SimNetwork) {
    this.#network = network
  }

  /** Returns the time until the first peer that holds the key's records has answered. */
  firstRecordMs(asker: PeerId, key: string): number {
    const holders = closest(this.#living(this.#network.component(asker)), key)
    return holders.some(({ id }) => id === asker) ? 0 : this.#walk(asker, key, holders)
  }

  /** Returns the time until all queried peers have answered. */
  wholeMs(asker: PeerId, key: string): number {
    return this.#walk(asker, key, [])
  }

  /**
   * Simulates a DHT lookup.
   * @param enough An answer from any of these peers ends the lookup.
   * @returns The lookup's duration.
   */
  #walk(id: PeerId, key: string, enough: readonly SimPeer[]): number {
    const asker = this.#network.peer(id)
    if (asker === undefined) return 0
    const known = this.#known(asker)
    const asked = new Set([asker])
    const due: Answer[] = []
    const ask = (peer: SimPeer, fromMs: number): void => {
      asked.add(peer)
      if (!this.#network.reaches(asker.port, peer.port)) return
      const { links } = this.#network
      const trips = ASK_ROUND_TRIPS + (known.has(peer) ? 0 : HANDSHAKE_ROUND_TRIPS)
      due.push({ from: peer, atMs: fromMs + trips * links.meanRoundTripMs(asker.port, peer.port) })
    }
    for (const peer of closest(known, key)) ask(peer, 0)
    const answers: Answer[] = []
    while (due.length > 0) {
      const answer = due.sort((a, b) => b.atMs - a.atMs).pop() as Answer
      answers.push(answer)
      if (enough.includes(answer.from)) break
      const last =
        closest(
          answers.map(({ from }) => from),
          key,
        )[CLOSEST - 1] ?? answer.from
      const limit = Math.min(distance(key, answer.from), distance(key, last))
      for (const peer of closest(this.#known(answer.from), key))
        if (!asked.has(peer) && distance(key, peer) < limit) ask(peer, answer.atMs)
    }
    for (const { from } of answers) if (!known.has(from)) this.#meet(asker, from)
    return answers.at(-1)?.atMs ?? 0
  }

  #known(peer: SimPeer): Set<SimPeer> {
    const met = [...(this.#met.get(peer) ?? [])].filter(({ life }) => life.alive)
    return new Set([...this.#living(peer.transport.connected()), ...met])
  }

  #meet(a: SimPeer, b: SimPeer): void {
    this.#met.set(a, (this.#met.get(a) ?? new Set<SimPeer>()).add(b))
    this.#met.set(b, (this.#met.get(b) ?? new Set<SimPeer>()).add(a))
  }

  #living(ids: Iterable<PeerId>): SimPeer[] {
    return [...ids].flatMap((id) => this.#network.peer(id) ?? [])
  }
}

function closest(peers: Iterable<SimPeer>, key: string): SimPeer[] {
  return Array.from(peers, (peer) => ({ peer, far: distance(key, peer) }))
    .sort((a, b) => a.far - b.far)
    .slice(0, CLOSEST)
    .map(({ peer }) => peer)
}

const distance = (key: string, { id }: SimPeer): number => weightOf(hashOf(key), hashOf(id))
