/** The messages between members of a group: etcd's messages by name, with a bound on every field. */
import { codec } from '../codec.ts'
import {
  APPEND_ENTRIES_MAX,
  MESSAGE_BYTES_MAX,
  PROPOSAL_BYTES_MAX,
  REST_TICKS_MAX,
  SNAPSHOT_BYTES_MAX,
  SNAPSHOT_PART_BYTES,
} from '../limits.ts'
import { boolean, bytes, integer, list, type Of, oneOf, optional, record, tagged, text } from '../shape.ts'
import { configuration } from './configuration.ts'
import { memberId } from './member.ts'

export const PROTOCOL = '/godwit/raft/1'

const counter = integer(0, 2 ** 52)
/**
 * `cluster` is the mesh, `generation` the group's; a member ignores messages for others. `term` is the sender's, except
 * in MsgPreVote and a granted MsgPreVoteResp, which carry the term of the future election.
 */
const header = {
  cluster: text(64),
  group: text(96),
  generation: counter,
  from: memberId,
  to: memberId,
  term: counter,
}

/** The entry's index is the message's `index` + 1 + its place in the list, so a list cannot have gaps. */
export const entry = record({
  term: counter,
  kind: oneOf('normal', 'configuration'),
  data: bytes(PROPOSAL_BYTES_MAX),
})

/**
 * A rejected vote carries the voter's commit index. The candidate may lack the configuration change that would make it
 * win.
 */
const agreed = { commit: optional(counter), commitTerm: optional(counter) }

const shape = tagged({
  /**
   * Asks whether the sender would get the vote, without raising any term. `index` and `logTerm` name the candidate's
   * last entry.
   */
  MsgPreVote: record({ ...header, index: counter, logTerm: counter }),
  MsgPreVoteResp: record({ ...header, reject: boolean, ...agreed }),
  /**
   * Requests a vote. `transfer` means that the leader asked for this election, so members that hear the leader vote as
   * well.
   */
  MsgVote: record({ ...header, index: counter, logTerm: counter, transfer: boolean }),
  MsgVoteResp: record({ ...header, reject: boolean, ...agreed }),
  /** `entries` follow the entry at `index`, whose term is `logTerm`. Everything up to `commit` is committed. */
  MsgApp: record({
    ...header,
    index: counter,
    logTerm: counter,
    entries: list(entry, APPEND_ENTRIES_MAX),
    commit: counter,
  }),
  /**
   * Accepted: the log matches the leader's up to `index`, and is durable. Rejected: the log has no such entry at
   * `index`; it may match at `rejectHint`, where its term is `logTerm`.
   */
  MsgAppResp: record({
    ...header,
    index: counter,
    reject: boolean,
    rejectHint: counter,
    logTerm: counter,
  }),
  /**
   * `read` is the newest read position (the leader's counter for ReadIndex rounds), and `beat` the number of this
   * heartbeat. The answer repeats both. With `restTicks` an idle leader announces the ticks until its next heartbeat.
   * Heartbeats and their answers mostly travel in a short form (short-heartbeats.ts).
   */
  MsgHeartbeat: record({
    ...header,
    commit: counter,
    read: counter,
    beat: counter,
    restTicks: optional(integer(1, REST_TICKS_MAX)),
  }),
  /** `level` is the highest feature level that the sender supports (features.ts), and 0 if absent. */
  MsgHeartbeatResp: record({
    ...header,
    read: counter,
    beat: counter,
    level: optional(integer(1, 2 ** 16)),
  }),
  /** One part of the snapshot at `index`, whose term is `logTerm`; `checksum` is the CRC-32 of the whole data. */
  MsgSnap: record({
    ...header,
    index: counter,
    logTerm: counter,
    configuration,
    offset: integer(0, SNAPSHOT_BYTES_MAX),
    total: integer(0, SNAPSHOT_BYTES_MAX),
    data: bytes(SNAPSHOT_PART_BYTES),
    last: boolean,
    checksum: integer(0, 2 ** 32 - 1),
  }),
  /**
   * Reports how many bytes of the snapshot at `index` the follower has. An installed snapshot is acknowledged with
   * MsgAppResp.
   */
  MsgSnapStatus: record({ ...header, index: counter, offset: integer(0, SNAPSHOT_BYTES_MAX) }),
  /** Leader → the voter that takes over: campaign at once. */
  MsgTimeoutNow: record({ ...header }),
  /** Follower → leader: transfer leadership to the voter `transferee`. */
  MsgTransferLeader: record({ ...header, transferee: memberId }),
  /** Follower → leader: asks for a read index. `life` and `serial` identify the question. */
  MsgReadIndex: record({ ...header, life: counter, serial: counter }),
  MsgReadIndexResp: record({ ...header, life: counter, serial: counter, index: counter, reject: boolean }),
})

export type Message = Of<typeof shape>
export type MessageOf<K extends Message['kind']> = Extract<Message, { kind: K }>
export const message = codec('raft', shape, MESSAGE_BYTES_MAX)

/** Formats a message as one line for logs and traces. */
export function describe(m: Message): string {
  const rest = Object.entries(m)
    .filter(([name]) => !['kind', 'cluster', 'group', 'generation', 'from', 'to', 'term'].includes(name))
    .map(([name, value]) => `${name} ${brief(value)}`)
  return [`${m.group} ${m.from}→${m.to} ${m.kind} term ${m.term}`, ...rest].join(', ')
}

function brief(value: unknown): string {
  if (value instanceof Uint8Array) return `${value.length} B`
  if (Array.isArray(value)) return `×${value.length}`
  return typeof value === 'number' || typeof value === 'boolean' ? String(value) : '…'
}
