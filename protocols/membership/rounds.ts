/** The periodic part of SWIM: one probe in each period, more when there is a reason, and the timeouts of members. */
import type { Dice } from '../clock.ts'
import type { PeerId } from '../ids.ts'
import {
  DIAL_MS_MAX,
  NEWS_MAX,
  PACKED_NEWS_MAX,
  PING_MS,
  PROBE_MS,
  PROBE_RELAYS,
  PROBES_MAX,
  RUMOUR_MS,
  RUMOUR_PEERS,
} from '../limits.ts'
import { RANK, updateOf } from './claim.ts'
import { claimAt, memberSlot, rankOf } from './members.ts'
import type { Message } from './messages.ts'
import { pack } from './packed-news.ts'
import { judge, newProbe, type Probe, settled } from './probe.ts'
import { NO_SLOT, type Slot } from './roster.ts'
import { pressing, spread, take } from './rumours.ts'
import {
  adjustHealth,
  become,
  chosenOf,
  dropped,
  type Effect,
  expectVerdict,
  isFar,
  type Membership,
  nextSeq,
  send,
  sweep,
  verdictMsOf,
  watchedOf,
} from './state.ts'
import { confirm, confirmFully } from './suspicion.ts'

/** One probe in this many goes to any member, so that a peer to which the hash gives no watcher is probed as well. */
const EVERYBODY_EVERY = 4
/** With more time than this between two ticks, the process was suspended, and silence in that time proves nothing. */
const SLEPT_MS = 1_000
/**
 * The extra timeouts for probing another site in a mesh that keeps idle traffic between sites low. A satellite link, or
 * a modem that has to wake up, must not cause indirect pings each time.
 */
const FAR_MS = { direct: 900, all: 500 }

export function tick(m: Membership, nowMs: number, dice: Dice, out: Effect[]): void {
  const gap = nowMs - m.nowMs
  m.nowMs = nowMs
  if (gap > SLEPT_MS) skipSuspendedTime(m, gap)

  for (const [seq, errand] of m.errands) {
    if (nowMs < errand.untilMs) continue
    m.errands.delete(seq)
    out.push(send(m, errand.asker, { kind: 'nack', seq: errand.seq, tried: true, news: [] }))
    // Few peers are connected to a member of another site, so a failed indirect ping also confirms a suspicion.
    if (isFar(m, errand.target)) confirmSuspect(m, memberSlot(m.members, errand.target))
  }
  for (const [seq, probe] of m.probes) {
    if (nowMs >= probe.untilMs || (settled(probe) && !isFar(m, probe.target))) {
      m.probes.delete(seq)
      endProbe(m, probe, out)
    } else if (probe.phase === 'direct' && nowMs >= probe.directUntilMs) {
      probe.phase = 'indirect'
      askOthers(m, probe, dice, out)
    }
  }
  if (nowMs >= m.verdictMs) giveVerdicts(m, out)
  if (chosenOf(m)?.isAlone === true) shortenSuspicions(m)
  probeOtherSites(m)
  probeUrgent(m, dice, out)
  if (nowMs >= m.nextRumourMs && pressing(m.rumours)) {
    m.nextRumourMs = nowMs + RUMOUR_MS
    gossip(m, drawConnected(m, RUMOUR_PEERS, dice), out)
  }
  if (nowMs < m.nextRoundMs) return
  // The period has jitter, so that peers that started together do not probe in step.
  m.nextRoundMs = nowMs + PROBE_MS * (m.health + 0.9 + 0.2 * dice())
  const target = nextTarget(m, dice)
  if (target !== undefined) probe(m, target, dice, out)
}

/**
 * Sends one round of gossip, and packs the rumours if they do not fit in a message. Nothing is packed while a neighbour
 * cannot read that form, because it would hear only a few rumours before they expire.
 */
function gossip(m: Membership, to: readonly PeerId[], out: Effect[]): void {
  const { members, rumours, unpacks } = m
  const packs = rumours.count > NEWS_MAX && !unpacks.values().some((reads) => !reads)
  const readers = packs ? to.filter((peer) => unpacks.has(peer)) : []
  for (const peer of to) if (!readers.includes(peer)) out.push(send(m, peer, { kind: 'gossip', news: [] }))
  if (readers.length === 0) return
  const claims = take(rumours, PACKED_NEWS_MAX, readers.length, NO_SLOT).map((slot) => claimAt(members, slot))
  const { packed, others } = pack(claims, members.roster)
  const news = others.slice(0, NEWS_MAX).map((claim) => updateOf(members.roster, claim))
  const message: Message = { kind: 'gossip', news, packed }
  for (const peer of readers) out.push({ kind: 'send', to: peer, message })
}

