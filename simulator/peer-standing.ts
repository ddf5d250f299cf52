/**
 * Tracks what a peer knows of each other peer: whether that peer is allowed, is blocked for bad frames, or was recently
 * unreachable.
 */
import type { PeerId } from '../protocols/ids.ts'
import { BAD_FRAMES_PER_MINUTE_MAX, PEERS_KEPT_MAX, REFUSED_MS } from '../protocols/limits.ts'
import { hashOf, weightOf } from '../protocols/rendezvous.ts'
import type { World } from './world.ts'

const MINUTE_MS = 60_000
/** The backoff before an unreachable peer is dialled again. It doubles with each failure. */
const BACKOFF_MS = { min: 500, max: 15_000 }
/** A dial for a waiting caller goes out after this long, whatever the back-off. */
const URGENT_MS = 1_000

export class Standing {
  readonly #world: World
  readonly #self: PeerId
  readonly #blames = new Map<PeerId, number[]>()
  readonly #refusedUntilMs = new Map<PeerId, number>()
  readonly #failures = new Map<PeerId, { count: number; atMs: number }>()
  /** The allowed peers, including this peer itself. */
  #allowed: ReadonlySet<PeerId> = new Set()
  #kept: ReadonlySet<PeerId> | undefined

  constructor(world: World, self: PeerId) {
    this.#world = world
    this.#self = self
  }

  allow(peers: ReadonlyMap<PeerId, unknown>): void {
    this.#allowed = sharedSet(this.#world, peers, this.#self)
    this.#kept = undefined
  }

  isAllowed(peer: PeerId): boolean {
    return peer !== this.#self && this.#allowed.has(peer)
  }

  /** Returns whether a peer is allowed and is not blocked for bad frames. */
  isWelcome(peer: PeerId): boolean {
    return this.isAllowed(peer) && (this.#refusedUntilMs.get(peer) ?? 0) <= this.#world.nowMs
  }

  /**
   * Counts a bad frame.
   * @returns True when it was one too many: the peer is refused from now on.
   */
  blame(peer: PeerId): boolean {
    const { nowMs } = this.#world
    const recent = (this.#blames.get(peer) ?? []).filter((atMs) => atMs > nowMs - MINUTE_MS)
    this.#blames.set(peer, [...recent, nowMs])
    if (recent.length < BAD_FRAMES_PER_MINUTE_MAX) return false
    this.#blames.delete(peer)
    this.#refusedUntilMs.set(peer, nowMs + REFUSED_MS)
    return true
  }

  reached(peer: PeerId): void {
    this.#failures.delete(peer)
  }

  hasFailed(peer: PeerId): boolean {
    return this.#failures.has(peer)
  }

  missed(peer: PeerId): void {
    const count = (this.#failures.get(peer)?.count ?? -1) + 1
    this.#failures.set(peer, { count, atMs: this.#world.nowMs })
  }

  /**
   * Records a failed dial as if dials had failed for an hour. The backoff is then at its maximum, and the fraction
   * `share` of it has already passed.
   */
  missedForLong(peer: PeerId, share: number): void {
    const isKnown = this.#failures.get(peer)?.count === Infinity
    this.#failures.set(peer, {
      count: Infinity,
      atMs: this.#world.nowMs - (isKnown ? 0 : share * BACKOFF_MS.max),
    })
  }

  /** Returns whether the next dial to a peer has to wait, because the last dial failed too recently. */
  backsOff(peer: PeerId, urgent: boolean): boolean {
    return this.#world.nowMs < this.#dialAgainMs(peer, urgent ? URGENT_MS : BACKOFF_MS.max)
  }

  /** Returns the time until the next background dial, for which no caller is waiting. */
  backOffMs(peer: PeerId): number {
    return Math.max(BACKOFF_MS.min, this.#dialAgainMs(peer, BACKOFF_MS.max) - this.#world.nowMs)
  }

  /** Returns the peers to which a connection is kept: all allowed peers, up to PEERS_KEPT_MAX. */
  kept(): ReadonlySet<PeerId> {
    this.#kept ??= this.#chosen()
    return this.#kept
  }

  /**
   * Chooses the peers to which a connection is kept. It ranks them by a hash of both ids, so that both ends choose the
   * same pairs, as in protocols/libp2p/connections.ts.
   */
  #chosen(): ReadonlySet<PeerId> {
    const others = [...this.#allowed].filter((peer) => peer !== this.#self)
    if (others.length <= PEERS_KEPT_MAX) return new Set(others)
    const self = hashOf(this.#self)
    const ranked = others.map((peer) => {
      const other = hashOf(peer)
      return { peer, rank: weightOf(Math.min(self, other), Math.max(self, other)) }
    })
    const kept = ranked.sort((a, b) => a.rank - b.rank).slice(0, PEERS_KEPT_MAX)
    return new Set(kept.map(({ peer }) => peer))
  }

  #dialAgainMs(peer: PeerId, most: number): number {
    const failure = this.#failures.get(peer)
    if (failure === undefined) return 0
    return failure.atMs + Math.min(BACKOFF_MS.min * 2 ** failure.count, most)
  }
}

/** The last set of allowed peers in each world. Peers share it, because they usually all allow the same peers. */
const sets = new WeakMap<World, ReadonlySet<PeerId>>()
function sharedSet(world: World, others: ReadonlyMap<PeerId, unknown>, self: PeerId): ReadonlySet<PeerId> {
  const known = sets.get(world)
  const size = others.size + Number(!others.has(self))
  if (known?.size === size && known.has(self) && others.keys().every((peer) => known.has(peer))) return known
  const made = new Set([...others.keys(), self])
  sets.set(world, made)
  return made
}
