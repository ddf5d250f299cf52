/**
 * Follows the committed log of one group, from any peer that has it. Pure.
 *
 *   idle ──a candidate──▶ asking ──entries, a whole snapshot──▶ delivering ──the host has them──▶ asking …
 *     ▲                     └──nothing, failed, bad──▶ that peer rests, another one is asked
 *     └──not wanted (a member that hears its leader), or all candidates rest
 *
 * Guarantee, whatever is lost and whichever peers are asked: it delivers the committed sequence from the host's
 * position on, each entry once, in order and without gaps, and a snapshot only if it is newer. Three rules ensure that:
 * a request names the position, an answer counts only while that is still the position, and there is no request during
 * a delivery. The host reports its position, so a full disk stops the requests by itself.
 *
 * The *host* is the code that runs this state machine and stores the entries. A peer that *rests* is in backoff. A
 * follower never acknowledges anything to the group, and no commit waits for it.
 */
import { crc32 } from 'node:zlib'
import type { PeerId } from '../ids.ts'
import {
  FOLLOW_AGAIN_QUIET_MS_MAX,
  FOLLOW_BEHIND_MS,
  FOLLOW_HOLD_MS,
  FOLLOW_LOOK_MS,
  FOLLOW_QUIET_MS,
  REQUEST_MS,
} from '../limits.ts'
import type { Entry, Snapshot } from '../raft/types.ts'
import { type Candidate, isResting, ranked, rankOf, rest, type Resting } from './source-choice.ts'
import { type Answer, type AnswerOf, type Ask, compare, type Position, type Standing } from './messages.ts'

/** The parts of a snapshot that have arrived; another source with the same snapshot continues it. */
type Incoming = AnswerOf<'part'>['snapshot'] & {
  readonly generation: number
  readonly total: number
  readonly parts: Uint8Array[]
  offset: number
}

export type Follower = {
  readonly self: PeerId
  readonly cluster: string
  readonly group: string
  /** The log position that the host has applied and made durable. */
  position: Position
  wanted: boolean
  candidates: readonly Candidate[]
  readonly resting: Resting
  /** The peer that last delivered log entries or snapshot data; empty if there is none. */
  source: PeerId
  asked:
    | { readonly serial: number; readonly to: PeerId; readonly ask: Ask; readonly atMs: number }
    | undefined
  /**
   * The log position at the end of the entries or snapshot that were delivered to the follower's host, until the host
   * confirms that it has them.
   */
  delivering: Position | undefined
  incoming: Incoming | undefined
  /** The source's last report of how current its own log is, and when it came. */
  news: { readonly standing: Standing; readonly atMs: number } | undefined
  /** When the host's state was last known to be current. */
  freshMs: number
  /**
   * The newest position in the group's log that any peer reported. It is forgotten after a while, because it may be
   * false.
   */
  heard: { readonly position: Position; readonly untilMs: number } | undefined
  /**
   * The time since which the peer that supplies the log has been behind `heard`, the newest log position that any peer
   * has reported.
   */
  behindMs: number
  lookMs: number
  serial: number
}

export type Event =
  /** Turns the fetching of the group's committed log from other peers on or off. */
  | { readonly kind: 'wanted'; readonly wanted: boolean }
  | { readonly kind: 'candidates'; readonly candidates: readonly Candidate[] }
  /** This peer has the log up to this position, either from data that this follower delivered or from a Raft leader. */
  | { readonly kind: 'position'; readonly position: Position }
  /** The delivered data cannot be read, which is the source's fault. */
  | { readonly kind: 'refused'; readonly why: string }
  /** The delivered data is from a generation of the log that must not replace this peer's log; nobody is at fault. */
  | { readonly kind: 'declined' }
  | { readonly kind: 'answer'; readonly serial: number; readonly answer: Answer }
  /** There was no answer, or it could not be read. */
  | { readonly kind: 'failed'; readonly serial: number }
  /** Another peer reported its log position, for example in a request to this peer. */
  | { readonly kind: 'heard'; readonly position: Position }
  /** Committed entries do not arrive, and the peer `instead` has just been in contact with the leader. */
  | { readonly kind: 'stuck'; readonly instead: PeerId }
  | { readonly kind: 'tick' }

