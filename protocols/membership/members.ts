/** What this peer knows of each member, by its slot in the roster. This peer has a slot as well: alive, with its own incarnation. */
import type { PeerId } from '../ids.ts'
import { type Claim, RANK, type Standing, standingOf } from './claim.ts'
import { NO_SLOT, type Roster, type Slot, slotOf } from './roster.ts'
import { copySuspicion, lastAccuser, newSuspicions, type Suspicions } from './suspicion.ts'

export type Members = {
  readonly roster: Roster
  readonly self: Slot
  readonly ranks: Uint8Array
  readonly incarnations: Float64Array
  /** When each member's current state began. */
  readonly sinceMs: Float64Array
  readonly suspicions: Suspicions
  /** The number of members that are unreachable or lost. */
  gone: number
}

export type Member = { readonly state: Standing; readonly incarnation: number; readonly sinceMs: number }

/**
 * Creates the member table for a roster, which must include `self`.
 * @param before The previous table. Members that remain keep their state.
 */
export function newMembers(roster: Roster, self: PeerId, nowMs: number, before?: Members): Members {
  const { length } = roster.peers
  const members: Members = {
    roster,
    self: slotOf(roster, self),
    ranks: new Uint8Array(length),
    incarnations: new Float64Array(length),
    sinceMs: new Float64Array(length).fill(nowMs),
    suspicions: newSuspicions(length),
    gone: 0,
  }
  members.ranks[members.self] = RANK.alive
  if (before === undefined) return members
  const moved = before.roster.peers.map((peer) => slotOf(roster, peer))
  for (const [old, slot] of moved.entries()) {
    if (slot === NO_SLOT) continue
    const rank = before.ranks[old] as number
    members.ranks[slot] = rank
    members.incarnations[slot] = before.incarnations[old] as number
    members.sinceMs[slot] = before.sinceMs[old] as number
    if (rank === RANK.suspect) copySuspicion(before.suspicions, old, members.suspicions, moved)
    if (rank >= RANK.unreachable) members.gone++
  }
  return members
}

/** Returns the slot of another member, or NO_SLOT for a non-member and for this peer. */
export function memberSlot({ roster, self }: Members, peer: PeerId): Slot {
  const slot = slotOf(roster, peer)
  return slot === self ? NO_SLOT : slot
}

/** Returns the state of another member, or undefined for a non-member and for this peer. */
export function memberOf(members: Members, peer: PeerId): Member | undefined {
  const slot = memberSlot(members, peer)
  if (slot === NO_SLOT) return undefined
  const { rank, incarnation } = claimAt(members, slot)
  return { state: standingOf(rank), incarnation, sinceMs: members.sinceMs[slot] as number }
}

/** Returns the rank of another member's state, or `unknown` for a non-member and for this peer. */
export const rankOf = (members: Members, peer: PeerId): number =>
  members.ranks[memberSlot(members, peer)] ?? RANK.unknown

/**
 * Returns this peer's current claim about a member: its SWIM state, its incarnation and, if it is suspected, its last
 * accuser.
 */
export function claimAt({ incarnations, ranks, suspicions }: Members, slot: Slot): Claim {
  const rank = ranks[slot] as number
  const by = rank === RANK.suspect ? lastAccuser(suspicions, slot) : NO_SLOT
  return { slot, rank, incarnation: incarnations[slot] as number, by }
}
