/**
 * Detects which peers are alive, using SWIM with Lifeguard's three extensions (local health, dynamic suspicion, buddy
 * system). It only observes, and only Raft acts on its results.
 *
 *   unknown ─heard of─▶ alive ─a probe failed─▶ suspect ─timeout─▶ unreachable ─LOST_MS─▶ lost
 *                         ▲───────── a new incarnation, which only the member itself makes ─────────┘
 *
 * The list of members comes from outside (admitted peers). Probes use existing connections and never dial. Each peer is
 * probed often by a few of the peers that are connected to it, which a hash selects, and now and then by any other. A
 * quiet mesh probes like that only inside a site. Between sites neighbours.ts chooses the targets, and a probe may
 * dial.
 * Invariant: this peer's incarnation never decreases while it runs, and no other peer raises it.
 */
import type { Dice } from '../clock.ts'
import type { PeerId } from '../ids.ts'
import { DIAL_MS_MAX, LOOP_DELAY_MS, PING_MS, PROBES_FOR_OTHERS_MAX } from '../limits.ts'
import { type Claim, claimOf, compareClaim, RANK } from './claim.ts'
import { memberSlot, newMembers } from './members.ts'
import type { Message } from './messages.ts'
import { unpack } from './packed-news.ts'
import { handleNack, mayAnswer } from './probe.ts'
import { lists, NO_SLOT, peerAt, rosterOf, type Slot, slotOf } from './roster.ts'
import { tick } from './rounds.ts'
import { movedRumours, spread } from './rumours.ts'
import {
  adjustHealth,
  become,
  dropped,
  type Effect,
  expectVerdict,
  incarnationOf,
  isFar,
  type Membership,
  nextSeq,
  send,
} from './state.ts'
import { confirm, confirmFully } from './suspicion.ts'
import type { Layout } from './neighbours.ts'

export type Event =
  /** All admitted peers; this peer may be among them. */
  | { readonly kind: 'members'; readonly peers: readonly PeerId[] }
  | { readonly kind: 'layout'; readonly layout: Layout | undefined }
  /** A connection has opened or closed. `isUnused` means that it was closed because neither end needed it. */
  | { readonly kind: 'connection'; readonly peer: PeerId; readonly up: boolean; readonly isUnused?: boolean }
  | { readonly kind: 'message'; readonly from: PeerId; readonly message: Message }
  /** Ticks must come at least four times a second. Their interval is the resolution of all timeouts. */
  | { readonly kind: 'tick'; readonly nowMs: number }
  /** The longest delay of this process's event loop since the last such event. */
  | { readonly kind: 'delay'; readonly ms: number }

/**
 * A member that was heard this recently does not become unreachable, whatever other peers report: at most it is a
 * suspect.
 */
const FRESH_MS = 5_000
/**
 * A member of another site is a suspect for this long before the verdict of another peer counts. That peer may have
 * been cut off, and the member needs the time to refute the verdict.
 */
const REFUTE_MS = 3_000

/**
 * Handles one event.
 * @returns The effects for the driver, in order.
 */
export function step(m: Membership, event: Event, dice: Dice): Effect[] {
  const out: Effect[] = []
  switch (event.kind) {
    case 'members':
      admit(m, event.peers, out)
      break
    case 'layout':
      m.layout = event.layout
      m.chosen = m.watched = undefined
      m.turns.everybody = []
      break
    case 'connection':
      connection(m, event, out)
      break
    case 'message':
      handleMessage(m, event.from, event.message, out)
      break
    case 'tick':
      tick(m, event.nowMs, dice, out)
      break
    case 'delay':
      if (event.ms > LOOP_DELAY_MS) adjustHealth(m, 1)
      break
  }
  return out
}

function admit(m: Membership, admitted: readonly PeerId[], out: Effect[]): void {
  const peers = admitted.includes(m.self) ? admitted : [...admitted, m.self]
  const before = m.members.roster
  if (lists(before, peers)) return
  const roster = rosterOf(peers)
  const moved = (old: Slot): Slot => slotOf(roster, peerAt(before, old))
  m.members = newMembers(roster, m.self, m.nowMs, m.members)
  m.rumours = movedRumours(m.rumours, peers.length, moved)
  const heard = [...m.heardMs]
  m.heardMs.clear()
  for (const [old, atMs] of heard) if (moved(old) !== NO_SLOT) m.heardMs.set(moved(old), atMs)
  for (const peer of before.peers) if (!roster.slots.has(peer)) forget(m, peer)
  for (const peer of m.connected) {
    if (before.slots.has(peer) || !roster.slots.has(peer)) continue
    heardFrom(m, slotOf(roster, peer), out)
    m.urgent.add(peer)
  }
  m.chosen = m.watched = undefined
  m.changes++
}

function forget(m: Membership, peer: PeerId): void {
  m.probedMs.delete(peer)
  m.droppedMs.delete(peer)
  m.urgent.delete(peer)
  for (const [seq, probe] of m.probes) if (probe.target === peer) m.probes.delete(seq)
}

function connection(
  m: Membership,
  { isUnused, peer, up }: Event & { kind: 'connection' },
  out: Effect[],
): void {
  if (up === m.connected.has(peer)) return
  m.chosen = m.watched = undefined
  if (up) m.connected.add(peer)
  else {
    m.connected.delete(peer)
    m.unpacks.delete(peer)
  }
  const slot = memberSlot(m.members, peer)
  if (slot === NO_SLOT || isUnused === true) return
  if (up) {
    m.droppedMs.delete(peer)
    heardFrom(m, slot, out)
  } else m.droppedMs.set(peer, m.nowMs)
  // The peer is probed at once. After a connect, the probe learns its incarnation and tells it the rumours about it.
  // After a disconnect it may have crashed, so other peers are asked to ping it.
  m.urgent.add(peer)
}