/**
 * Extends all deadlines by the time for which this process was suspended, so that this time does not count against
 * members.
 */
function skipSuspendedTime(m: Membership, gapMs: number): void {
  for (const probe of m.probes.values()) {
    probe.directUntilMs += gapMs
    probe.untilMs += gapMs
  }
  for (const errand of m.errands.values()) errand.untilMs += gapMs
  const { untilMs } = m.members.suspicions
  untilMs.set(untilMs.map((ms) => ms + gapMs))
  adjustHealth(m, 1)
}

/** Suspects whose time has run out become unreachable, and those that have long been unreachable are lost. */
function giveVerdicts(m: Membership, out: Effect[]): void {
  const { members } = m
  m.verdictMs = Infinity
  for (let slot = 0; slot < members.ranks.length; slot++) {
    if (m.nowMs < verdictMsOf(members, slot)) expectVerdict(m, slot)
    else {
      const { rank, incarnation } = claimAt(members, slot)
      become(m, { slot, rank: rank + 1, incarnation, by: NO_SLOT }, out)
    }
  }
}

/**
 * Gives the shortest timeout to the suspects at other sites whose connection was lost. No other site is left that could
 * confirm these suspicions.
 */
function shortenSuspicions(m: Membership): void {
  for (const peer of m.droppedMs.keys()) {
    const slot = memberSlot(m.members, peer)
    if (!isFar(m, peer) || m.members.ranks[slot] !== RANK.suspect) continue
    confirmFully(m.members.suspicions, slot, m.members.sinceMs[slot] as number)
    expectVerdict(m, slot)
  }
}

/** Schedules the probes of other sites that are due. Any message from a member counts as the answer to a probe. */
function probeOtherSites(m: Membership): void {
  for (const [peer, everyMs] of chosenOf(m)?.probed ?? []) {
    const heardMs = m.heardMs.get(memberSlot(m.members, peer)) ?? -Infinity
    // If two peers watch each other, the peer with the higher id waits longer, so only one of them probes.
    const dueMs =
      Math.max(heardMs + (m.self < peer ? 0 : PING_MS), m.probedMs.get(peer) ?? -Infinity) + everyMs
    if (m.nowMs < dueMs) continue
    m.probedMs.set(peer, m.nowMs)
    m.urgent.add(peer)
  }
}

function probeUrgent(m: Membership, dice: Dice, out: Effect[]): void {
  for (const peer of m.urgent) {
    if (m.probes.size >= PROBES_MAX) return
    m.urgent.delete(peer)
    if (mayProbe(m, peer)) probe(m, peer, dice, out)
  }
}

function nextTarget(m: Membership, dice: Dice): PeerId | undefined {
  if (m.probes.size >= PROBES_MAX) return undefined
  const everybody = m.round++ % EVERYBODY_EVERY === 0
  return (
    turn(m, everybody ? 'everybody' : 'watched', dice) ?? turn(m, everybody ? 'watched' : 'everybody', dice)
  )
}

/** Returns the next peer to probe. Each peer has one turn in a round, and each round has a new random order. */
function turn(m: Membership, whose: keyof Membership['turns'], dice: Dice): PeerId | undefined {
  for (let refilled = false; ;) {
    const peer = m.turns[whose].pop()
    if (peer === undefined) {
      if (refilled) return undefined
      refilled = true
      m.turns[whose] = shuffle(
        [...(whose === 'watched' ? watchedOf(m) : (m.layout?.near ?? m.members.roster.peers))],
        dice,
      )
    } else if (mayProbe(m, peer)) return peer
  }
}

/**
 * Whether to start a probe of a peer. An unconnected peer is probed through other peers, as long as it is alive or a
 * suspect.
 */
function mayProbe(m: Membership, peer: PeerId): boolean {
  const rank = m.members.ranks[memberSlot(m.members, peer)]
  if (rank === undefined) return false
  for (const { target } of m.probes.values()) if (target === peer) return false
  if (m.connected.has(peer)) return true
  return (
    (m.connected.size > 0 || dropped(m, peer) || isFar(m, peer)) &&
    (rank === RANK.alive || rank === RANK.suspect)
  )
}

