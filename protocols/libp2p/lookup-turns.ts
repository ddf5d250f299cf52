/**
 * Decides when the addresses of a peer that cannot be dialled are looked up in the DHT. A lookup asks up to twenty
 * peers, and costs the mesh a fifth of a second of CPU time. It seldom helps: most such peers are off or cut off, and
 * one that has moved dials the others itself.
 */
import { backoff, type Backoff } from '../tasks.ts'

/**
 * The least delay before the first DHT lookup of an unreachable peer. An earlier lookup would delay the election that
 * follows when a leader dies.
 */
const FIRST_MS = 5_000
/**
 * Spreads out the lookups, because all peers lose a failed peer at the same time. Each waits a random time of up to
 * TURN_MS times the number of peers that it stays connected with.
 */
const TURN_MS = 2_000
/** The time to the next lookup of the same peer doubles. */
const AGAIN_MS = { first: 30_000, max: 24 * 3_600_000 }
/** The least time between two lookups that this peer makes, however many peers are unreachable. */
const GAP_MS = 10_000

/** When one unreachable peer is looked up next, and the waits after its lookups. */
export type LookupTurn = { dueMs: number; readonly pauses: Backoff }

/**
 * Schedules the first lookup of a peer.
 * @param chance A random number from 0 to 1.
 */
export const firstTurn = (nowMs: number, keptPeers: number, chance: number): LookupTurn => ({
  dueMs: nowMs + FIRST_MS + chance * keptPeers * TURN_MS,
  pauses: backoff(AGAIN_MS.first, AGAIN_MS.max),
})

export class LookupTurns {
  #lastMs = -Infinity

  /** @returns Whether the peer's addresses should be looked up in the DHT now. */
  take(turn: LookupTurn, nowMs: number): boolean {
    if (nowMs < turn.dueMs || nowMs < this.#lastMs + GAP_MS) return false
    this.#lastMs = nowMs
    turn.dueMs = nowMs + turn.pauses.next()
    return true
  }
}
