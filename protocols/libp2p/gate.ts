/**
 * Decides which peers may connect: the allowed peers, except while they are blocked for bad frames. libp2p asks before
 * it dials and, for incoming connections, as soon as the handshake has proved the peer id, before any protocol runs. A
 * removed peer may connect now and then, only to be told of its removal; each protocol refuses the streams that it
 * opens meanwhile.
 */
import type { ConnectionGater } from '@libp2p/interface'
import type { PeerId } from '../ids.ts'
import { BAD_FRAMES_PER_MINUTE_MAX, REMOVAL_NOTICE_AGAIN_MS, REFUSED_MS } from '../limits.ts'
import { ALL_KEPT, type Neighbours } from '../transport.ts'

const MINUTE_MS = 60_000

export class Gate {
  /** Which of the admitted peers stay connected. */
  neighbours: Neighbours = ALL_KEPT
  readonly #nowMs: () => number
  readonly #self: PeerId
  #allowed: ReadonlyMap<PeerId, readonly string[]> = new Map()
  /** The times of each peer's latest bad frames, at most BAD_FRAMES_PER_MINUTE_MAX + 1. */
  readonly #badMs = new Map<PeerId, number[]>()
  readonly #blockedUntilMs = new Map<PeerId, number>()
  /** The removed peers, and when each was last notified of its removal. */
  readonly #toldMs = new Map<PeerId, number>()

  constructor(self: PeerId, nowMs: () => number = () => performance.now()) {
    this.#self = self
    this.#nowMs = nowMs
  }

  allow(peers: ReadonlyMap<PeerId, readonly string[]>): void {
    this.#allowed = new Map(peers)
    for (const peer of [...this.#badMs.keys(), ...this.#blockedUntilMs.keys()]) {
      if (this.#allowed.has(peer)) continue
      this.#badMs.delete(peer)
      this.#blockedUntilMs.delete(peer)
    }
  }

  part(peers: Iterable<PeerId>): void {
    const parted = new Map([...peers].map((peer) => [peer, this.#toldMs.get(peer) ?? -Infinity]))
    this.#toldMs.clear()
    for (const [peer, atMs] of parted) this.#toldMs.set(peer, atMs)
  }

  /** Whether this peer should send the removed peer the message that it was removed: at most once in REMOVAL_NOTICE_AGAIN_MS. */
  owesNotice(peer: PeerId): boolean {
    const toldMs = this.#toldMs.get(peer)
    return (
      toldMs !== undefined && !this.#allowed.has(peer) && this.#nowMs() >= toldMs + REMOVAL_NOTICE_AGAIN_MS
    )
  }

  /** Records that a removed peer has just been notified of its removal. */
  notice(peer: PeerId): void {
    this.#toldMs.set(peer, this.#nowMs())
  }

  admits(peer: PeerId): boolean {
    return (
      peer !== this.#self &&
      this.#allowed.has(peer) &&
      (this.#blockedUntilMs.get(peer) ?? -Infinity) <= this.#nowMs()
    )
  }

  /** All allowed peers, also those that are blocked for a while. It is the same object until `allow` is called. */
  get allowed(): ReadonlyMap<PeerId, unknown> {
    return this.#allowed
  }

  /** Returns all other peers that may be dialled now. */
  peers(): PeerId[] {
    return [...this.#allowed.keys()].filter((peer) => this.admits(peer))
  }

  addressesOf(peer: PeerId): readonly string[] {
    return this.#allowed.get(peer) ?? []
  }

  /** Counts a bad frame. Returns true if that exceeds the limit, which blocks the peer for REFUSED_MS. */
  blame(peer: PeerId): boolean {
    if (!this.#allowed.has(peer)) return false
    const bad = [...this.#recent(peer), this.#nowMs()].slice(-BAD_FRAMES_PER_MINUTE_MAX - 1)
    this.#badMs.set(peer, bad)
    if (bad.length <= BAD_FRAMES_PER_MINUTE_MAX) return false
    this.#badMs.delete(peer)
    this.#blockedUntilMs.set(peer, this.#nowMs() + REFUSED_MS)
    return true
  }

  /** Returns the number of bad frames that a peer sent in the last minute. */
  badFrames(peer: PeerId): number {
    return this.#recent(peer).length
  }

  #recent(peer: PeerId): number[] {
    return (this.#badMs.get(peer) ?? []).filter((atMs) => atMs > this.#nowMs() - MINUTE_MS)
  }

  gater(): ConnectionGater {
    const deny = (peer: { toString(): string }): boolean => !this.admits(peer.toString())
    const denyInbound = (peer: { toString(): string }): boolean =>
      deny(peer) && !this.owesNotice(peer.toString())
    return {
      denyDialPeer: deny,
      denyDialMultiaddr: () => false,
      denyOutboundConnection: deny,
      denyInboundEncryptedConnection: denyInbound,
      denyOutboundEncryptedConnection: deny,
      denyInboundUpgradedConnection: denyInbound,
      denyOutboundUpgradedConnection: deny,
      // As a relay, this peer gives slots and circuits to admitted peers only, at both ends. As an end of a circuit, it
      // refuses unknown peer ids at once. Admitted peers then prove their id through the relay, and are checked again
      // above.
      denyInboundRelayReservation: deny,
      denyOutboundRelayedConnection: (source, destination) => deny(source) || deny(destination),
      denyInboundRelayedConnection: (relay, remote) => deny(relay) || deny(remote),
    }
  }
}