function probe(m: Membership, peer: PeerId, dice: Dice, out: Effect[]): void {
  const seq = nextSeq(m)
  const connected = m.connected.has(peer)
  const pings = connected || isFar(m, peer)
  const tried = pings || dropped(m, peer)
  const made = newProbe({ target: peer, seq, nowMs: m.nowMs, stretch: m.health + 1, connected, tried })
  if (isFar(m, peer)) {
    made.directUntilMs += FAR_MS.direct
    made.untilMs += FAR_MS.all
  }
  if (pings && !connected && !dropped(m, peer)) made.untilMs += DIAL_MS_MAX
  m.probes.set(seq, made)
  const about = isFar(m, peer) ? undefined : anyMember(m, dice)
  if (pings) out.push(send(m, peer, { kind: 'ping', seq, news: [] }, about))
  if (!connected) askOthers(m, made, dice, out)
}

function askOthers(m: Membership, probe: Probe, dice: Dice, out: Effect[]): void {
  const { seq, target } = probe
  const canRelay = (peer: PeerId): boolean => peer !== target && rankOf(m.members, peer) === RANK.alive
  const isNear = (peer: PeerId): boolean => m.layout?.near.has(peer) === true
  // For an indirect probe of a host of this site, the site's other hosts are asked first: they are connected already,
  // and cost no bytes between sites.
  const near = isNear(target)
    ? drawConnected(m, PROBE_RELAYS, dice, (peer) => isNear(peer) && canRelay(peer))
    : []
  const others = drawConnected(
    m,
    PROBE_RELAYS - near.length,
    dice,
    (peer) => !near.includes(peer) && canRelay(peer),
  )
  // A dial costs as much as fifty probes, so one late answer is no reason to make the peers that relay an indirect
  // probe dial its target.
  const dials = isFar(m, target) && (!m.connected.has(target) || rankOf(m.members, target) === RANK.suspect)
  for (const relay of [...near, ...others]) {
    probe.relays.set(relay, 'asked')
    out.push(send(m, relay, { kind: 'ping-req', seq, target, ...(dials && { dials }), news: [] }, target))
  }
}

function endProbe(m: Membership, probe: Probe, out: Effect[]): void {
  const { outcome, health } = judge(probe)
  const { members } = m
  const slot = memberSlot(members, probe.target)
  if (slot === NO_SLOT) return
  const { rank, incarnation } = claimAt(members, slot)
  // A member that is known to be gone does not answer: that is no news about it, or about this peer.
  if (rank >= RANK.unreachable) return
  adjustHealth(m, health)
  if (outcome === 'unclear') return
  if (isFar(m, probe.target)) sweep(m)
  if (rank === RANK.alive) {
    become(m, { slot, rank: RANK.suspect, incarnation, by: members.self }, out)
    // Lifeguard's buddy system: the next ping carries the suspicion, so that its answer can refute it.
    m.urgent.add(probe.target)
  } else confirmSuspect(m, slot)
}

function confirmSuspect(m: Membership, slot: Slot): void {
  const { ranks, self, suspicions } = m.members
  if (ranks[slot] !== RANK.suspect || !confirm(suspicions, slot, self)) return
  expectVerdict(m, slot)
  spread(m.rumours, slot, 'new')
}

/** Returns up to `count` random connected peers for which `fits` is true. */
function drawConnected(
  m: Membership,
  count: number,
  dice: Dice,
  fits: (peer: PeerId) => boolean = () => true,
): PeerId[] {
  const left = [...m.connected]
  const drawn: PeerId[] = []
  while (drawn.length < count && left.length > 0) {
    const [peer] = left.splice(Math.floor(dice() * left.length), 1) as [PeerId]
    if (fits(peer)) drawn.push(peer)
  }
  return drawn
}

/** Returns a random member whose state goes along with the next message, so that lost rumours are repaired in the end. */
function anyMember(m: Membership, dice: Dice): PeerId | undefined {
  const peers = m.turns.everybody
  return peers[Math.floor(dice() * peers.length)]
}

function shuffle<T>(items: T[], dice: Dice): T[] {
  for (let i = items.length - 1; i > 0; i--) {
    const j = Math.floor(dice() * (i + 1))
    const moved = items[i] as T
    items[i] = items[j] as T
    items[j] = moved
  }
  return items
}
