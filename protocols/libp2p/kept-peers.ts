/**
 * Chooses the peers to stay connected with. In a quiet mesh the membership protocol names them. Otherwise all peers are
 * kept, or in a large mesh the peers that rank first by a hash of both ids, so that both ends choose the same pairs.
 */
import { hash } from 'node:crypto'
import type { PeerId } from '../ids.ts'
import { PEERS_KEPT_MAX } from '../limits.ts'
import type { Gate } from './gate.ts'

export class KeptPeers {
  readonly #self: PeerId
  readonly #gate: Gate
  /**
   * Caches the choice of peers to stay connected with, until the mesh's peers change. The choice is needed twice a
   * second, and takes milliseconds with thousands of peers.
   */
  #chosen: { readonly among: Gate['allowed']; readonly peers: readonly PeerId[] } | undefined

  constructor(self: PeerId, gate: Gate) {
    this.#self = self
    this.#gate = gate
  }

  peers(): PeerId[] {
    const { standing } = this.#gate.neighbours
    if (standing !== undefined) return [...standing].filter((peer) => this.#gate.admits(peer))
    const among = this.#gate.allowed
    if (this.#chosen?.among !== among) this.#chosen = { among, peers: this.#choose([...among.keys()]) }
    return this.#chosen.peers.filter((peer) => this.#gate.admits(peer))
  }

  #choose(all: readonly PeerId[]): PeerId[] {
    const others = all.filter((peer) => peer !== this.#self)
    if (others.length <= PEERS_KEPT_MAX) return others
    // This cannot use rendezvous.ts, because released peers use SHA-256 here, and both ends must choose the same pairs.
    const rank = (peer: PeerId): string => hash('sha256', [this.#self, peer].sort().join(' '), 'hex')
    return others
      .map((peer) => ({ peer, rank: rank(peer) }))
      .sort((a, b) => (a.rank < b.rank ? -1 : 1))
      .slice(0, PEERS_KEPT_MAX)
      .map(({ peer }) => peer)
  }
}
