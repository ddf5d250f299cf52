/**
 * Port: a peer's signed, append-only record of its actions, refusals and observations (design.md, section 10). The store
 * holds the same facts durably, so losing entries does no harm. Every implementation passes test/contracts/journal.ts.
 */
import type { PeerId } from '../protocols/ids.ts'
import type { JournalHead, JournalPosition } from '../protocols/journal/messages.ts'
import type { Done } from '../protocols/outcome.ts'
import { hashOf } from '../protocols/rendezvous.ts'

/** The most characters in an entry's text. Every journal truncates longer texts. */
export const JOURNAL_TEXT_LENGTH_MAX = 500

export type JournalEntry = {
  /** The wall-clock time in ms, for display. */
  readonly atMs: number
  readonly kind: string
  /** The VM, peer or job that the entry is about. */
  readonly subject: string
  /** One line for the operator, at most JOURNAL_TEXT_LENGTH_MAX characters. */
  readonly text: string
  /**
   * The entry's sequence number since the peer started. Journals of the first release have neither this nor the
   * following fields.
   */
  readonly n?: number
  /** The event's code in the table of events. `level` and `params` are its severity and parameters. */
  readonly code?: string
  readonly level?: string
  readonly params?: Readonly<Record<string, string | number>>
}

/** A filter for reading entries. Without a filter, all entries match. */
export type JournalQuery = {
  /** The time before which entries are left out. */
  readonly sinceMs?: number
  readonly wanted?: (entry: JournalEntry) => boolean
  /**
   * Selects only entries after the newest entry that satisfies this predicate. If they exceed the limit, the oldest of
   * them are returned.
   */
  readonly after?: (entry: JournalEntry) => boolean
}

export type Journal = {
  append(entry: JournalEntry): void
  /** Returns the newest `limit` matching entries, oldest first. It examines at most JOURNAL_SCAN_MAX entries. */
  tail(limit: number, done: Done<JournalEntry[]>, query?: JournalQuery): void
  /**
   * Returns the next page of entries for a journal copy that has reached `position`, or for a new copy if there is no
   * position. Returns `undefined` if the copy is complete.
   */
  page(position: JournalPosition | undefined, done: Done<Uint8Array | undefined>): void
  /** Returns the boot number and length of the current journal, or `undefined` while it cannot be written. */
  head(done: Done<JournalHead | undefined>): void
  /** Verifies all entries of the journal, and returns one result for each start of the peer, oldest first. */
  check(done: Done<JournalCheck[]>): void
}

export type JournalCheck = {
  readonly boot: number
  /** The number of journal entries that match the peer's signature. */
  readonly entries: number
  /** The first entry that failed the check. Later entries were not checked. */
  readonly bad?: BadEntry
}

export type BadEntry = {
  readonly index: number
  /** The time and text of the journal entry that failed its check, or 0 and an empty string if the entry cannot be read. */
  readonly atMs: number
  readonly text: string
  readonly why: string
}

/**
 * Port: copies of the journals of other peers. Every page is checked before it is kept. When a peer comes with a
 * journal that does not continue the copy, the copy is quarantined and stays readable, and a new copy begins.
 */
export type JournalCopies = {
  /**
   * Returns how far the owner's journal has been copied.
   * @param head The end of the owner's journal, if the owner reports it.
   */
  position(owner: PeerId, head: JournalHead | undefined, done: Done<CopyState>): void
  add(owner: PeerId, page: Uint8Array, done: Done<AddedPage>): void
  list(done: Done<CopiedJournal[]>): void
  tail(owner: PeerId, limit: number, done: Done<JournalEntry[]>, query?: JournalQuery): void
  check(owner: PeerId, done: Done<JournalCheck[]>): void
}

export type CopyState = {
  /** The position that the copy has reached. It is absent if there is no copy. */
  readonly position?: JournalPosition | undefined
  /** The reason why this call quarantined the previous copy of the other peer's journal, if it did. */
  readonly replaced?: string
}
export type AddedPage = CopyState & { readonly entries: readonly JournalEntry[] }

/** A copy of a peer's journal. `atMs` is when its last entries arrived. */
export type CopiedJournal = { readonly peer: PeerId; readonly atMs: number }

/**
 * Returns an event's id, made of its time, its number and the end of its peer's id. It is the same for every copy of
 * the entry.
 */
export function eventId(peer: string, { atMs, kind, n, subject, text }: JournalEntry): string {
  const number = n ?? hashOf(`${kind} ${subject} ${text}`).toString(36)
  return `${atMs}-${number}-${peer.slice(-8)}`
}

/** Returns the time of an event from its id, or `undefined` if the text is not an event id. */
export function timeOfEvent(id: string): number | undefined {
  const [, atMs] = /^(\d{1,16})-[0-9a-z]{1,16}-\w{1,8}$/.exec(id) ?? []
  return atMs === undefined ? undefined : Number(atMs)
}
