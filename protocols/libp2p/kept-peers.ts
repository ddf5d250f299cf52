/**
 * The peers to stay connected with. In a quiet mesh membership names them. Otherwise they are all, or in a large mesh those first by a
 * hash of both ids, so that both ends choose the same pairs.
 */
import { hash } from 'node:crypto'
import type { PeerId } from '../ids.ts'
import { PEERS_KEPT_MAX } from '../limits.ts'
import type { Gate } from './gate.ts'

export class KeptPeers {
  readonly #self: PeerId
  readonly #gate: Gate
  /** Chosen again only when the mesh's peers change: it is asked twice a second, and takes milliseconds with thousands. */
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
    // Not rendezvous.ts: released peers use SHA-256 here, and both ends must choose the same pairs.
    const rank = (peer: PeerId): string => hash('sha256', [this.#self, peer].sort().join(' '), 'hex')
    return others
      .map((peer) => ({ peer, rank: rank(peer) }))
      .sort((a, b) => (a.rank < b.rank ? -1 : 1))
      .slice(0, PEERS_KEPT_MAX)
      .map(({ peer }) => peer)
  }
}
