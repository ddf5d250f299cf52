/**
 * One peer's view of the members, and the few ways in which it changes. Plain data, which only `step` (membership.ts)
 * changes.
 */
import type { Dice } from '../clock.ts'
import type { PeerId } from '../ids.ts'
import { HEALTH_MAX, LOST_MS, NEWS_MAX, WATCHERS } from '../limits.ts'
import { type Claim, RANK, type Standing, standingOf, updateOf } from './claim.ts'
import { claimAt, type Members, memberSlot, newMembers, rankOf } from './members.ts'
import type { Message, Update } from './messages.ts'
import type { Probe } from './probe.ts'
import { NO_SLOT, peerAt, rosterOf, type Slot, slotOf } from './roster.ts'
import { newRumours, type Rumours, spread, take } from './rumours.ts'
import { suspect } from './suspicion.ts'
import { watches } from './watchers.ts'
import { choose, type Chosen, type Layout } from './neighbours.ts'

export type Membership = {
  readonly self: PeerId
  /** Lifeguard's local health, 0..HEALTH_MAX: how much this peer doubts its own observations. */
  health: number
  nowMs: number
  /** `members` and `rumours` are replaced when peers are admitted or removed. */
  members: Members
  rumours: Rumours
  /** No suspect becomes unreachable before this time, and no unreachable member lost. */
  verdictMs: number
  readonly connected: Set<PeerId>
  /** When this peer last heard directly from each member. */
  readonly heardMs: Map<Slot, number>
  /** When the connection to each member was lost. Members that are connected, or never were, have no entry. */
  readonly droppedMs: Map<PeerId, number>
  /** Whether a peer can read packed rumours, for each peer that has answered a ping. */
  readonly unpacks: Map<PeerId, boolean>
  readonly probes: Map<number, Probe>
  /** Probes on behalf of other peers, by the sequence number of this peer's ping. */
  readonly errands: Map<number, Errand>
  /** Members to probe out of turn. */
  readonly urgent: Set<PeerId>
  /** The members that this peer probes often; undefined when that must be computed again. */
  watched: PeerId[] | undefined
  /**
   * The members that are still to be probed in the current round of the watched members, and in the round of all
   * members.
   */
  readonly turns: { watched: PeerId[]; everybody: PeerId[] }
  /**
   * The topology of a quiet mesh, which keeps idle traffic between sites low, so that probe rounds cover only this
   * peer's site. It is undefined unless the mesh is quiet.
   */
  layout: Layout | undefined
  /** The cached choice of neighbours, or undefined when it must be computed again. */
  chosen: Chosen | undefined
  /** When each of the chosen neighbours at other sites was last probed. */
  readonly probedMs: Map<PeerId, number>
  /** When all connected peers of other sites were last probed. */
  sweptMs: number
  /** A counter that rises whenever this peer learns something about a member. */
  changes: number
  round: number
  nextRoundMs: number
  nextRumourMs: number
  seq: number
}

type Errand = { readonly asker: PeerId; readonly seq: number; readonly target: PeerId; untilMs: number }

export type Effect =
  /** A connected member of a quiet mesh has become alive after being unreachable, lost or unknown. */
  | { readonly kind: 'returned'; readonly peer: PeerId }
  /** Sends a message over an existing connection. Only a ping to another site of a quiet mesh dials. */
  | { readonly kind: 'send'; readonly to: PeerId; readonly message: Message }
  | { readonly kind: 'change'; readonly peer: PeerId; readonly state: Standing; readonly incarnation: number }

/** For this long a lost connection counts as a failed path to the peer. */
const DROPPED_MS = 60_000
/**
 * The shortest interval between sweeps, which probe all connected peers of other sites. All failures that one partition
 * causes come within this time.
 */
const SWEEP_MS = 10_000
const SEQ_END = 2 ** 32

/** `incarnation` must be 0, or higher than any incarnation that this peer is known to have used before a restart. */
export function newMembership(
  { self, incarnation, nowMs }: { self: PeerId; incarnation: number; nowMs: number },
  dice: Dice,
): Membership {
  const members = newMembers(rosterOf([self]), self, nowMs)
  members.incarnations[members.self] = incarnation
  return {
    self,
    health: 0,
    nowMs,
    members,
    rumours: newRumours(1),
    verdictMs: Infinity,
    connected: new Set(),
    heardMs: new Map(),
    droppedMs: new Map(),
    unpacks: new Map(),
    probes: new Map(),
    errands: new Map(),
    urgent: new Set(),
    watched: undefined,
    turns: { watched: [], everybody: [] },
    layout: undefined,
    chosen: undefined,
    probedMs: new Map(),
    sweptMs: -Infinity,
    changes: 0,
    round: 0,
    nextRoundMs: nowMs,
    nextRumourMs: nowMs,
    // The sequence starts at a random number, so that an answer to a ping from before a restart does not match.
    seq: Math.floor(dice() * SEQ_END),
  }
}

export const nextSeq = (m: Membership): number => (m.seq = (m.seq + 1) % SEQ_END)

/** Returns this peer's own incarnation. */
export const incarnationOf = ({ members }: Membership): number => members.incarnations[members.self] as number

