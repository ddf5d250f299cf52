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
  /** Random: tells reads of this process from those before a restart. */
  readonly life: number
  role: Role
  term: number
  vote: MemberId
  /** Empty when none is known. */
  leader: MemberId
  readonly log: Log
  /** The newest snapshot, own or received. */
  snapshot: Snapshot
  /** The configuration in force: the snapshot's, changed by each applied entry. */
  configuration: Configuration
  /** Configurations since the snapshot, because the next snapshot needs the one at its own index. */
  configurations: { readonly index: number; readonly configuration: Configuration }[]

  /** As configured, until the group agrees on another timing. */
  timing: Timing
  /** Ticks since the last message of the leader, vote or campaign; at a leader, since the last quorum check. */
  electionElapsed: number
  heartbeatElapsed: number
  /** The number of the newest heartbeat. */
  beats: number
  /** The same at the last quorum check. */
  beatsAtCheck: number
  /** Random, or staggered by the follower's position: see roles.ts. */
  electionTimeout: number
  /** The time between heartbeats while the leader rests, which lengthens all timeouts; else 0. */
  restTicks: number
  votes: Map<MemberId, boolean>

  /** At a leader: all members, itself included. */
  progress: Map<MemberId, Progress>
  /** At a leader: the target of a leadership transfer; empty when there is none. */
  transferee: MemberId
  /** The newest configuration change. The next one is proposed after it is applied. */
  lastChangeIndex: number
  /** Size of entries that this leader has appended and not applied. */
  uncommittedBytes: number

  /** The host cannot apply any more entries. */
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
  /** At a leader: the newest position in heartbeats, and the newest that a quorum has acknowledged. */
  asked: number
  confirmed: number
  /** At a leader: reads that wait until the first entry of its term is committed. */
  postponed: Asker[]
  /** At a leader: reads that wait for their position, in order. */
  pending: { readonly position: number; readonly index: number; readonly asker: Asker }[]
  /** At a follower: tokens of reads by the serial of the question to the leader, which is repeated until answered. */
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
  /** The hard state on disk, and the one in the newest write. */
  durable: HardState
  handed: HardState
  inFlight: Write[]
  /** For the next write. */
  snapshot: { readonly snapshot: Snapshot; readonly installs: boolean } | undefined
  /** The highest index that is on disk when all writes in flight are done. */
  storedTo: number
  /** Messages that depend on a write that has not started. */
  waiting: Message[]
  /** Messages that were handed out with the token of a write in flight. */
  promised: { readonly after: number; readonly message: Message }[]
}

export type Write = {
  readonly token: number
  readonly hardState: HardState
  /** Its entries up to here become stable; lowered when they are overwritten meanwhile. */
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

/** A message without its header. `term` is the own one unless it is given. */
export type Draft = Message extends infer M
  ? M extends Message
    ? Omit<M, 'cluster' | 'group' | 'generation' | 'from' | 'term'> & { term?: number }
    : never
  : never

/** Sends at once, for messages that promise nothing. */
export function send(raft: Raft, draft: Draft): void {
  raft.out.messages.push(addressed(raft, draft))
}

/** Sends when the present term, vote and log are durable. */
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

/** By how much a resting leader's heartbeats are further apart than the timeouts allow for. */
export const graceTicks = ({ restTicks, timing }: Raft): number =>
  Math.max(0, restTicks - timing.heartbeatTicks)
