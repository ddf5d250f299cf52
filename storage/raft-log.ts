/**
 * The log of a Raft group on disk: turns a `store` effect into records, and reads them again. This file is pure.
 *
 * Each record starts with a CRC-32 of its key and body, which detects a changed record, and a record under the wrong
 * key. Batches are atomic, so acknowledged writes are never torn. Records that do not fit together at the start are
 * damage, and a peer must not vote or lead with a damaged log.
 */
import { crc32 } from 'node:zlib'
import { codec, type Codec } from '../protocols/codec.ts'
import { GodwitError } from '../protocols/errors.ts'
import { CONFIGURATION_BYTES_MAX, PROPOSAL_BYTES_MAX, SNAPSHOT_BYTES_MAX } from '../protocols/limits.ts'
import { configuration } from '../protocols/raft/configuration.ts'
import { memberId, type MemberId } from '../protocols/raft/member.ts'
import type { Entry, HardState, RaftEffect, Recovered, Snapshot } from '../protocols/raft/types.ts'
import { bytes, integer, type Of, oneOf, record, type Shape } from '../protocols/shape.ts'
import { key, pastPrefix } from './keyspace.ts'
import type { Op, Store } from './store.ts'

const counter = integer(0, 2 ** 52)

/** The key spaces in which a Raft log has records. */
export const LOG_SPACES = [
  'raftMember',
  'raftState',
  'raftCommit',
  'raftTail',
  'raftEntry',
  'raftSnapshot',
  'raftCopy',
] as const

const voteShape: Shape<string> = (value, at) => (value === '' ? '' : memberId(value, at))
const stateShape: Shape<HardState> = record({ term: counter, vote: voteShape, commit: counter })
const stateRecord = codec('raft state', stateShape)

const commitRecord = codec('raft commit', record({ index: counter }))

const entryShape: Shape<Entry> = record({
  term: counter,
  index: counter,
  kind: oneOf('normal', 'configuration'),
  data: bytes(PROPOSAL_BYTES_MAX),
})
const entryRecord = codec('raft entry', entryShape)

const snapshotShape: Shape<Snapshot> = record({
  index: counter,
  term: counter,
  configuration,
  data: bytes(SNAPSHOT_BYTES_MAX),
})
const snapshotRecord = codec(
  'raft snapshot',
  snapshotShape,
  SNAPSHOT_BYTES_MAX + CONFIGURATION_BYTES_MAX + 1_024,
)

/** The first record of a log, with the member that owns the log and its group's generation. */
export type LogOwner = { readonly member: MemberId; readonly generation: number }
const ownerShape: Shape<LogOwner> = record({ member: memberId, generation: counter })
const ownerRecord = codec('raft member', ownerShape)

/**
 * The record of a log's end: the index and term of the last entry, or of the snapshot that replaced all entries. Every
 * batch that changes the end also writes this record.
 */
const tailShape = record({ index: counter, term: counter })
const tailRecord = codec('raft tail', tailShape)

/** Read access to the store's records as they were when this process started. */
export type Recoverable = Pick<Store, 'recovered'>
type Pair = readonly [key: string, value: Uint8Array]

type StoreEffect = Extract<RaftEffect, { kind: 'store' }>

/**
 * Returns the writes for the first records of a log: its owner, and the group's initial state
 * (protocols/raft/genesis.ts).
 */
export const initialOps = (group: string, owner: LogOwner, first: Recovered): Op[] => [
  put(key('raftMember', group), ownerRecord, owner),
  ...storeOps(group, { kind: 'store', token: 0, ...first }),
]

/** Returns the atomic batch of writes for a `store` effect. */
export function storeOps(group: string, effect: StoreEffect): Op[] {
  const { hardState, snapshot, entries, compactTo, dropFrom } = effect
  const ops: Op[] = []
  if (compactTo !== undefined && compactTo > 0) ops.push(clearEntries(group, 0, compactTo + 1))
  if (dropFrom !== undefined) ops.push(clearEntries(group, dropFrom))
  if (snapshot !== undefined) ops.push(put(key('raftSnapshot', group), snapshotRecord, snapshot))
  for (const entry of entries) ops.push(put(key('raftEntry', group, entry.index), entryRecord, entry))
  if (hardState !== undefined) ops.push(put(key('raftState', group), stateRecord, hardState))
  const tail = entries.at(-1) ?? (dropFrom === 0 ? snapshot : undefined)
  if (tail !== undefined)
    ops.push(put(key('raftTail', group), tailRecord, { index: tail.index, term: tail.term }))
  return ops
}

/**
 * Records that everything up to `index` is committed. Raft itself writes that only with the next entry. Without this
 * record the newest entries of an idle group would look like proposals that may still be replaced.
 */
export const commitOp = (group: string, index: number): Op =>
  put(key('raftCommit', group), commitRecord, { index })

/** Clears entries from index `from` up to but not including `below`. */
function clearEntries(group: string, from: number, below?: number): Op {
  const lt = below === undefined ? pastPrefix(key('raftEntry', group, '')) : key('raftEntry', group, below)
  return { kind: 'clear', gte: key('raftEntry', group, from), lt }
}

/** Returns the write of a record, prefixed with its checksum. */
export function put<T>(at: string, kind: Codec<T>, value: T): Op {
  const body = kind.encode(value)
  const framed = new Uint8Array(4 + body.length)
  new DataView(framed.buffer).setUint32(0, checksum(at, body))
  framed.set(body, 4)
  return { kind: 'put', key: at, value: framed }
}