/** Applies a claim (a report of a member's state and incarnation) that is newer than the known one. */
export function become(m: Membership, { slot, rank, incarnation, by }: Claim, out: Effect[]): void {
  const { members, nowMs } = m
  const { roster, ranks, self } = members
  const before = ranks[slot] as number
  const peer = peerAt(roster, slot)
  if (isFar(m, peer)) {
    // A member that is suspected or has restarted is probed, because the idle connection to it may be dead.
    const isDoubted = rank !== RANK.alive || (before === RANK.alive && m.heardMs.get(slot) !== nowMs)
    if (dropped(m, peer) || (isDoubted && m.connected.has(peer))) m.urgent.add(peer)
    if (rank === RANK.suspect && by !== NO_SLOT && m.layout?.near.has(peerAt(roster, by)) === true) sweep(m)
  }
  const wasGone = before === RANK.unknown || before >= RANK.unreachable
  if (m.layout !== undefined && rank === RANK.alive && wasGone && m.connected.has(peer))
    out.push({ kind: 'returned', peer })
  m.changes++
  members.incarnations[slot] = incarnation
  if (rank === RANK.suspect) {
    suspect(members.suspicions, slot, by === NO_SLOT ? self : by, ranks.length - members.gone, nowMs)
    // A watcher of a suspect probes it at once, and tells it: that gives a quick confirmation or a quick refutation.
    if (m.connected.has(peer) && watchedOf(m).includes(peer)) m.urgent.add(peer)
  }
  if (rank !== before) {
    ranks[slot] = rank
    m.chosen = undefined
    members.sinceMs[slot] = nowMs
    members.gone += Number(rank >= RANK.unreachable) - Number(before >= RANK.unreachable)
    out.push({ kind: 'change', peer, state: standingOf(rank), incarnation })
  }
  expectVerdict(m, slot)
  // Incarnation 0 of a newly connected peer is only a placeholder, and is not spread. The answer to the first ping has
  // the real incarnation.
  if (rank !== RANK.alive || incarnation > 0) spread(m.rumours, slot, 'new')
}

/** Returns when a suspect becomes unreachable, or an unreachable member lost. */
export function verdictMsOf({ ranks, sinceMs, suspicions }: Members, slot: Slot): number {
  if (ranks[slot] === RANK.suspect) return suspicions.untilMs[slot] as number
  return ranks[slot] === RANK.unreachable ? (sinceMs[slot] as number) + LOST_MS : Infinity
}

export function expectVerdict(m: Membership, slot: Slot): void {
  m.verdictMs = Math.min(m.verdictMs, verdictMsOf(m.members, slot))
}

/** Returns the connected peers that rendezvous hashing assigns to this peer for frequent probes. */
export function watchedOf(m: Membership): PeerId[] {
  if (m.watched !== undefined) return m.watched
  const { roster, self } = m.members
  const hashAt = (slot: Slot): number => roster.hashes[slot] as number
  const near = [...m.connected]
    .filter((peer) => !isFar(m, peer))
    .map((peer) => memberSlot(m.members, peer))
    .filter((slot) => slot !== NO_SLOT)
  const hashes = near.map(hashAt)
  m.watched = near
    .filter((slot) => watches(hashAt(self), hashAt(slot), hashes, WATCHERS))
    .map((slot) => peerAt(roster, slot))
  m.turns.watched = []
  return m.watched
}

/**
 * Whether a member is at another site and the mesh is quiet, which means that a peer probes only a few peers of other
 * sites.
 */
export const isFar = ({ layout, self }: Membership, peer: PeerId): boolean =>
  layout !== undefined && peer !== self && !layout.near.has(peer)

export const chosenOf = (m: Membership): Chosen | undefined =>
  (m.chosen ??= m.layout && choose(m.layout, (peer) => rankOf(m.members, peer), m.connected))

/**
 * Probes all connected peers of other sites, after this site has lost one such peer. More may be gone with the same
 * link, and no probe is due for them.
 */
export function sweep(m: Membership): void {
  if (m.nowMs - m.sweptMs < SWEEP_MS) return
  m.sweptMs = m.nowMs
  for (const peer of m.connected) if (isFar(m, peer)) m.urgent.add(peer)
}

/** Whether this peer's own path to a member has just failed. */
export const dropped = (m: Membership, peer: PeerId): boolean =>
  m.nowMs - (m.droppedMs.get(peer) ?? -Infinity) < DROPPED_MS

/** Changes Lifeguard's local health, which gets worse after a fault of this peer, better after each answered probe. */
export function adjustHealth(m: Membership, change: number): void {
  m.health = Math.max(0, Math.min(HEALTH_MAX, m.health + change))
}

/** Adds rumours to a message: about the receiver first, then about `about`, then those that were sent least often. */
export function send(m: Membership, to: PeerId, message: Message, about?: PeerId): Effect {
  const { members } = m
  const { ranks, roster } = members
  const receiver = slotOf(roster, to)
  const slots: Slot[] = []
  const add = (slot: Slot): void => {
    if (slot !== NO_SLOT && ranks[slot] !== RANK.unknown && !slots.includes(slot)) slots.push(slot)
  }
  // No peer needs to hear that it is alive itself.
  if (ranks[receiver] !== RANK.alive) add(receiver)
  add(slotOf(roster, about))
  for (const slot of take(m.rumours, NEWS_MAX - slots.length, 1, receiver)) add(slot)
  const news = slots.map((slot): Update => updateOf(roster, claimAt(members, slot)))
  return { kind: 'send', to, message: { ...message, news } }
}
