/**
 * Snapshots: made here to compact the log, and sent in parts to followers that need compacted entries. Sending
 * continues from the last acknowledged part. A follower that has restarted reports that it has none, and gets the
 * snapshot from the start.
 */
import { crc32 } from 'node:zlib'
import type { MemberId } from './member.ts'
import {
  LOG_ENTRIES_KEPT,
  SNAPSHOT_BYTES_MAX,
  SNAPSHOT_PART_BYTES,
  SNAPSHOT_PARTS_IN_FLIGHT,
} from '../limits.ts'
import { acknowledge, commitTo } from './follower.ts'
import * as logs from './log.ts'
import type { MessageOf } from './messages.ts'
import { becomeSnapshot, type Progress, type PendingSnapshot } from './progress.ts'
import { type Incoming, type Raft, send } from './state.ts'
import { becomeFollower } from './roles.ts'
import type { Snapshot } from './types.ts'
import { installSnapshot } from './writes.ts'

/**
 * Stores a snapshot of this member's state machine and compacts the log. A snapshot that is too old, too new or too
 * large is ignored.
 */
export function makeSnapshot(raft: Raft, index: number, data: Uint8Array): void {
  const { log, snapshot, configurations } = raft
  const term = logs.termAt(log, index)
  if (index <= snapshot.index || index > log.applied || term === undefined) return
  if (data.length > SNAPSHOT_BYTES_MAX) return
  const configuration =
    configurations.findLast((each) => each.index <= index)?.configuration ?? snapshot.configuration
  raft.snapshot = { index, term, configuration, data }
  raft.configurations = configurations.filter((each) => each.index > index)
  raft.writing.snapshot = { snapshot: raft.snapshot, installs: false }
  logs.compact(log, Math.max(log.base.index, index - (raft.config.entriesKept ?? LOG_ENTRIES_KEPT)))
}

/**
 * Starts sending the leader's snapshot to a follower, and returns whether it did. An inactive follower gets nothing,
 * because the parts would only fill the link's queues.
 */
export function startSnapshot(raft: Raft, to: MemberId, progress: Progress): boolean {
  if (!progress.recentActive) return false
  becomeSnapshot(progress, raft.snapshot, crc32(raft.snapshot.data))
  sendParts(raft, to, progress.pendingSnapshot as unknown as PendingSnapshot)
  return true
}

function sendParts(raft: Raft, to: MemberId, pending: PendingSnapshot): void {
  const { snapshot, checksum } = pending
  const total = snapshot.data.length
  const partBytes = raft.config.snapshotPartBytes ?? SNAPSHOT_PART_BYTES
  const window = pending.acknowledged + SNAPSHOT_PARTS_IN_FLIGHT * partBytes
  while (!pending.ended && pending.sent < window) {
    const offset = pending.sent
    const data = snapshot.data.slice(offset, offset + partBytes)
    pending.sent += data.length
    pending.ended = pending.sent === total
    pending.idleBeats = 0
    const { index, term: logTerm, configuration } = snapshot
    const what = { index, logTerm, configuration, total, checksum }
    send(raft, { kind: 'MsgSnap', to, ...what, offset, data, last: pending.ended })
  }
}

/**
 * Resends the unacknowledged parts of a snapshot. They count as lost when the follower answers heartbeats but has
 * acknowledged no part for two heartbeat intervals.
 */
export function resumeSnapshot(raft: Raft, to: MemberId, pending: PendingSnapshot): void {
  if (pending.idleBeats < 2) return
  rewind(pending, pending.acknowledged)
  sendParts(raft, to, pending)
}

export function handleSnapshotStatus(raft: Raft, message: MessageOf<'MsgSnapStatus'>): void {
  const { from, index, offset } = message
  const progress = raft.progress.get(from)
  if (progress === undefined) return
  progress.recentActive = true
  const { pendingSnapshot: pending } = progress
  if (pending === undefined || pending.snapshot.index !== index) return
  if (offset === pending.acknowledged || offset > pending.snapshot.data.length) return
  // A lower offset means that the receiver has restarted, the checksum was wrong, or this answer is late. Sending
  // restarts at that offset only with the next heartbeat. Otherwise a permanent fault would cause a loop at the speed
  // of the network.
  if (offset < pending.acknowledged) {
    pending.acknowledged = offset
    pending.idleBeats = Infinity
    return
  }
  pending.acknowledged = offset
  pending.idleBeats = 0
  // The follower may have more parts than were sent: from an earlier attempt, or from another leader.
  pending.sent = Math.max(pending.sent, offset)
  sendParts(raft, from, pending)
}

function rewind(pending: PendingSnapshot, offset: number): void {
  pending.sent = offset
  pending.ended = false
}

/** Receives one part of a snapshot at a follower, and installs the snapshot once it is complete. */
export function handleSnapshot(raft: Raft, message: MessageOf<'MsgSnap'>): void {
  const { log } = raft
  const { from: to, index, logTerm, offset, data } = message
  if (index <= log.commit || logs.matches(log, index, logTerm)) {
    // The log already has the snapshot's last entry, and maybe later entries, so the snapshot is not needed.
    raft.incoming = undefined
    commitTo(raft, index)
    return acknowledge(raft, to, log.commit)
  }
  const incoming = incomingOf(raft, message)
  if (offset === incoming.offset) {
    incoming.parts.push(data)
    incoming.offset += data.length
    if (message.last && isWhole(incoming)) return install(raft, message, incoming)
    if (message.last) raft.incoming = undefined
  }
  send(raft, { kind: 'MsgSnapStatus', to, index, offset: raft.incoming?.offset ?? 0 })
}

/** Returns the parts received so far of the snapshot that the message names. Parts of any other snapshot are dropped. */
function incomingOf(raft: Raft, { index, logTerm, total, checksum }: MessageOf<'MsgSnap'>): Incoming {
  const known = raft.incoming
  const isSame = known?.index === index && known.logTerm === logTerm && known.checksum === checksum
  if (known !== undefined && isSame && known.total === total) return known
  raft.incoming = { index, logTerm, total, checksum, parts: [], offset: 0 }
  return raft.incoming
}

const isWhole = ({ parts, offset, total, checksum }: Incoming): boolean =>
  offset === total && parts.reduce((sum, part) => crc32(part, sum), 0) === checksum

function install(raft: Raft, message: MessageOf<'MsgSnap'>, { parts, total }: Incoming): void {
  const { index, logTerm: term, configuration, from } = message
  const data = new Uint8Array(total)
  let offset = 0
  for (const part of parts) {
    data.set(part, offset)
    offset += part.length
  }
  raft.incoming = undefined
  replaceBySnapshot(raft, { index, term, configuration, data })
  acknowledge(raft, from, index)
}

/** Replaces the log by another member's snapshot. */
export function replaceBySnapshot(raft: Raft, snapshot: Snapshot): void {
  // A candidate steps down, because it has counted its votes under the old configuration.
  if (raft.role !== 'follower') becomeFollower(raft, raft.term, '')
  raft.snapshot = snapshot
  raft.configuration = snapshot.configuration
  raft.configurations = []
  installSnapshot(raft, snapshot)
}