function handleMessage(m: Membership, from: PeerId, message: Message, out: Effect[]): void {
  const sender = memberSlot(m.members, from)
  if (sender === NO_SLOT) return
  const { roster } = m.members
  const handle = (claim: Claim): void => handleClaim(m, sender, claim, out)
  heardFrom(m, sender, out)
  for (const update of message.news) handle(claimOf(roster, update))
  if (message.kind === 'gossip' && message.packed !== undefined) unpack(message.packed, roster, handle)

  switch (message.kind) {
    case 'ping':
      out.push(acknowledge(m, from, message.seq, incarnationOf(m)))
      return

    case 'ping-req':
      probeFor(m, from, message, out)
      return

    case 'ack': {
      const { seq, incarnation } = message
      const handleAlive = (peer: PeerId): void =>
        handle(claimOf(roster, { peer, state: 'alive', incarnation }))
      if (m.connected.has(from)) m.unpacks.set(from, message.unpacks === true)
      const errand = m.errands.get(seq)
      if (errand?.target === from) {
        m.errands.delete(seq)
        handleAlive(from)
        out.push(acknowledge(m, errand.asker, errand.seq, incarnation))
      }
      const probe = m.probes.get(seq)
      if (probe === undefined || !mayAnswer(probe, from)) return
      m.probes.delete(seq)
      adjustHealth(m, -1)
      handleAlive(probe.target)
      return
    }

    case 'nack': {
      const probe = m.probes.get(message.seq)
      if (probe !== undefined) handleNack(probe, from, message.tried)
    }
  }
}

const acknowledge = (m: Membership, to: PeerId, seq: number, incarnation: number): Effect =>
  send(m, to, { kind: 'ack', seq, incarnation, unpacks: true, news: [] })

/** Records a frame from the member, or a new connection. That does not end a suspicion: only a new incarnation does. */
function heardFrom(m: Membership, slot: Slot, out: Effect[]): void {
  m.heardMs.set(slot, m.nowMs)
  if (m.members.ranks[slot] === RANK.unknown)
    become(m, { slot, rank: RANK.alive, incarnation: 0, by: NO_SLOT }, out)
}

/** Handles one rumour, reported by `from`. */
function handleClaim(m: Membership, from: Slot, reported: Claim, out: Effect[]): void {
  const { incarnations, ranks, self, suspicions } = m.members
  const { slot } = reported
  if (slot === NO_SLOT) return
  if (slot === self) return handleClaimAboutSelf(m, reported)

  const isFresh = reported.rank >= RANK.unreachable && m.nowMs - (m.heardMs.get(slot) ?? -Infinity) < FRESH_MS
  const isEarly = reported.rank >= RANK.unreachable && mayRefute(m, reported)
  const claim = isFresh || isEarly ? { ...reported, rank: RANK.suspect, by: from } : reported
  const newer = compareClaim(claim, ranks[slot] as number, incarnations[slot] as number)
  if (newer > 0) become(m, claim, out)
  else if (newer < 0) spread(m.rumours, slot, 'again')
  else if (claim.rank === RANK.suspect && confirm(suspicions, slot, claim.by === NO_SLOT ? from : claim.by)) {
    expectVerdict(m, slot)
    spread(m.rumours, slot, 'new')
  }
  if (!isEarly) return
  confirmFully(suspicions, slot, m.nowMs)
  expectVerdict(m, slot)
}

function mayRefute(m: Membership, { incarnation, slot }: Claim): boolean {
  const { incarnations, ranks, roster, sinceMs } = m.members
  if (incarnation < (incarnations[slot] as number) || !isFar(m, peerAt(roster, slot))) return false
  return (
    ranks[slot] === RANK.alive ||
    (ranks[slot] === RANK.suspect && m.nowMs - (sinceMs[slot] as number) < REFUTE_MS)
  )
}

/**
 * A report against this peer is refuted with a new incarnation. It also shows that this peer may be slow, so its local
 * health gets worse.
 */
function handleClaimAboutSelf(m: Membership, { slot, rank, incarnation }: Claim): void {
  if (incarnation < incarnationOf(m)) return spread(m.rumours, slot, 'again')
  // `alive` needs no answer, unless its incarnation is higher than this peer's: then it is from before a restart.
  if (rank === RANK.alive && incarnation === incarnationOf(m)) return
  m.members.incarnations[slot] = incarnation + 1
  m.changes++
  spread(m.rumours, slot, 'new')
  if (rank !== RANK.alive) adjustHealth(m, 1)
}

function probeFor(
  m: Membership,
  asker: PeerId,
  { dials, seq, target }: Message & { kind: 'ping-req' },
  out: Effect[],
): void {
  const isConnected = m.connected.has(target)
  const canPing =
    (isConnected || (dials === true && isFar(m, target) && !dropped(m, target))) &&
    memberSlot(m.members, target) !== NO_SLOT
  if (target === m.self) out.push(acknowledge(m, asker, seq, incarnationOf(m)))
  else if (canPing && m.errands.size < PROBES_FOR_OTHERS_MAX) {
    const own = nextSeq(m)
    m.errands.set(own, {
      asker,
      seq,
      target,
      untilMs: m.nowMs + PING_MS * (m.health + 1) + (isConnected ? 0 : DIAL_MS_MAX),
    })
    // An early nack keeps the requester from counting the time of the dial against its own local health.
    if (!isConnected) out.push(send(m, asker, { kind: 'nack', seq, tried: false, news: [] }))
    out.push(send(m, target, { kind: 'ping', seq: own, news: [] }))
  } else out.push(send(m, asker, { kind: 'nack', seq, tried: dropped(m, target), news: [] }))
}
