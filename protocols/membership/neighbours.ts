/**
 * Chooses the few peers of other sites that a peer of a quiet mesh stays connected to, and which of them it probes.
 *
 * The sites form a ring, by the hashes of their ids. The first live host of a site *watches* the sites that follow it,
 * up to the first live one that is not metered. A metered site watches only the site that watches it, so one probe
 * serves both.
 *
 *   A ──▶ (m) (m) ──▶ B ──▶ (dead) ──▶ C ──▶ A        A watches both metered sites and B; B watches C
 *
 * Invariant: each site that counts as alive is watched by a live site, in every partition of the mesh. The hosts of one
 * site watch each other. Standing connections to a few more peers carry gossip, and confirm what a watcher finds.
 */
import type { PeerId } from '../ids.ts'
import { KEEP_ALIVE_MS, PEERS_KEPT_MAX, STANDING_PEERS, WATCH_METERED_MS, WATCH_MS } from '../limits.ts'
import { hashOf, weightOf } from '../rendezvous.ts'
import { RANK } from './claim.ts'

export type NeighbourCandidate = {
  readonly peer: PeerId
  readonly site: string
  readonly metered: boolean
  /** Whether the peer is reached through relays, which would carry the traffic of its connections. */
  readonly relayed: boolean
}

type Site = { readonly hosts: readonly PeerId[]; readonly metered: boolean }

/** The part of the topology that follows from the mesh's log alone. */
export type Layout = {
  readonly self: PeerId
  readonly ring: readonly Site[]
  readonly ownAt: number
  /** The other hosts of this peer's site. */
  readonly near: ReadonlySet<PeerId>
  /** The peers to connect to in order of preference, at this site (`near`) and at other sites (`far`). */
  readonly order: { readonly near: readonly PeerId[]; readonly far: readonly PeerId[] }
}

export type Chosen = {
  /** The peers of other sites that this peer probes, each with the interval of its probes. */
  readonly probed: ReadonlyMap<PeerId, number>
  readonly standing: ReadonlySet<PeerId>
  /** The peers with which this peer runs anti-entropy. The links of all peers together reach every peer. */
  readonly compared: readonly PeerId[]
  /** Whether this peer has no connection to another site. */
  readonly isAlone: boolean
  /** Whether no other site answers, and no host of this site has news of another site. */
  readonly isCutOff: boolean
}

/** Caches the ring for each list of peers, because a simulation has thousands of peers with the same list. */
const rings = new WeakMap<readonly NeighbourCandidate[], readonly Site[]>()

/**
 * Computes the layout of sites from which a peer chooses its neighbours, or returns undefined if that peer is not in
 * `places`.
 */
export function layoutOf(self: PeerId, places: readonly NeighbourCandidate[]): Layout | undefined {
  const own = places.find(({ peer }) => peer === self)
  if (own === undefined) return undefined
  const ring = rings.get(places) ?? ringOf(places)
  rings.set(places, ring)
  const hash = hashOf(self)
  const inOrder = (some: readonly NeighbourCandidate[]): PeerId[] =>
    some
      .map(({ metered, peer, relayed }) => {
        // Both peers of a pair compute the same weight, so that they often choose each other as neighbours.
        const other = hashOf(peer)
        const weight = weightOf(Math.min(hash, other), Math.max(hash, other))
        return { peer, rank: (2 * Number(metered && !own.metered) + Number(relayed)) * 2 ** 32 + weight }
      })
      .sort((a, b) => a.rank - b.rank)
      .slice(0, PEERS_KEPT_MAX)
      .map(({ peer }) => peer)
  const near = places.filter(({ peer, site }) => site === own.site && peer !== self)
  return {
    self,
    ring,
    ownAt: ring.findIndex(({ hosts }) => hosts.includes(self)),
    near: new Set(near.map(({ peer }) => peer)),
    order: { near: inOrder(near), far: inOrder(places.filter(({ site }) => site !== own.site)) },
  }
}

export function choose(
  layout: Layout,
  rankOf: (peer: PeerId) => number,
  connected: ReadonlySet<PeerId>,
): Chosen {
  const { near, order, ownAt, ring, self } = layout
  const own = ring[ownAt] as Site
  const isAlive = (peer: PeerId): boolean => peer === self || rankOf(peer) === RANK.alive
  const first = own.hosts.find(isAlive) ?? self
  const probed = first === self ? watchedBy(layout, rankOf) : new Map<PeerId, number>()
  const compared = first === self ? [...near, ...probed.keys()] : [first]
  const few = (peers: readonly PeerId[]): PeerId[] => peers.slice(0, STANDING_PEERS)
  const far = [...connected].filter((peer) => !near.has(peer))
  if (far.length === 0) {
    // When no other site answers, the fault is likely at this end, so only a few peers are probed and can become
    // suspects. All are dialled, because any of them may reconnect this peer to the mesh.
    const firsts = few(order.far.filter((peer) => rankOf(peer) !== RANK.unknown))
    return {
      probed: new Map(firsts.map((peer) => [peer, WATCH_MS])),
      standing: new Set([...order.near, ...order.far]),
      compared,
      isAlone: true,
      isCutOff: firsts.length > 0 && firsts.every((peer) => rankOf(peer) >= RANK.unreachable),
    }
  }
  const wanted = few(order.far.filter(isAlive))
  for (const peer of wanted) if (!connected.has(peer) && !probed.has(peer)) probed.set(peer, KEEP_ALIVE_MS)
  // Behind a firewall the preferred peers may never answer, so a few existing connections are kept.
  const held = few([...new Set([...order.far.filter((peer) => connected.has(peer)), ...far])])
  // Unreachable peers are still dialled, which rejoins the partitions of a mesh.
  const sought = order.far.slice(0, own.metered ? 1 : STANDING_PEERS)
  const standing = new Set([...order.near, ...probed.keys(), ...wanted, ...held, ...sought])
  return { probed, standing, compared, isAlone: false, isCutOff: false }
}

function watchedBy({ ownAt, ring }: Layout, rankOf: (peer: PeerId) => number): Map<PeerId, number> {
  const following = [...ring.slice(ownAt + 1), ...ring.slice(0, ownAt)]
  const isMetered = (ring[ownAt] as Site).metered
  const isAlive = (peer: PeerId): boolean => rankOf(peer) === RANK.alive
  const watcher = isMetered && following.findLast(({ hosts, metered }) => !metered && hosts.some(isAlive))
  const watched = new Map<PeerId, number>()
  for (const { hosts, metered } of watcher ? [watcher] : following) {
    const alive = hosts.filter(isAlive)
    // If one host is a suspect the whole site may be gone, so all its live hosts are probed.
    const isDoubted = hosts.some((peer) => rankOf(peer) === RANK.suspect)
    for (const peer of alive.slice(0, isDoubted ? PEERS_KEPT_MAX : 1))
      watched.set(peer, isMetered || metered ? WATCH_METERED_MS : WATCH_MS)
    if (alive.length > 0 && (isMetered || !metered)) break
  }
  return watched
}

const ringOf = (places: readonly NeighbourCandidate[]): Site[] =>
  [...Map.groupBy(places, ({ site }) => site)]
    .sort(([a], [b]) => hashOf(a) - hashOf(b) || (a < b ? -1 : 1))
    .map(([, all]) => ({
      hosts: all.map(({ peer }) => peer).sort(),
      metered: all.some(({ metered }) => metered),
    }))
