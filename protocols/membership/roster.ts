/**
 * The admitted peers, numbered. What membership knows of them is in arrays, by these numbers: after a partition a peer
 * of a large mesh hears of a thousand members, each of them dozens of times. A roster never changes: a new one is made
 * when peers are admitted or removed.
 */
import type { PeerId } from '../ids.ts'
import { hashOf } from '../rendezvous.ts'

/** The number of a peer in a roster. */
export type Slot = number
export const NO_SLOT = -1

export type Roster = {
  readonly peers: readonly PeerId[]
  readonly slots: ReadonlyMap<PeerId, Slot>
  /**
   * The hash of each peer (protocols/rendezvous.ts), which is the same on all peers. The hashes are signed, so that V8
   * treats them as small integers.
   */
  readonly hashes: Int32Array
  /** Each peer's number in the roster (its slot), keyed by the peer's hash. Peers whose hashes collide are left out. */
  readonly byHash: ReadonlyMap<number, Slot>
}

/** Caches the last roster, because a simulation has thousands of peers that all know the same members. */
let newest: Roster | undefined

export function rosterOf(peers: readonly PeerId[]): Roster {
  if (newest !== undefined && lists(newest, peers)) return newest
  const hashes = Int32Array.from(peers, hashOf)
  const byHash = new Map<number, Slot>()
  const shared: number[] = []
  for (const [slot, hash] of hashes.entries()) {
    if (byHash.has(hash)) shared.push(hash)
    byHash.set(hash, slot)
  }
  for (const hash of shared) byHash.delete(hash)
  newest = { peers: [...peers], slots: new Map(peers.map((peer, slot) => [peer, slot])), hashes, byHash }
  return newest
}

/** Whether the roster has exactly these peers, in this order. */
export const lists = (roster: Roster, peers: readonly PeerId[]): boolean =>
  roster.peers.length === peers.length && peers.every((peer, slot) => roster.peers[slot] === peer)

export const slotOf = ({ slots }: Roster, peer: PeerId | undefined): Slot =>
  peer === undefined ? NO_SLOT : (slots.get(peer) ?? NO_SLOT)

export const peerAt = ({ peers }: Roster, slot: Slot): PeerId => peers[slot] as PeerId
