/**
 * The part of the replicated state that every group has: client sessions with their answers, the agreed time, timing
 * and feature level. The data of each entry is a command of this envelope; the group's own state machine sees only the
 * command inside a `do`, and only once.
 *
 *   open {by}                 starts a session of that peer, named by the index of the entry (Ongaro's thesis, 6.3).
 *                             Leaders refuse commands of other peers in it (node/api/permission-check.ts)
 *   do {session, serial, …}   carries out a command. A repeated serial gets the first answer again
 *   timing                    sets heartbeat and election timeouts on all members
 *   feature                   enables the features up to a level on all members (features.ts)
 *
 * Guarantees, whichever entries are repeated, delayed or reordered:
 *
 *   once            a command takes effect at most once, and every copy of it gets the first answer
 *   deterministic   the same entries give the same envelope to the byte, also with a snapshot in between
 *   total           every entry is applied or refused. One that cannot be read at the group's level is refused with the
 *                   same answer on every version
 *
 * An answer is kept until the client acknowledges it: `acknowledged` says that all lower serials are answered. A
 * session expires after SESSION_MS of agreed time without use, or as the least recently used one when there are too
 * many sessions or answers. After that its commands are refused, carried out or not. Agreed time is the largest `nowMs`
 * of any entry. An entry advances it by CLOCK_STEP_MS_MAX at most, and it never goes back.
 */
import { codec, type Codec } from '../codec.ts'
import { GodwitError } from '../errors.ts'
import { FEATURE_LEVEL, readable, SESSION_OWNERS, STAGGERED_ELECTIONS } from '../features.ts'
import { type PeerId, peerId } from '../ids.ts'
import {
  ANSWER_LENGTH_MAX,
  ANSWERS_LENGTH_MAX,
  ANSWERS_MAX,
  CLOCK_STEP_MS_MAX,
  COMMAND_BYTES_MAX,
  PROPOSAL_BYTES_MAX,
  SESSION_MS,
  SESSION_WINDOW,
  SESSIONS_MAX,
  SNAPSHOT_BYTES_MAX,
  STATE_BYTES_MAX,
} from '../limits.ts'
import { failed, ok, type Outcome } from '../outcome.ts'
import { bytes, integer, list, type Of, optional, record, since, tagged, text } from '../shape.ts'

/**
 * A group's own state machine. `apply` is total and deterministic, and changes `state` in place; `level` is the group's
 * feature level, and `nowMs` its agreed time. Answers are plain JSON.
 */
export type Machine<State, Command> = {
  readonly empty: () => State
  readonly state: Codec<State>
  readonly command: Codec<Command>
  apply(state: State, command: Command, level: number, nowMs: number): Outcome<unknown>
}

type Session = {
  readonly id: number
  /** The peer that the session belongs to, once it is known. */
  by?: PeerId
  usedMs: number
  /** The client has the answers to all of its commands with a lower serial number. */
  acknowledged: number
  /** The cached answers as JSON, by serial. An answer that was too long to keep is an empty string. */
  readonly answers: Map<number, string>
}

export type Envelope<State> = {
  state: State
  /** The time that the Raft group has agreed on through its log; 0 until the first log entry. */
  clockMs: number
  /** The client sessions by id, the least recently used first. */
  readonly sessions: Map<number, Session>
  /** The number of cached answers in all client sessions, and their length in characters. */
  readonly kept: { answers: number; length: number }
  /** The group's heartbeat and election timeouts, or undefined while the defaults of limits.ts apply. */
  timing: Timing | undefined
  /** The group's feature level. Fields of later features are not read. */
  level: number
}

const counter = integer(0, 2 ** 52)
const nowMs = counter
const level = integer(1, 2 ** 16)

/**
 * A group's timing in ticks, which timing.ts derives from the links. Without `staggerTicks` election timeouts are
 * random.
 */
const timingShape = record({
  heartbeatTicks: integer(1, 2 ** 16),
  electionTicks: integer(1, 2 ** 20),
  staggerTicks: since(STAGGERED_ELECTIONS, optional(integer(1, 2 ** 20))),
})
export type Timing = Of<typeof timingShape>

/** The owner of a session. A session that an older version opened belongs to the first peer that names itself in it. */
const by = since(SESSION_OWNERS, optional(peerId))

const commandShape = tagged({
  open: record({ nowMs, by }),
  do: record({
    session: counter,
    serial: counter,
    acknowledged: counter,
    command: bytes(COMMAND_BYTES_MAX),
    nowMs,
    by,
  }),
  timing: record({ timing: timingShape, nowMs }),
  feature: record({ level, nowMs }),
})
export type EnvelopeCommand = Of<typeof commandShape>
/** A command as the client makes it; the leader adds the time when it appends it. */
export type Asked = EnvelopeCommand extends infer C
  ? C extends EnvelopeCommand
    ? Omit<C, 'nowMs'>
    : never
  : never
