/**
 * Adds committed entries to a log, whichever peer they come from. Peers outside a group, and members that hear no
 * leader, follow the log in this way (protocols/follow/). The result is an ordinary member's log, so a peer that
 * becomes a member continues with it.
 *
 * This is safe because a committed entry is in the log of every later leader (leader completeness), so a different
 * entry in its place here was never committed. Nothing is acknowledged and no vote is given. The term rises to the
 * entries' term, as with a message of that term.
 */
import * as logs from './log.ts'
import { becomeFollower } from './roles.ts'
import { replaceBySnapshot } from './snapshot.ts'
import type { Raft } from './state.ts'
import type { Entry, Snapshot } from './types.ts'
import { appendToLog } from './writes.ts'

/** Appends consecutive committed entries. Entries that are already known, or that follow a gap, change nothing. */
export function learn(raft: Raft, entries: readonly Entry[]): void {
  const { log } = raft
  const news = entries.filter(({ index }) => index > log.commit)
  const last = news.at(-1)
  if (last === undefined || news[0]?.index !== log.commit + 1) return
  if (!raiseTerm(raft, last.term)) return
  const conflict = logs.findConflict(log, news)
  if (conflict !== undefined) appendToLog(raft, news.slice(conflict - log.commit - 1))
  log.commit = last.index
}

/** Replaces the log by a snapshot. If the log already has the snapshot's last entry, only the commit index advances. */
export function learnSnapshot(raft: Raft, snapshot: Snapshot): void {
  const { log } = raft
  const { index, term } = snapshot
  if (index <= log.commit || !raiseTerm(raft, term)) return
  if (logs.matches(log, index, term)) log.commit = index
  else replaceBySnapshot(raft, snapshot)
}

/**
 * Raises this member's term to `term`. Returns false if this member leads that term or a later one, because a leader
 * has all committed entries and its log is append-only.
 */
function raiseTerm(raft: Raft, term: number): boolean {
  if (term > raft.term) becomeFollower(raft, term, '')
  return raft.role !== 'leader'
}