export type Effect =
  | {
      readonly kind: 'ask'
      readonly to: PeerId
      readonly serial: number
      readonly ask: Ask
      readonly timeoutMs: number
    }
  /** Delivers the entries that follow the host's position. */
  | { readonly kind: 'entries'; readonly entries: readonly Entry[] }
  /** Delivers a snapshot, which replaces the host's whole state. */
  | { readonly kind: 'snapshot'; readonly generation: number; readonly snapshot: Snapshot }
  | { readonly kind: 'blame'; readonly peer: PeerId; readonly why: string }

export function newFollower(self: PeerId, cluster: string, group: string, position: Position): Follower {
  return {
    self,
    cluster,
    group,
    position,
    wanted: false,
    candidates: [],
    resting: new Map(),
    source: '',
    asked: undefined,
    delivering: undefined,
    incoming: undefined,
    news: undefined,
    freshMs: -Infinity,
    heard: undefined,
    behindMs: Infinity,
    lookMs: 0,
    serial: 0,
  }
}

/**
 * Handles one event.
 * @returns The effects for the host, in order.
 */
export function step(f: Follower, event: Event, nowMs: number): Effect[] {
  const out: Effect[] = []
  handle(f, event, nowMs, out)
  if (f.asked?.ask.quiet === true) checkHeld(f, f.asked, nowMs)
  askNext(f, nowMs, out)
  return out
}

/** Returns the time at which the follower needs its next `tick`, or Infinity if it needs none. */
export function dueMs(f: Follower): number {
  if (!f.wanted || f.asked !== undefined || f.delivering !== undefined) return Infinity
  return f.candidates.reduce((due, { peer }) => Math.min(due, f.resting.get(peer)?.untilMs ?? due), Infinity)
}

/** Returns how long ago the host's state was last known to be current, or Infinity if it never was. */
export const ageMs = (f: Follower, nowMs: number): number => Math.max(0, nowMs - f.freshMs)

/** Returns the peers through which this follower has received the group's log. */
export const pathOf = ({ source, news }: Follower): PeerId[] =>
  source === '' ? [] : [source, ...(news?.standing.path ?? [])]

function handle(f: Follower, event: Event, nowMs: number, out: Effect[]): void {
  switch (event.kind) {
    case 'wanted':
      f.wanted = event.wanted
      if (!f.wanted) leave(f)
      return
    case 'candidates':
      f.candidates = event.candidates
      if (!f.candidates.some(({ peer }) => peer === f.source)) f.source = ''
      return
    case 'position':
      return handlePosition(f, event.position)
    case 'refused':
      f.delivering = undefined
      return blame(f, f.source, event.why, nowMs, out)
    case 'declined':
      f.delivering = undefined
      return giveUp(f, f.source, nowMs)
    case 'answer': {
      const asked = takeRequest(f, event.serial)
      return asked && handleAnswer(f, asked, event.answer, nowMs, out)
    }
    case 'failed': {
      const asked = takeRequest(f, event.serial)
      return asked && giveUp(f, asked.to, nowMs)
    }
    case 'heard':
      return noteReported(f, event.position, nowMs)
    case 'stuck':
      return turnTo(f, event.instead, nowMs)
    case 'tick':
      return
  }
}

/** Abandons the pending request in favour of another source. A snapshot that is arriving counts as progress. */
function turnTo(f: Follower, peer: PeerId, nowMs: number): void {
  const isKnown = f.candidates.some((each) => each.peer === peer)
  if (!f.wanted || !isKnown || f.incoming !== undefined || f.asked?.to === peer) return
  if (f.asked !== undefined) giveUp(f, f.asked.to, nowMs)
  f.asked = undefined
  f.source = peer
  f.lookMs = nowMs + FOLLOW_LOOK_MS
}

type Asked = NonNullable<Follower['asked']>

/**
 * Counts a pending long poll, which the source holds only while it has nothing newer, as proof that this peer's log is
 * current. Abandons the request if its source is not alive or a better source exists.
 */
function checkHeld(f: Follower, { to }: Asked, nowMs: number): void {
  if (!f.wanted || !isQuiet(f, to)) f.asked = undefined
  else if (nowMs >= f.lookMs && better(f, nowMs) !== undefined) f.asked = undefined
  else f.freshMs = nowMs
}

const isQuiet = (f: Follower, source: PeerId): boolean =>
  f.candidates.some(({ peer, quiet }) => peer === source && quiet === true)

/**
 * Removes and returns the pending request with this serial number. Returns undefined if the answer is for an outdated
 * request.
 */
