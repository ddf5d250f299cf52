/**
 * The newest events that a peer knows of, in the order in which it learned of them: its own when they happen, those of other peers when
 * copies of their journals arrive, which may be hours later.
 */
import { compareDates } from '../../../protocols/dates.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { RECENT_EVENTS_MAX } from '../../../protocols/limits.ts'
import { eventId, type JournalEntry } from '../../../storage/journal.ts'

export type PeerEvent = { readonly id: string; readonly peer: PeerId; readonly entry: JournalEntry }

export const eventOf = (peer: PeerId, entry: JournalEntry): PeerEvent => ({
  id: eventId(peer, entry),
  peer,
  entry,
})

/** Sorts events by their peers' clocks, and events of the same millisecond by their sequence numbers. Events that are dated long after `nowMs` come first. */
export const inOrder = (events: readonly PeerEvent[], nowMs = Infinity): PeerEvent[] =>
  events.toSorted(
    (a, b) => compareDates(a.entry.atMs, b.entry.atMs, nowMs) || (a.entry.n ?? 0) - (b.entry.n ?? 0),
  )

/**
 * Merges lists by time while keeping the order within each list, so that a clock that was set back does not reorder a
 * journal.
 */
export function merged<T>(lists: readonly (readonly T[])[], atMs: (item: T) => number): T[] {
  const all: T[] = []
  const next = lists.map(() => 0)
  for (;;) {
    let first = -1
    let leastMs = Infinity
    for (const [at, list] of lists.entries()) {
      const item = list[next[at] ?? 0]
      if (item === undefined || atMs(item) >= leastMs) continue
      first = at
      leastMs = atMs(item)
    }
    if (first < 0) return all
    all.push(lists[first]?.[next[first] ?? 0] as T)
    next[first] = (next[first] ?? 0) + 1
  }
}

export class RecentEvents {
  /** The events by id, in the order of their arrival. */
  readonly #events = new Map<string, PeerEvent>()
  readonly #followers = new Set<(event: PeerEvent) => void>()
  /** The time since which no event is missing. Earlier events may have been dropped. */
  #wholeSinceMs = 0

  get wholeSinceMs(): number {
    return this.#wholeSinceMs
  }

  all(): PeerEvent[] {
    return [...this.#events.values()]
  }

  add(event: PeerEvent): void {
    if (this.#events.has(event.id)) return
    this.#events.set(event.id, event)
    for (const [id, { entry }] of this.#events) {
      if (this.#events.size <= RECENT_EVENTS_MAX) break
      this.#events.delete(id)
      this.missesBefore(entry.atMs + 1)
    }
    for (const follower of this.#followers) follower(event)
  }

  missesBefore(atMs: number): void {
    this.#wholeSinceMs = Math.max(this.#wholeSinceMs, atMs)
  }

  /** Calls `follower` for each further event, until the returned function is called. */
  follow(follower: (event: PeerEvent) => void): () => void {
    this.#followers.add(follower)
    return () => void this.#followers.delete(follower)
  }
}
