/**
 * The state of one member: plain data, owned by the caller of `create`, and the functions by which its parts emit
 * effects.
 */
import type { MemberId } from './member.ts'
import type { Log } from './log.ts'
import type { Message } from './messages.ts'
import type { Progress } from './progress.ts'
import type {
  Configuration,
  Entry,
  HardState,
  RaftConfig,
  RaftEffect,
  RefusalWhy,
  Role,
  Snapshot,
  Timing,
} from './types.ts'

export type Raft = {
  readonly config: RaftConfig
  /** A random number that distinguishes the reads of this process from reads before a restart. */
  readonly life: number
  role: Role
  term: number
  vote: MemberId
  /** The current leader, or an empty string when no leader is known. */
  leader: MemberId
  readonly log: Log
  /** The newest snapshot, whether this member made it or received it. */
  snapshot: Snapshot
  /** The configuration in force: the snapshot's, changed by each applied entry. */
  configuration: Configuration
  /** The configurations applied since the snapshot. The next snapshot needs the configuration at its own index. */
  configurations: { readonly index: number; readonly configuration: Configuration }[]

  /** The heartbeat and election timing. It comes from `config` until the group agrees on another timing. */
  timing: Timing
  /**
   * The ticks since this member last heard from the leader, voted or campaigned. At a leader, the ticks since the last
   * quorum check.
   */
  electionElapsed: number
  heartbeatElapsed: number
  /** The number of the newest heartbeat. */
  beats: number
  /** The number of the newest heartbeat at the time of the last quorum check. */
  beatsAtCheck: number
  /**
   * The current election timeout in ticks. It is random, or staggered by the follower's position among the voters
   * (roles.ts).
   */
  electionTimeout: number
  /**
   * The longer heartbeat interval of an idle leader, which also lengthens all timeouts. It is 0 while the leader is not
   * idle.
   */
  restTicks: number
  votes: Map<MemberId, boolean>

  /** The replication progress of every member, including the leader. Only a leader fills it. */
  progress: Map<MemberId, Progress>
  /** The member to which this leader is transferring leadership, or an empty string. */
  transferee: MemberId
  /** The log index of the newest configuration change. No other change is proposed until this index is applied. */
  lastChangeIndex: number
  /** The total size of the entries that this leader has appended but not applied. */
  uncommittedBytes: number

  /** Whether the state machine has stopped because it cannot apply any more entries. */
  isHalted: boolean

  readonly reading: Reading
  readonly writing: Writing
  incoming: Incoming | undefined
  /** The content of the last `role` effect. */
  reported: { readonly role: Role; readonly term: number; readonly leader: MemberId }
  out: Out
}

/** The state of linearizable reads (read-index.ts). */
type Reading = {
  /**
   * The newest read position (a counter for ReadIndex rounds) that the leader has sent in heartbeats. `confirmed` is
   * the newest position that a quorum has acknowledged.
   */
  asked: number
  confirmed: number
  /** The reads that wait at a leader until the first entry of its term is committed. */
  postponed: Asker[]
  /** The reads that wait at a leader until a quorum acknowledges their read position, oldest first. */
  pending: { readonly position: number; readonly index: number; readonly asker: Asker }[]
  /**
   * The tokens of the reads that a follower has forwarded to the leader, keyed by the serial of the request. Each
   * request is repeated until it is answered.
   */
  forwarded: Map<number, number>
  nextSerial: number
  /** Confirmed reads that wait until their index is applied. */
  ready: { readonly token: number; readonly index: number }[]
}

export type Asker =
  | { readonly kind: 'local'; readonly token: number }
  | { readonly kind: 'remote'; readonly peer: MemberId; readonly life: number; readonly serial: number }

/** The state of writes to disk (writes.ts). */
type Writing = {
  nextToken: number
  /** The hard state that is on disk. `handed` is the hard state of the newest write, which may still be in flight. */
  durable: HardState
  handed: HardState
  inFlight: Write[]
  /** The snapshot that the next write will store. */
  snapshot: { readonly snapshot: Snapshot; readonly installs: boolean } | undefined
  /** The highest index that is on disk when all writes in flight are done. */
  storedTo: number
  /** Messages that depend on a write that has not started. */
  waiting: Message[]
  /** Messages that were already emitted, to be sent once the write with the token `after` is durable. */
  promised: { readonly after: number; readonly message: Message }[]
}

export type Write = {
  readonly token: number
  readonly hardState: HardState
  /**
   * The last log index that becomes stable with this write. It is lowered if entries are overwritten while the write is
   * in flight.
   */
  upTo: number
  readonly installs: Snapshot | undefined
}

/** A snapshot that is being received. */
export type Incoming = {
  readonly index: number
  readonly logTerm: number
  readonly total: number
  readonly checksum: number
  readonly parts: Uint8Array[]
  offset: number
}

export type Out = {
  messages: Message[]
  answers: RaftEffect[]
  restore: Snapshot | undefined
  apply: Entry[]
}

export const emptyOut = (): Out => ({ messages: [], answers: [], restore: undefined, apply: [] })

/** A message without its header. `term` defaults to this member's current term. */
export type Draft = Message extends infer M
  ? M extends Message
    ? Omit<M, 'cluster' | 'group' | 'generation' | 'from' | 'term'> & { term?: number }
    : never
  : never

/** Sends a message at once. Use it for messages that do not depend on any state being durable. */
export function send(raft: Raft, draft: Draft): void {
  raft.out.messages.push(addressed(raft, draft))
}

/** Sends a message once the current term, vote and log are durable. */
export function sendDurably(raft: Raft, draft: Draft): void {
  raft.writing.waiting.push(addressed(raft, draft))
}

function addressed({ config, term }: Raft, draft: Draft): Message {
  const { cluster, group, generation, self } = config
  return { term, ...draft, cluster, group, generation, from: self }
}

export function refuse(raft: Raft, token: number, why: RefusalWhy, detail?: string): void {
  const { leader } = raft
  raft.out.answers.push({ kind: 'refused', token, why, ...(detail !== undefined && { detail }), leader })
}

export const currentHardState = ({ term, vote, log }: Raft): HardState => ({ term, vote, commit: log.commit })

/**
 * Returns the ticks by which an idle leader's heartbeat interval exceeds the normal interval. Election timeouts are
 * extended by this amount.
 */
export const graceTicks = ({ restTicks, timing }: Raft): number =>
  Math.max(0, restTicks - timing.heartbeatTicks)
