/**
 * What a leader knows of one member's log, and how much it may send ahead (etcd's Progress):
 *
 *   probe      one message at a time, until the follower's answer shows where the logs match
 *   replicate  a stream of messages ahead of the answers, within a window
 *   snapshot   the next entries are compacted: parts of a snapshot instead, then probe again
 */
import assert from 'node:assert/strict'
import type { Snapshot } from './types.ts'

export type Progress = {
  state: 'probe' | 'replicate' | 'snapshot'
  /** Entries up to here are durable on the member. */
  match: number
  /** The next entry to send. */
  next: number
  /** Nothing is sent until the member answers an append or a heartbeat. */
  paused: boolean
  readonly window: Window
  inflight: { readonly last: number; readonly bytes: number }[]
  inflightBytes: number
  /** The highest commit index sent to the member; lowered when the message seems lost. */
  sentCommit: number
  /** Whether the member has answered since the last quorum check. */
  recentActive: boolean
  /** Whether this member is a learner whose acknowledgement a commit needs (replication.ts). */
  inSync: boolean
  /** The leader's last index at the last quorum check. */
  lastIndexAtCheck: number
  /** The newest read position (the leader's counter for ReadIndex rounds) that the member has acknowledged. */
  read: number
  /** The newest feature level that the member has reported to this leader; 0 when it stops answering. */
  level: number
  /** The number of the heartbeat whose answer carried `level`. */
  beat: number
  pendingSnapshot: PendingSnapshot | undefined
}

/** Bounds on MsgApps in flight. The message that reaches a bound is still sent. */
export type Window = { readonly messages: number; readonly bytes: number }

/** A snapshot that is being sent. It stays the same when a newer one is made. */
export type PendingSnapshot = {
  readonly snapshot: Snapshot
  readonly checksum: number
  acknowledged: number
  /** The byte offset up to which the snapshot was sent. */
  sent: number
  /** Whether the snapshot's last part was sent. */
  ended: boolean
  /** The number of heartbeats since a part of the snapshot was last sent or acknowledged. */
  idleBeats: number
}

export const newProgress = (next: number, recentActive: boolean, window: Window): Progress => ({
  state: 'probe',
  match: 0,
  next,
  paused: false,
  window,
  inflight: [],
  inflightBytes: 0,
  sentCommit: 0,
  recentActive,
  inSync: false,
  lastIndexAtCheck: 0,
  read: 0,
  level: 0,
  beat: 0,
  pendingSnapshot: undefined,
})

/** Enters the probe state. After a snapshot was sent, probing starts after the snapshot's index, in case it has arrived. */
export function becomeProbe(progress: Progress, snapshotIndex = 0): void {
  enter(progress, 'probe')
  progress.next = Math.max(progress.match, snapshotIndex) + 1
  progress.sentCommit = Math.min(progress.sentCommit, progress.next - 1)
}

export function becomeReplicate(progress: Progress): void {
  enter(progress, 'replicate')
  progress.next = progress.match + 1
}

export function becomeSnapshot(progress: Progress, snapshot: Snapshot, checksum: number): void {
  enter(progress, 'snapshot')
  progress.next = snapshot.index + 1
  progress.sentCommit = snapshot.index
  progress.pendingSnapshot = { snapshot, checksum, acknowledged: 0, sent: 0, ended: false, idleBeats: 0 }
}

function enter(progress: Progress, state: Progress['state']): void {
  Object.assign(progress, {
    state,
    paused: false,
    inflight: [],
    inflightBytes: 0,
    pendingSnapshot: undefined,
  })
}

export const isPaused = ({ state, paused }: Progress): boolean => state === 'snapshot' || paused

export const isFull = ({ inflight, inflightBytes, window }: Progress): boolean =>
  inflight.length >= window.messages || inflightBytes >= window.bytes

/** Records that a MsgApp with `count` entries was sent, the last of them at index `last`. */
export function sentEntries(progress: Progress, count: number, last: number, bytes: number): void {
  if (progress.state === 'replicate') {
    if (count > 0) {
      progress.next = last + 1
      progress.inflight.push({ last, bytes })
      progress.inflightBytes += bytes
    }
    progress.paused = isFull(progress)
  } else if (count > 0) {
    progress.paused = true
  }
}

/** Whether another message may raise the member's commit index beyond what the messages in flight carry. */
export const canBumpCommit = ({ sentCommit, next }: Progress, commit: number): boolean =>
  commit > sentCommit && sentCommit < next - 1

/**
 * Records that the member has the leader's log up to `index`.
 * @returns Whether that is new.
 */
export function maybeUpdate(progress: Progress, index: number): boolean {
  if (index <= progress.match) return false
  progress.match = index
  progress.next = Math.max(progress.next, index + 1)
  progress.paused = false
  return true
}

/** Lowers `next` after a rejected append. Returns false if the rejection belongs to an outdated message. */
export function maybeDecrease(progress: Progress, rejected: number, hint: number): boolean {
  if (progress.state === 'replicate') {
    if (rejected <= progress.match) return false
    progress.next = progress.match + 1
    progress.sentCommit = Math.min(progress.sentCommit, progress.match)
    return true
  }
  if (progress.state === 'snapshot' || progress.next - 1 !== rejected) return false
  progress.next = Math.max(Math.min(rejected, hint + 1), progress.match + 1)
  progress.sentCommit = Math.min(progress.sentCommit, progress.next - 1)
  progress.paused = false
  return true
}

/** Removes the messages up to `index`, which have arrived, from the in-flight window. */
export function freeInflight(progress: Progress, index: number): void {
  while ((progress.inflight[0]?.last ?? Infinity) <= index) {
    progress.inflightBytes -= progress.inflight.shift()?.bytes ?? 0
  }
  assert(progress.inflightBytes >= 0)
}