const checksum = (at: string, body: Uint8Array): number => crc32(body, crc32(at))

/**
 * Returns a group's stored entries, in order. The keys are filtered, because another group's name may start with this
 * group's name.
 */
export function entriesOf(store: Recoverable, group: string): Pair[] {
  const prefix = key('raftEntry', group, '')
  return store.recovered(prefix).filter(([at]) => /^\d{16}$/.test(at.slice(prefix.length)))
}

/**
 * Returns the state of a group as the last process of this peer left it, or `undefined` if there is none.
 * @throws GodwitError DATA_CORRUPT when a record is damaged or missing.
 */
export function recover(store: Recoverable, group: string): Recovered | undefined {
  const hardState = recoverState(store, group)
  const snapshot = readAt(store, group, key('raftSnapshot', group), snapshotRecord)
  const tail = recoverTail(store, group)
  const entries = entriesOf(store, group).map((pair) => readEntry(group, pair))
  if (hardState === undefined && snapshot === undefined && tail === undefined && entries.length === 0)
    return undefined
  if (snapshot === undefined) throw corrupt(group, 'its snapshot is missing')
  // Every log has a hard state. Without it, an empty log would look as if its member had never voted.
  if (hardState === undefined) throw corrupt(group, 'its term and vote are missing')
  const recovered = { hardState, snapshot, entries }
  check(group, recovered)
  const last = entries.at(-1) ?? snapshot
  const commit = Math.max(hardState.commit, Math.min(recoverCommit(store, group), last.index))
  // The log must end where its tail record says. After a compaction, that end may be the snapshot itself.
  if (tail === undefined ? entries.length > 0 : tail.index !== last.index || tail.term !== last.term)
    throw corrupt(group, `it ends at ${last.index}, not where it ended`)
  return { ...recovered, hardState: { ...hardState, commit } }
}

/**
 * Returns the recorded commit index, or 0. The record is only a hint: if it is missing or damaged, fewer entries count
 * as committed.
 */
function recoverCommit(store: Recoverable, group: string): number {
  try {
    return readAt(store, group, key('raftCommit', group), commitRecord)?.index ?? 0
  } catch (error) {
    if (error instanceof GodwitError && error.failure.code === 'DATA_CORRUPT') return 0
    throw error
  }
}

export const recoverState = (store: Recoverable, group: string): HardState | undefined =>
  readAt(store, group, key('raftState', group), stateRecord)

/** Returns the index and term at which the log ended when it was last written. */
export const recoverTail = (store: Recoverable, group: string): Of<typeof tailShape> | undefined =>
  readAt(store, group, key('raftTail', group), tailRecord)

export const readEntry = (group: string, [at, value]: Pair): Entry => read(group, at, entryRecord, value)

/**
 * Returns the member that owns this peer's log of a group, or `undefined` if this peer has no such log.
 * @throws GodwitError DATA_CORRUPT when the record is damaged.
 */
export const recoverOwner = (store: Recoverable, group: string): LogOwner | undefined =>
  readAt(store, group, key('raftMember', group), ownerRecord)

function check(group: string, { hardState, snapshot, entries }: Recovered): void {
  const first = entries[0]?.index ?? snapshot.index + 1
  const last = first + entries.length - 1
  const need = (holds: boolean, why: string): void => {
    if (!holds) throw corrupt(group, why)
  }
  for (const [at, { index, term }] of entries.entries()) {
    need(index === first + at, `entry ${first + at} is missing`)
    need(term >= (entries[at - 1]?.term ?? 0), `entry ${index} has an older term than the one before it`)
  }
  need(first <= snapshot.index + 1, `entries between ${snapshot.index} and ${first} are missing`)
  need(last >= snapshot.index, `entries between ${last} and ${snapshot.index} are missing`)
  const same = entries[snapshot.index - first]
  need(same === undefined || same.term === snapshot.term, `entry ${snapshot.index} is not the snapshot's`)
  need(last >= hardState.commit, `entries up to ${hardState.commit} were agreed, and end at ${last}`)
  const lastTerm = entries.at(-1)?.term ?? snapshot.term
  need(lastTerm <= hardState.term, `entry ${last} is of a later term than the vote`)
}

/**
 * Reads and verifies the record at a key, if it exists.
 * @throws GodwitError DATA_CORRUPT when the record is damaged.
 */
export function readAt<T>(store: Recoverable, group: string, at: string, kind: Codec<T>): T | undefined {
  const value = store.recovered(at).find(([found]) => found === at)?.[1]
  return value === undefined ? undefined : read(group, at, kind, value)
}

function read<T>(group: string, at: string, kind: Codec<T>, value: Uint8Array): T {
  const body = value.subarray(4)
  const isWhole =
    value.length >= 4 && new DataView(value.buffer, value.byteOffset).getUint32(0) === checksum(at, body)
  if (!isWhole) throw corrupt(group, `the checksum of ${at} does not match`)
  try {
    return kind.decode(body)
  } catch (cause) {
    throw new GodwitError(
      { code: 'DATA_CORRUPT', what: whatIs(group), why: `${at} has no valid form` },
      { cause },
    )
  }
}

const whatIs = (group: string): string => `the log of group ${group}`
const corrupt = (group: string, why: string): GodwitError =>
  new GodwitError({ code: 'DATA_CORRUPT', what: whatIs(group), why })
