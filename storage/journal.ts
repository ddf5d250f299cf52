/**
 * Port: a peer's signed, append-only record of its actions, refusals and observations (design.md, section 10). The store
 * holds the same facts durably, so losing entries does no harm. Every implementation passes test/contracts/journal.ts.
 */
import type { PeerId } from '../protocols/ids.ts'
import type { JournalHead, JournalPosition } from '../protocols/journal/messages.ts'
import type { Done } from '../protocols/outcome.ts'
import { hashOf } from '../protocols/rendezvous.ts'

/** Characters of an entry's text. Every journal cuts longer ones. */
export const JOURNAL_TEXT_LENGTH_MAX = 500

export type JournalEntry = {
  /** Wall clock in ms, for display. */
  readonly atMs: number
  readonly kind: string
  /** The VM, peer or job that the entry is about. */
  readonly subject: string
  /** One line for the operator, at most JOURNAL_TEXT_LENGTH_MAX characters. */
  readonly text: string
  /** Counts the entries of one start of the peer. Journals of the first release have neither this nor the following fields. */
  readonly n?: number
  /** A row of the table of events, with its level and parameters. */
  readonly code?: string
  readonly level?: string
  readonly params?: Readonly<Record<string, string | number>>
}

/** Which entries to read; all without it. */
export type JournalQuery = {
  /** Older entries are left out. */
  readonly sinceMs?: number
  readonly wanted?: (entry: JournalEntry) => boolean
  /** Only what follows the newest entry for which this holds; if that is more than the limit, the oldest of it. */
  readonly after?: (entry: JournalEntry) => boolean
}

export type Journal = {
  append(entry: JournalEntry): void
  /** The newest `limit` entries that match, oldest first. Looks at no more than JOURNAL_SCAN_MAX. */
  tail(limit: number, done: Done<JournalEntry[]>, query?: JournalQuery): void
  /** What a copy lacks that has come to `position`, or a new one: the oldest part of it. Undefined if it lacks nothing. */
  page(position: JournalPosition | undefined, done: Done<Uint8Array | undefined>): void
  /** How far the journal of this start goes; undefined while it cannot be written. */
  head(done: Done<JournalHead | undefined>): void
  /** Checks all entries; one row for each start of the peer, the oldest first. */
  check(done: Done<JournalCheck[]>): void
}

export type JournalCheck = {
  readonly boot: number
  /** Entries that are as the peer signed them. */
  readonly entries: number
  /** The first that is not; later ones were not checked. */
  readonly bad?: BadEntry
}

export type BadEntry = {
  readonly index: number
  /** 0 and empty if they cannot be read. */
  readonly atMs: number
  readonly text: string
  readonly why: string
}

/**
 * Port: copies of the journals of other peers. Every page is checked before it is kept. When a peer comes with a journal that does not continue
 * the copy, the copy is put aside and stays readable, and a new one begins.
 */
export type JournalCopies = {
  /** @param head How far the owner's journal goes, if it says so. */
  position(owner: PeerId, head: JournalHead | undefined, done: Done<CopyState>): void
  add(owner: PeerId, page: Uint8Array, done: Done<AddedPage>): void
  list(done: Done<CopiedJournal[]>): void
  tail(owner: PeerId, limit: number, done: Done<JournalEntry[]>, query?: JournalQuery): void
  check(owner: PeerId, done: Done<JournalCheck[]>): void
}

export type CopyState = {
  /** Where the copy is; absent without one. */
  readonly position?: JournalPosition | undefined
  /** Why the older copy was put aside just now. */
  readonly replaced?: string
}
export type AddedPage = CopyState & { readonly entries: readonly JournalEntry[] }

/** `atMs`: when its last entries came. */
export type CopiedJournal = { readonly peer: PeerId; readonly atMs: number }

/** The same for every copy of the entry: its time, its number, and the end of its peer's id. */
export function eventId(peer: string, { atMs, kind, n, subject, text }: JournalEntry): string {
  const number = n ?? hashOf(`${kind} ${subject} ${text}`).toString(36)
  return `${atMs}-${number}-${peer.slice(-8)}`
}

/** When the event happened, from its id. Undefined for what is no id. */
export function timeOfEvent(id: string): number | undefined {
  const [, atMs] = /^(\d{1,16})-[0-9a-z]{1,16}-\w{1,8}$/.exec(id) ?? []
  return atMs === undefined ? undefined : Number(atMs)
}
