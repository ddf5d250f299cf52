/** The follower's side of replication. Every message here comes from the leader of this member's term. */
import * as logs from './log.ts'
import type { MessageOf } from './messages.ts'
import { type Raft, send, sendDurably } from './state.ts'
import { appendToLog } from './writes.ts'

export function handleAppend(raft: Raft, message: MessageOf<'MsgApp'>): void {
  const { log } = raft
  const { from: to, index, logTerm, entries, commit } = message
  // A late message is answered with the commit index, because the leader's log has all committed entries too.
  if (index < log.commit) return acknowledge(raft, to, log.commit)
  if (!logs.matches(log, index, logTerm)) return reject(raft, message)

  const placed = entries.map(({ term, kind, data }, at) => ({ term, index: index + 1 + at, kind, data }))
  const conflict = logs.findConflict(log, placed)
  if (conflict !== undefined) appendToLog(raft, placed.slice(conflict - index - 1))
  const last = index + entries.length
  commitTo(raft, Math.min(commit, last))
  acknowledge(raft, to, last)
}

/**
 * Rejects an append. The hint skips entries that cannot match, because their term is higher than the leader's at that
 * index.
 */
function reject(raft: Raft, { from: to, index, logTerm }: MessageOf<'MsgApp'>): void {
  const hint = logs.findConflictByTerm(raft.log, Math.min(index, logs.lastIndex(raft.log)), logTerm)
  send(raft, { kind: 'MsgAppResp', to, index, reject: true, rejectHint: hint.index, logTerm: hint.term })
}

export function handleHeartbeat(
  raft: Raft,
  { from: to, commit, read, beat, restTicks = 0 }: MessageOf<'MsgHeartbeat'>,
): void {
  commitTo(raft, commit)
  raft.restTicks = restTicks
  const { level = 0 } = raft.config
  send(raft, { kind: 'MsgHeartbeatResp', to, read, beat, ...(level > 0 && { level }) })
}

/** Tells the leader that this member's log matches up to `index`. The message is sent once those entries are durable. */
export function acknowledge(raft: Raft, to: string, index: number): void {
  sendDurably(raft, { kind: 'MsgAppResp', to, index, reject: false, rejectHint: 0, logTerm: 0 })
}

/**
 * Advances the commit index, but not past the log's end, because a heartbeat may overtake the append with the entries
 * that it commits.
 */
export function commitTo({ log }: Raft, index: number): void {
  log.commit = Math.max(log.commit, Math.min(index, logs.lastIndex(log)))
}
