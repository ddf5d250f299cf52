/**
 * Serves the log of one group to peers that follow it; any peer that has the log can do so. Pure.
 *
 *   ask ──there are newer entries──▶ a page of them, or a part of the snapshot when they are compacted
 *    └──nothing newer──▶ held ──entries were applied──▶ a page     ──time is up──▶ no entries: it has everything
 *                         └──this peer has lost the group, or follows the asker──▶ nothing: ask another peer
 *
 * Only committed and applied entries are served, so none is ever taken back. The log's base is never beyond the
 * snapshot, so a follower that has installed the snapshot finds the next entry, or gets a newer snapshot. Bounds: one
 * request per follower, FOLLOWERS_MAX requests, and FOLLOW_IN_FLIGHT_BYTES_MAX of answers in flight. Beyond that,
 * followers that have to catch up wait.
 */
import { crc32 } from 'node:zlib'
import type { PeerId } from '../ids.ts'
import {
  APPEND_BYTES_MAX,
  APPEND_ENTRIES_MAX,
  FOLLOW_ADRIFT_MS,
  FOLLOW_FLIGHT_MS,
  FOLLOW_HOLD_MS,
  FOLLOW_HOPS_MAX,
  FOLLOW_IN_FLIGHT_BYTES_MAX,
  FOLLOW_QUIET_MS,
  FOLLOW_SNAPSHOTS_KEPT,
  FOLLOWERS_MAX,
  SNAPSHOT_PART_BYTES,
} from '../limits.ts'
import type { Log } from '../raft/log.ts'
import type { Entry, Snapshot } from '../raft/types.ts'
import type { Answer, Ask, AnswerOf, Standing } from './messages.ts'

/** The group's log on this peer, by reference. */
export type View = {
  readonly generation: number
  readonly log: Pick<Log, 'base' | 'entries' | 'applied'>
  readonly snapshot: Snapshot
  readonly standing: Omit<Standing, 'generation' | 'index'>
}

type Waiting = { readonly from: PeerId; readonly ask: Ask; readonly atMs: number; untilMs: number }
type Offered = {
  readonly generation: number
  readonly snapshot: Snapshot
  readonly checksum: number
  untilMs: number
}

export type Source = {
  readonly cluster: string
  readonly group: string
  readonly partBytes: number
  /** The followers' pending long polls by token, the longest waiting first. */
  readonly waiting: Map<number, Waiting>
  /** The answer in flight to each follower. It counts as in flight until that follower asks again, or `untilMs` passes. */
  readonly flight: Map<PeerId, { readonly bytes: number; readonly untilMs: number }>
  /** Snapshots of which a follower has some parts. */
  offered: Offered[]
}

export type Event =
  /** A follower's request has arrived. Its answer carries the same `token`. */
  | { readonly kind: 'ask'; readonly token: number; readonly from: PeerId; readonly ask: Ask }
  /** Entries were applied, the age or the origin of this peer's own log has changed, or time has passed. */
  | { readonly kind: 'look' }

export type Effect = { readonly kind: 'answer'; readonly token: number; readonly answer: Answer }

/** `partBytes` is the size of a snapshot's parts. Simulations lower it to get many parts. */
export function newSource(cluster: string, group: string, partBytes = SNAPSHOT_PART_BYTES): Source {
  return { cluster, group, partBytes, waiting: new Map(), flight: new Map(), offered: [] }
}

/**
 * Handles one event.
 * @returns The answers that are due.
 */
export function step(source: Source, event: Event, view: View, nowMs: number): Effect[] {
  const out: Effect[] = []
  if (event.kind === 'ask') take(source, event, view, nowMs, out)
  forget(source, nowMs)
  // The longest waiting request is answered first. When the limit of bytes in flight is reached, only answers without
  // data are sent.
  for (const [token, waiting] of source.waiting) {
    // A follower whose request has `quiet` takes silence to mean that its log is up to date. If its log may be behind,
    // the request gets the normal timeout.
    if (waiting.ask.quiet === true && !isCurrent(waiting.ask, view))
      waiting.untilMs = waiting.atMs + waiting.ask.waitMs
    const answer = answerTo(source, waiting, view, nowMs)
    if (answer === undefined) continue
    source.waiting.delete(token)
    const bytes = bytesOf(answer)
    if (bytes > 0) source.flight.set(waiting.from, { bytes, untilMs: nowMs + FOLLOW_FLIGHT_MS })
    out.push({ kind: 'answer', token, answer })
  }
  return out
}

/** Returns the time of the source's next timeout, or Infinity if there is none. */
export function dueMs({ waiting, flight, offered }: Source): number {
  const flights = waiting.size > 0 ? flight.values() : []
  const times = [...waiting.values(), ...flights, ...offered].map(({ untilMs }) => untilMs)
  return Math.min(Infinity, ...times)
}

function take(
  source: Source,
  event: Event & { kind: 'ask' },
  view: View,
  nowMs: number,
  out: Effect[],
): void {
  const { token, from, ask } = event
  const refuse = (refused: number): void => {
    out.push({ kind: 'answer', token: refused, answer: nothing(view, 'busy') })
  }
  source.flight.delete(from)
  // Earlier waiting requests of this follower are refused, because a follower asks again only after it has given up its
  // earlier request.
  for (const [earlier, waiting] of source.waiting) {
    if (waiting.from !== from) continue
    source.waiting.delete(earlier)
    refuse(earlier)
  }
  if (source.waiting.size >= FOLLOWERS_MAX) return refuse(token)
  const holdMs = ask.quiet === true ? FOLLOW_QUIET_MS : Math.min(ask.waitMs, FOLLOW_HOLD_MS)
  source.waiting.set(token, { from, ask, atMs: nowMs, untilMs: nowMs + holdMs })
}