function takeRequest(f: Follower, serial: number): Asked | undefined {
  const { asked } = f
  if (asked?.serial !== serial) return undefined
  f.asked = undefined
  return asked
}

function handlePosition(f: Follower, position: Position): void {
  f.position = position
  if (f.delivering !== undefined && compare(position, f.delivering) >= 0) f.delivering = undefined
  if (f.incoming !== undefined && compare(position, f.incoming) >= 0) f.incoming = undefined
  freshen(f)
}

/**
 * Advances `freshMs`, the time at which this host's state was last known to be current. A host that has caught up with
 * the peer from which it gets the log is as current as that peer was.
 */
function freshen(f: Follower): void {
  if (f.news === undefined || compare(f.position, f.news.standing) < 0) return
  f.freshMs = Math.max(f.freshMs, f.news.atMs - f.news.standing.ageMs)
}

function handleAnswer(f: Follower, asked: Asked, answer: Answer, nowMs: number, out: Effect[]): void {
  const { to, ask, atMs } = asked
  noteReported(f, answer, nowMs)
  if (ask.quiet === true) f.freshMs = Math.min(f.freshMs, nowMs - answer.ageMs)
  if (answer.kind === 'nothing' || answer.path.includes(f.self)) return giveUp(f, to, nowMs)
  // The answer is dropped if a leader has advanced this peer's log position meanwhile. The next request names the new
  // position.
  if (!f.wanted || compare(ask, f.position) !== 0) return
  const wrong = answer.kind === 'entries' ? wrongEntries(ask, answer) : takePart(f, answer)
  if (wrong !== undefined) return blame(f, to, wrong, nowMs, out)
  // A source that answers long polls at once, without entries, gets a backoff, or it would be polled at the speed of
  // the network.
  const empty = answer.kind === 'entries' && answer.entries.length === 0
  if (empty && nowMs - atMs < ask.waitMs / 2) return giveUp(f, to, nowMs)

  if (f.source !== to) f.lookMs = nowMs + FOLLOW_HOLD_MS
  f.source = to
  f.resting.delete(to)
  const { generation, index, term, leader, ageMs: age, path } = answer
  f.news = { standing: { generation, index, term, leader, ageMs: age, path }, atMs: nowMs }
  if (answer.kind === 'entries') deliverEntries(f, ask, answer, out)
  else deliverSnapshot(f, out)
  freshen(f)
  leaveWhenBehind(f, nowMs)
}

function wrongEntries(ask: Ask, { generation, index, entries }: AnswerOf<'entries'>): string | undefined {
  if (generation !== ask.generation) return `entries of generation ${generation}, not ${ask.generation}`
  if (ask.index + entries.length > index) return `entries past ${index}, which is the last`
  if (entries.length === 0 && index > ask.index) return `no entries, and ${index} is the last`
  if (entries.some(({ term }, at) => term < (entries[at - 1]?.term ?? 1))) return 'entries with falling terms'
  return undefined
}

function deliverEntries(f: Follower, ask: Ask, { entries }: AnswerOf<'entries'>, out: Effect[]): void {
  if (entries.length === 0) return
  f.delivering = { generation: ask.generation, index: ask.index + entries.length }
  out.push({
    kind: 'entries',
    entries: entries.map(({ term, kind, data }, at) => ({ term, index: ask.index + 1 + at, kind, data })),
  })
}

/** Adds a part to the incoming snapshot. Returns what is wrong with the part, if anything. */
function takePart(f: Follower, part: AnswerOf<'part'>): string | undefined {
  const { generation, snapshot, offset, total, data } = part
  if (compare({ generation, index: snapshot.index }, f.position) <= 0) return 'a snapshot that is not newer'
  const isSame =
    f.incoming?.generation === generation &&
    f.incoming.index === snapshot.index &&
    f.incoming.checksum === snapshot.checksum &&
    f.incoming.total === total
  if (!isSame || offset === 0) f.incoming = { ...snapshot, generation, total, parts: [], offset: 0 }
  const incoming = f.incoming as Incoming
  if (offset !== incoming.offset) return `a part from ${offset}, not ${incoming.offset}`
  if (offset + data.length > total || (data.length === 0 && total > 0)) return `a part of ${data.length} B`
  incoming.parts.push(data)
  incoming.offset += data.length
  if (incoming.offset < total) return undefined
  if (incoming.parts.reduce((sum, each) => crc32(each, sum), 0) === snapshot.checksum) return undefined
  // Any part may be the bad one, so the whole snapshot is fetched again.
  f.incoming = undefined
  return 'a snapshot with another checksum'
}

