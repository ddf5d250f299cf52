/**
 * A peer sends its journal to the peers that keep copies of it. The first request carries no page, and its answer says
 * how far the copy goes. The answer to each page gives the copy's new position. Nothing is sent while there are no new
 * events.
 */
import { codec } from '../codec.ts'
import { JOURNAL_PAGE_BYTES_MAX } from '../limits.ts'
import { bytes, integer, type Of, optional, record } from '../shape.ts'

export const PROTOCOL = '/godwit/journal/1'

const COUNT_MAX = 2 ** 40

const head = record({ boot: integer(0, COUNT_MAX), length: integer(0, COUNT_MAX) })
const ask = record({
  /**
   * The end of the sender's newest journal, sent with the first request. A journal that ends before its copy is not the
   * journal that was copied.
   */
  head: optional(head),
  /** Journal entries with their Merkle proofs (storage/hypercore/pages.ts). */
  page: optional(bytes(JOURNAL_PAGE_BYTES_MAX)),
})
const position = record({
  /** The number of the sender's newest boot from which the receiver's copy of the journal has entries. */
  boot: integer(0, COUNT_MAX),
  /** The number of journal entries of the boot in `boot` that the sender has confirmed. */
  length: integer(0, COUNT_MAX),
  /** The index of the first journal entry of the boot in `boot` that the copy lacks. */
  next: integer(0, COUNT_MAX),
})
const answer = record({
  /** How far the receiver's copy of the journal goes. It is absent if there is no copy yet. */
  position: optional(position),
})

export type JournalHead = Of<typeof head>
export type JournalPosition = Of<typeof position>
export const journalAsk = codec('journal-ask', ask, JOURNAL_PAGE_BYTES_MAX + 64)
export const journalAnswer = codec('journal-answer', answer, 128)
