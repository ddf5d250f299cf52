/** Encodes journal entries, and truncates them to the limits of their codec. */
import { codec } from '../../protocols/codec.ts'
import { JOURNAL_PARAMS_LENGTH_MAX } from '../../protocols/limits.ts'
import { dictionary, integer, number, optional, record, type Shape, text } from '../../protocols/shape.ts'
import { JOURNAL_TEXT_LENGTH_MAX, type JournalEntry } from '../journal.ts'

const NAME_LENGTH_MAX = 128
const PARAMS_MAX = 16
/** The size limit of a journal entry. It allows for all texts at their longest, with 3 bytes for each character. */
export const ENTRY_BYTES_MAX = 16 * 1024

const param: Shape<string | number> = (value, at) =>
  typeof value === 'number' ? value : text(JOURNAL_PARAMS_LENGTH_MAX, 0)(value, at)

export const entryCodec = codec(
  'journal',
  record({
    atMs: number(0, Number.MAX_SAFE_INTEGER),
    kind: text(NAME_LENGTH_MAX),
    subject: text(NAME_LENGTH_MAX, 0),
    text: text(JOURNAL_TEXT_LENGTH_MAX, 0),
    n: optional(integer(0, Number.MAX_SAFE_INTEGER)),
    code: optional(text(NAME_LENGTH_MAX)),
    level: optional(text(NAME_LENGTH_MAX)),
    params: optional(dictionary(param, PARAMS_MAX, text(NAME_LENGTH_MAX))),
  }),
  ENTRY_BYTES_MAX,
)

export const truncate = ({ kind, subject, text, params, ...rest }: JournalEntry): JournalEntry => ({
  ...rest,
  kind: kind.slice(0, NAME_LENGTH_MAX),
  subject: subject.slice(0, NAME_LENGTH_MAX),
  text: text.slice(0, JOURNAL_TEXT_LENGTH_MAX),
  ...(params !== undefined && { params: truncateParams(params) }),
})

/** Truncates an entry's parameters, so that their texts together have at most JOURNAL_PARAMS_LENGTH_MAX characters. */
function truncateParams(params: NonNullable<JournalEntry['params']>): NonNullable<JournalEntry['params']> {
  let left = JOURNAL_PARAMS_LENGTH_MAX
  return Object.fromEntries(
    Object.entries(params)
      .slice(0, PARAMS_MAX)
      .map(([name, value]) => {
        if (typeof value === 'number') return [name, value]
        const text = value.slice(0, left)
        left -= text.length
        return [name, text]
      }),
  )
}

/**
 * The kind of the first entry in each boot's journal. That entry links to the previous journal with its length and
 * hash, so that a missing or truncated journal is detected. It is not an event, and is not listed.
 */
const LINK = 'journal-link'

export type Link = { readonly boot: number; readonly length: number; readonly hash: string }

export const linkEntry = (atMs: number, link: Link): JournalEntry => ({
  atMs,
  kind: LINK,
  subject: '',
  text: '',
  params: link,
})

export function linkIn({ kind, params }: JournalEntry): Link | undefined {
  return kind === LINK ? (params as Link | undefined) : undefined
}
