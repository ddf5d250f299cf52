/**
 * The cursor of a client that follows events: for each journal, the last event that the client knows. Entries that
 * reach a journal copy hours late are thus still delivered, and known events are not sent again.
 *
 * As text, the cursor is the id of an event in the stream, and the client sends it back in the header Last-Event-ID.
 * Journals are named as in the ids of events.
 */
import { POSITIONS_MAX } from '../../../protocols/limits.ts'
import { eventId } from '../../../storage/journal.ts'
import type { PeerEvent } from './recent-events.ts'

/**
 * A position in one journal. `n` is the entry's number since its peer started (storage/journal.ts), or the marker TIME
 * or END.
 */
export type Position = { readonly atMs: number; readonly n: string }
export type Positions = ReadonlyMap<string, Position>

/** Marks a position that means "after `atMs`". It is used when no event of the journal is known. */
const TIME = 'T'
/** Marks a position that means the current end of the journal. */
const END = 'E'
/**
 * The key of the default position, for journals without their own position, such as the journals of peers that joined
 * later.
 */
export const OTHERS = ''

export const journalKey = (peer: string): string => peer.slice(-8)
export const afterTime = (atMs: number): Position => ({ atMs, n: TIME })
export const atEnd: Position = { atMs: 0, n: END }
export const isEnd = ({ n }: Position): boolean => n === END

/** Returns the position in an event's id. The id's last part, which names the journal, is ignored. */
export function positionIn(id: string): Position {
  const [atMs = '', n = ''] = id.split('-')
  return { atMs: Number(atMs), n }
}
export const positionOf = ({ entry, peer }: PeerEvent): Position => positionIn(eventId(peer, entry))
export const isSame = (a: Position, b: Position): boolean => a.atMs === b.atMs && a.n === b.n
/**
 * Returns the later of two positions in the same journal. The result can be wrong if the peer's clock was set back
 * between them.
 */
export const laterOf = (a: Position, b: Position): Position =>
  b.atMs > a.atMs || (b.atMs === a.atMs && Number(b.n) > Number(a.n)) ? b : a

export function printPositions(positions: Positions): string {
  const named = [...positions].filter(([key]) => key !== OTHERS).toSorted(([, a], [, b]) => b.atMs - a.atMs)
  const others = positions.get(OTHERS)
  // If an event cursor covers more than POSITIONS_MAX journals, those that have been quiet for longest lose their own
  // positions in the cursor and continue from a shared time.
  const quietMs = named[POSITIONS_MAX]?.[1].atMs
  const sinceMs = quietMs === undefined ? others?.atMs : Math.max(quietMs, others?.atMs ?? 0)
  const kept = named.slice(0, POSITIONS_MAX)
  if (sinceMs !== undefined) kept.push([OTHERS, afterTime(sinceMs)])
  return `p${kept.map(([key, { atMs, n }]) => `${atMs.toString(36)}-${n}-${key}`).join('.')}`
}

const ITEM = String.raw`[0-9a-z]{1,11}-(?:[0-9a-z]{1,16}|[TE])-\w{0,8}`
const TEXT = new RegExp(String.raw`^p${ITEM}(?:\.${ITEM})*$`)

/** Parses the output of `printPositions`. Returns undefined for any other text. */
export function parsePositions(text: string): Positions | undefined {
  if (!TEXT.test(text)) return undefined
  return new Map(
    text
      .slice(1)
      .split('.')
      .map((each) => {
        const [atMs = '', n = '', key = ''] = each.split('-')
        return [key, { atMs: Number.parseInt(atMs, 36), n }]
      }),
  )
}