function deliverSnapshot(f: Follower, out: Effect[]): void {
  const { incoming } = f
  if (incoming === undefined || incoming.offset < incoming.total) return
  const { generation, index, term, configuration, parts } = incoming
  f.incoming = undefined
  f.delivering = { generation, index }
  out.push({
    kind: 'snapshot',
    generation,
    snapshot: { index, term, configuration, data: new Uint8Array(Buffer.concat(parts)) },
  })
}

function noteReported(f: Follower, { generation, index }: Position, nowMs: number): void {
  if (
    f.heard !== undefined &&
    f.heard.untilMs > nowMs &&
    compare(f.heard.position, { generation, index }) > 0
  )
    return
  f.heard = { position: { generation, index }, untilMs: nowMs + 3 * FOLLOW_BEHIND_MS }
}

/**
 * Stops fetching the log from a source peer that stays behind another peer's log position. The source first gets
 * FOLLOW_BEHIND_MS, because it may be about to catch up.
 */
function leaveWhenBehind(f: Follower, nowMs: number): void {
  const { heard, news, source } = f
  const isBehind = heard !== undefined && news !== undefined && compare(news.standing, heard.position) < 0
  f.behindMs = isBehind ? Math.min(f.behindMs, nowMs) : Infinity
  if (nowMs - f.behindMs <= FOLLOW_BEHIND_MS) return
  f.behindMs = Infinity
  giveUp(f, source, nowMs)
}

function giveUp(f: Follower, peer: PeerId, nowMs: number): void {
  const isRare = f.candidates.some((each) => each.peer === peer && each.quiet === true && !each.member)
  rest(f.resting, peer, nowMs, isRare ? FOLLOW_AGAIN_QUIET_MS_MAX : undefined)
  if (f.source === peer) leave(f)
}

function leave(f: Follower): void {
  f.source = ''
  f.behindMs = Infinity
}

function blame(f: Follower, peer: PeerId, why: string, nowMs: number, out: Effect[]): void {
  giveUp(f, peer, nowMs)
  out.push({ kind: 'blame', peer, why })
}

function askNext(f: Follower, nowMs: number, out: Effect[]): void {
  if (!f.wanted || f.asked !== undefined || f.delivering !== undefined) return
  const to = next(f, nowMs)
  if (to === undefined) return
  const { generation, index } = f.position
  const { incoming } = f
  const ask: Ask = { cluster: f.cluster, group: f.group, generation, index, waitMs: FOLLOW_HOLD_MS }
  if (incoming !== undefined) {
    const { generation: of, index: at, checksum, offset } = incoming
    ask.snapshot = { generation: of, index: at, checksum, offset }
  }
  const isCurrent =
    f.news !== undefined &&
    f.news.standing.ageMs <= FOLLOW_HOLD_MS &&
    compare(f.position, f.news.standing) === 0
  if (isCurrent && to === f.source && isQuiet(f, to)) ask.quiet = true
  const holdMs = ask.quiet === true ? FOLLOW_QUIET_MS : FOLLOW_HOLD_MS
  f.asked = { serial: ++f.serial, to, ask, atMs: nowMs }
  out.push({ kind: 'ask', to, serial: f.serial, ask, timeoutMs: holdMs + REQUEST_MS })
}

/**
 * Returns the peer to ask next for log entries. That is usually the current source, but a better candidate is tried
 * periodically.
 */
function next(f: Follower, nowMs: number): PeerId | undefined {
  const source = f.candidates.find(({ peer }) => peer === f.source)
  if (source === undefined)
    return ranked(f.self, f.candidates).find(({ peer }) => !isResting(f.resting, peer, nowMs))?.peer
  if (nowMs < f.lookMs) return source.peer
  f.lookMs = nowMs + FOLLOW_LOOK_MS
  return better(f, nowMs) ?? source.peer
}

function better(f: Follower, nowMs: number): PeerId | undefined {
  const source = f.candidates.find(({ peer }) => peer === f.source)
  const rank = source === undefined ? Infinity : rankOf(f.self, source)
  const able = f.candidates.filter(
    (each) => each.connected && rankOf(f.self, each) < rank && !isResting(f.resting, each.peer, nowMs),
  )
  return ranked(f.self, able)[0]?.peer
}
