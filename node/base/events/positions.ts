/**
 * Where a follower of events is: in each journal the last event that it knows of. So what a journal gets hours late is still new to it, and
 * what it has is not sent again.
 *
 * As text it is the id of a stream's event, and comes back in the header Last-Event-ID. Journals are named as in the ids of events.
 */
import { POSITIONS_MAX } from '../../../protocols/limits.ts'
import { eventId } from '../../../storage/journal.ts'
import type { PeerEvent } from './recent-events.ts'

/** `n` counts the entries of a start (storage/journal.ts), or is one of the following. */
export type Position = { readonly atMs: number; readonly n: string }
export type Positions = ReadonlyMap<string, Position>

/** After this time: no event of the journal is known. */
const TIME = 'T'
/** Where the journal ends now. */
const END = 'E'
/** For journals that have no position: those of peers that joined later. */
export const OTHERS = ''

export const journalKey = (peer: string): string => peer.slice(-8)
export const afterTime = (atMs: number): Position => ({ atMs, n: TIME })
export const atEnd: Position = { atMs: 0, n: END }
export const isEnd = ({ n }: Position): boolean => n === END

/** From the id of an event: the last part names its journal. */
export function positionIn(id: string): Position {
  const [atMs = '', n = ''] = id.split('-')
  return { atMs: Number(atMs), n }
}
export const positionOf = ({ entry, peer }: PeerEvent): Position => positionIn(eventId(peer, entry))
export const isSame = (a: Position, b: Position): boolean => a.atMs === b.atMs && a.n === b.n
/** The later one of two in the same journal, unless its clock has been set back between them. */
export const laterOf = (a: Position, b: Position): Position =>
  b.atMs > a.atMs || (b.atMs === a.atMs && Number(b.n) > Number(a.n)) ? b : a

export function printPositions(positions: Positions): string {
  const named = [...positions].filter(([key]) => key !== OTHERS).toSorted(([, a], [, b]) => b.atMs - a.atMs)
  const others = positions.get(OTHERS)
  // The journals that have been quiet for longest continue by time.
  const quietMs = named[POSITIONS_MAX]?.[1].atMs
  const sinceMs = quietMs === undefined ? others?.atMs : Math.max(quietMs, others?.atMs ?? 0)
  const kept = named.slice(0, POSITIONS_MAX)
  if (sinceMs !== undefined) kept.push([OTHERS, afterTime(sinceMs)])
  return `p${kept.map(([key, { atMs, n }]) => `${atMs.toString(36)}-${n}-${key}`).join('.')}`
}

const ITEM = String.raw`[0-9a-z]{1,11}-(?:[0-9a-z]{1,16}|[TE])-\w{0,8}`
const TEXT = new RegExp(String.raw`^p${ITEM}(?:\.${ITEM})*$`)

/** Undefined for another text. */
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