export const envelopeCommand = codec('envelope command', commandShape, PROPOSAL_BYTES_MAX)

export type Answered<Command> =
  /** `command` is set only if this entry carried the command out, and not for a repeated answer. */
  | { readonly kind: 'answer'; readonly outcome: Outcome<unknown>; readonly command?: Command }
  /** The session has expired. This copy of the command had no effect, but an earlier copy may have had. */
  | { readonly kind: 'expired' }
  /** The command was carried out, but its answer was too long to keep, or was acknowledged. */
  | { readonly kind: 'forgotten' }
export type Applied<Command> =
  | Answered<Command>
  /**
   * The Raft group goes to a feature level that this version does not know. Nothing was changed, and no later log entry
   * may be applied.
   */
  | { readonly kind: 'unknown'; readonly level: number }

const UNREADABLE: Outcome<never> = failed({ code: 'COMMAND_UNREADABLE' })

export const newEnvelope = <State>(state: State): Envelope<State> => ({
  state,
  clockMs: 0,
  sessions: new Map(),
  kept: { answers: 0, length: 0 },
  timing: undefined,
  level: 0,
})

/** Applies the entry at `index` to `envelope`. `known` is the feature level of this version. */
export function applyEntry<State, Command>(
  envelope: Envelope<State>,
  machine: Machine<State, Command>,
  index: number,
  data: Uint8Array,
  known: number = FEATURE_LEVEL,
): Applied<Command> {
  const asked = readable(envelopeCommand, data, envelope.level)
  if (asked === undefined) return { kind: 'answer', outcome: UNREADABLE }
  if (asked.kind === 'feature' && asked.level > known) return { kind: 'unknown', level: asked.level }
  passTime(envelope, asked.nowMs)
  switch (asked.kind) {
    case 'open':
      open(envelope, index, asked.by)
      return { kind: 'answer', outcome: ok(index) }
    case 'timing':
      envelope.timing = asked.timing
      return { kind: 'answer', outcome: ok(null) }
    case 'feature':
      // The higher feature level wins, because two leaders may have proposed different levels, and their log entries
      // can be in either order.
      envelope.level = Math.max(envelope.level, asked.level)
      return { kind: 'answer', outcome: ok(envelope.level) }
    case 'do':
      return perform(envelope, machine, asked)
  }
}

function passTime(envelope: Envelope<unknown>, nowMs: number): void {
  const { clockMs, sessions } = envelope
  // The first entry may set the replicated clock to any time, because there is no session yet that would expire.
  envelope.clockMs = clockMs === 0 ? nowMs : Math.max(clockMs, Math.min(nowMs, clockMs + CLOCK_STEP_MS_MAX))
  // Sessions are in order of their last use, so the first one that has not expired ends the search.
  for (const session of sessions.values()) {
    if (session.usedMs + SESSION_MS >= envelope.clockMs) return
    end(envelope, session)
  }
}

function open(envelope: Envelope<unknown>, id: number, by: PeerId | undefined): void {
  const { sessions, clockMs } = envelope
  const [oldest] = sessions.values()
  if (sessions.size >= SESSIONS_MAX && oldest !== undefined) end(envelope, oldest)
  sessions.set(id, {
    id,
    ...(by !== undefined && { by }),
    usedMs: clockMs,
    acknowledged: 0,
    answers: new Map(),
  })
}

function perform<State, Command>(
  envelope: Envelope<State>,
  machine: Machine<State, Command>,
  asked: EnvelopeCommand & { kind: 'do' },
): Applied<Command> {
  const { serial } = asked
  const session = use(envelope, asked)
  if (session === undefined) return { kind: 'expired' }
  if (serial < session.acknowledged) return { kind: 'forgotten' }
  const kept = session.answers.get(serial)
  if (kept === '') return { kind: 'forgotten' }
  if (kept !== undefined) return { kind: 'answer', outcome: spoken(kept) }

  const command = readable(machine.command, asked.command, envelope.level)
  const { state, level: at, clockMs } = envelope
  const answer = command === undefined ? UNREADABLE : machine.apply(state, command, at, clockMs)
  const said = JSON.stringify(answer)
  keep(envelope, session, serial, said.length <= ANSWER_LENGTH_MAX ? said : '')
  // The answer is parsed back from its JSON, so that the first answer equals the cached answer that a repeated command
  // gets.
  const outcome = spoken(said)
  return command === undefined ? { kind: 'answer', outcome } : { kind: 'answer', outcome, command }
}