function forget(source: Source, nowMs: number): void {
  for (const [peer, { untilMs }] of source.flight) if (untilMs <= nowMs) source.flight.delete(peer)
  source.offered = source.offered.filter(({ untilMs }) => untilMs > nowMs).slice(-FOLLOW_SNAPSHOTS_KEPT - 1)
}

/** Returns the answer to a request, or undefined while the request is held. */
function answerTo(source: Source, waiting: Waiting, view: View, nowMs: number): Answer | undefined {
  const { from, ask, untilMs } = waiting
  const { generation, log, standing } = view
  if (ask.cluster !== source.cluster || ask.group !== source.group) return nothing(view, 'stranger')
  if (standing.path.includes(from)) return nothing(view, 'loop')
  const older = ask.generation < generation
  if (ask.generation > generation || (!older && ask.index > log.applied)) return nothing(view, 'behind')
  const compacted = older || ask.index < log.base.index
  if (compacted || ask.index < log.applied) {
    if (!hasRoom(source)) return nowMs < untilMs ? undefined : nothing(view, 'busy')
    if (!compacted) return { kind: 'entries', ...ownStanding(view), entries: page(log, ask.index) }
    return view.snapshot.index === 0 ? nothing(view, 'behind') : part(source, ask, view, nowMs)
  }
  if (isAdrift(standing)) return nothing(view, 'adrift')
  return nowMs < untilMs ? undefined : { kind: 'entries', ...ownStanding(view), entries: [] }
}

const isCurrent = (ask: Ask, { generation, log, standing }: View): boolean =>
  ask.generation === generation && ask.index === log.applied && standing.ageMs <= FOLLOW_HOLD_MS

/**
 * Whether this peer's own data is too old, or came through too many peers, for followers that have caught up to stay
 * with this peer.
 */
const isAdrift = ({ ageMs, path }: View['standing']): boolean =>
  ageMs > FOLLOW_ADRIFT_MS || path.length >= FOLLOW_HOPS_MAX

function hasRoom({ flight }: Source): boolean {
  let bytes = 0
  for (const each of flight.values()) bytes += each.bytes
  return bytes < FOLLOW_IN_FLIGHT_BYTES_MAX
}

/** Returns one page of the applied entries after `index`, with at least one entry if there is any. */
function page({ base, entries, applied }: View['log'], index: number): AnswerOf<'entries'>['entries'] {
  const start = index - base.index
  let end = start
  let bytes = 0
  while (end < applied - base.index && end - start < APPEND_ENTRIES_MAX && bytes < APPEND_BYTES_MAX)
    bytes += costOf(entries[end++] as Entry)
  return entries.slice(start, end).map(({ term, kind, data }) => ({ term, kind, data }))
}

/** Returns the size of an entry with its overhead, as protocols/raft/log.ts counts it. */
const costOf = ({ data }: Pick<Entry, 'data'>): number => data.length + 64

/**
 * Returns the requested part of a snapshot, if this peer has that snapshot and the log continues after it. Otherwise
 * returns the first part of the newest snapshot.
 */
function part(source: Source, { snapshot: asked }: Ask, view: View, nowMs: number): Answer {
  const same = source.offered.find((each) => isOf(each, asked) && each.snapshot.index >= view.log.base.index)
  const offered = same?.generation === view.generation ? same : newest(source, view)
  offered.untilMs = nowMs + FOLLOW_FLIGHT_MS + FOLLOW_HOLD_MS
  const { snapshot, checksum } = offered
  const { index, term, configuration, data } = snapshot
  const offset = asked !== undefined && isOf(offered, asked) && asked.offset <= data.length ? asked.offset : 0
  return {
    kind: 'part',
    ...ownStanding(view),
    snapshot: { index, term, configuration, checksum },
    offset,
    total: data.length,
    data: data.slice(offset, offset + source.partBytes),
  }
}

/**
 * Whether a request names this snapshot. The generation must match too, because two generations may have the same
 * snapshot and continue differently.
 */
const isOf = ({ generation, snapshot, checksum }: Offered, asked: Ask['snapshot']): boolean =>
  generation === asked?.generation && snapshot.index === asked.index && checksum === asked.checksum

function newest(source: Source, { generation, snapshot }: View): Offered {
  const known = source.offered.find((each) => each.snapshot === snapshot)
  if (known !== undefined) return known
  const offered = { generation, snapshot, checksum: crc32(snapshot.data), untilMs: 0 }
  source.offered.push(offered)
  return offered
}

const ownStanding = ({ generation, log, standing }: View): Standing => ({
  generation,
  index: log.applied,
  ...standing,
  // The path (the peers through which the log came) can be truncated, because a peer with so long a path sends its
  // followers elsewhere (`isAdrift`).
  path: standing.path.slice(0, FOLLOW_HOPS_MAX),
})

const nothing = (view: View, why: AnswerOf<'nothing'>['why']): Answer => ({
  kind: 'nothing',
  ...ownStanding(view),
  why,
})

function bytesOf(answer: Answer): number {
  if (answer.kind === 'part') return answer.data.length
  return answer.kind === 'entries' ? answer.entries.reduce((sum, each) => sum + costOf(each), 0) : 0
}
