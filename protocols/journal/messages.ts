/**
 * A peer sends its journal to the peers that keep copies of it. The first question has no page: the answer says where the copy is. Each answer
 * to a page says where it is then. Nothing is sent while nothing happens.
 */
import { codec } from '../codec.ts'
import { JOURNAL_PAGE_BYTES_MAX } from '../limits.ts'
import { bytes, integer, type Of, optional, record } from '../shape.ts'

export const PROTOCOL = '/godwit/journal/1'

const COUNT_MAX = 2 ** 40

const head = record({ boot: integer(0, COUNT_MAX), length: integer(0, COUNT_MAX) })
const ask = record({
  /** With the first question: how far the sender's newest journal goes. Behind its copy it is not the one that was copied. */
  head: optional(head),
  /** Entries with their proofs (storage/hypercore/pages.ts). */
  page: optional(bytes(JOURNAL_PAGE_BYTES_MAX)),
})
const position = record({
  /** The newest start of the sender of which the copy has entries. */
  boot: integer(0, COUNT_MAX),
  /** Entries of that start that the sender has confirmed. */
  length: integer(0, COUNT_MAX),
  /** The first of them that the copy lacks. */
  next: integer(0, COUNT_MAX),
})
const answer = record({
  /** Absent if there is no copy yet. */
  position: optional(position),
})

export type JournalHead = Of<typeof head>
export type JournalPosition = Of<typeof position>
export const journalAsk = codec('journal-ask', ask, JOURNAL_PAGE_BYTES_MAX + 64)
export const journalAnswer = codec('journal-answer', answer, 128)