/** Finds the session, marks it as used, and drops acknowledged answers. */
function use(
  envelope: Envelope<unknown>,
  { session: id, serial, acknowledged, by: asker }: EnvelopeCommand & { kind: 'do' },
): Session | undefined {
  const { sessions, clockMs } = envelope
  const session = sessions.get(id)
  if (session === undefined) return undefined
  // A client never has more than SESSION_WINDOW unanswered commands; a client that does loses its session.
  if (serial >= Math.max(acknowledged, session.acknowledged) + SESSION_WINDOW) {
    end(envelope, session)
    return undefined
  }
  sessions.delete(id)
  sessions.set(id, session)
  session.usedMs = clockMs
  if (session.by === undefined && asker !== undefined) session.by = asker
  if (acknowledged <= session.acknowledged) return session
  acknowledge(envelope, session, acknowledged)
  return session
}

/**
 * Drops a session's answers with serials below `below`. That is usually one or two among hundreds, so it avoids
 * scanning all answers.
 */
function acknowledge(envelope: Envelope<unknown>, session: Session, below: number): void {
  const { acknowledged: from, answers } = session
  session.acknowledged = below
  if (below - from > answers.size) {
    for (const serial of answers.keys()) if (serial < below) forget(envelope, session, serial)
  } else {
    for (let serial = from; serial < below; serial++)
      if (answers.has(serial)) forget(envelope, session, serial)
  }
}

/**
 * Caches an answer. While the cache is too large, it ends the least recently used sessions that have answers, but never
 * the session in use.
 */
function keep(envelope: Envelope<unknown>, inUse: Session, serial: number, answer: string): void {
  const { kept, sessions } = envelope
  inUse.answers.set(serial, answer)
  kept.answers++
  kept.length += answer.length
  for (const session of sessions.values()) {
    if (kept.answers <= ANSWERS_MAX && kept.length <= ANSWERS_LENGTH_MAX) return
    if (session !== inUse && session.answers.size > 0) end(envelope, session)
  }
}

function forget({ kept }: Envelope<unknown>, { answers }: Session, serial: number): void {
  kept.answers--
  kept.length -= answers.get(serial)?.length ?? 0
  answers.delete(serial)
}

function end(envelope: Envelope<unknown>, session: Session): void {
  for (const serial of session.answers.keys()) forget(envelope, session, serial)
  envelope.sessions.delete(session.id)
}

/** Parses a cached answer. JSON has no `undefined`, so an answer without a value becomes null. */
function spoken(said: string): Outcome<unknown> {
  const outcome = JSON.parse(said) as Outcome<unknown>
  return outcome.ok ? ok(outcome.value ?? null) : outcome
}

const sessionShape = record({
  id: counter,
  by,
  usedMs: counter,
  acknowledged: counter,
  answers: list(record({ serial: counter, answer: text(ANSWER_LENGTH_MAX, 0) }), SESSION_WINDOW),
})

const snapshotShape = record({
  state: bytes(STATE_BYTES_MAX),
  clockMs: counter,
  sessions: list(sessionShape, SESSIONS_MAX),
  timing: optional(timingShape),
  /** The group's feature level, which is 0 if absent. */
  level: optional(level),
})
const snapshot = codec('envelope', snapshotShape, SNAPSHOT_BYTES_MAX)
/** Decodes only a snapshot's feature level, which every version can read in the snapshots of all later versions. */
const levelOf = codec('envelope', record({ level: optional(level) }), SNAPSHOT_BYTES_MAX)

/**
 * Returns the codec for the data of a snapshot: the envelope with the state of `machine`. `known` is the feature level
 * of this version; `decode` throws FEATURE_UNKNOWN above it.
 */
export function envelopeCodec<State>(
  machine: Pick<Machine<State, never>, 'state'>,
  known: number = FEATURE_LEVEL,
): Codec<Envelope<State>> {
  return {
    name: snapshot.name,
    bytesMax: snapshot.bytesMax,
    encode({ state, clockMs, sessions, timing, level: at }) {
      const whole = {
        state: machine.state.encode(state, at),
        clockMs,
        sessions: [...sessions.values()].map(({ answers, ...session }) => ({
          ...session,
          answers: [...answers].map(([serial, answer]) => ({ serial, answer })),
        })),
        ...(timing === undefined ? {} : { timing }),
        ...(at === 0 ? {} : { level: at }),
      }
      return snapshot.encode(whole, at)
    },
    decode(data) {
      const { level: at = 0 } = levelOf.decode(data)
      if (at > known) throw new GodwitError({ code: 'FEATURE_UNKNOWN', level: at, known })
      const { state, clockMs, sessions, timing } = snapshot.decode(data, at)
      const answers = sessions.flatMap((session) => session.answers)
      return {
        state: machine.state.decode(state, at),
        clockMs,
        sessions: new Map(sessions.map((session) => [session.id, sessionOf(session)])),
        kept: {
          answers: answers.length,
          length: answers.reduce((sum, { answer }) => sum + answer.length, 0),
        },
        timing,
        level: at,
      }
    },
  }
}

const sessionOf = ({ answers, ...rest }: Of<typeof sessionShape>): Session => ({
  ...rest,
  answers: new Map(answers.map(({ serial, answer }) => [serial, answer])),
})
