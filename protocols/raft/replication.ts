/**
 * The leader's side of replication (Raft section 5.3): it appends entries, sends them, and decides which are committed.
 * Entries are sent before they are durable here; the leader counts itself, like any member, only when they are.
 *
 * A site of two hosts has one voter and one learner (design.md, section 2). There the leader commits an entry only when
 * every learner that is *in sync* has it as well. A learner falls out of sync when it was silent for an election
 * timeout, took longer than an election timeout to store an entry, or lost its connection. It is in sync again when it
 * has all committed entries, or all that existed an election timeout ago.
 */
import {
  INFLIGHT_APPEND_BYTES_MAX,
  INFLIGHT_APPENDS_MAX,
  PROPOSAL_BYTES_MAX,
  PROPOSALS_MAX,
  UNCOMMITTED_BYTES_MAX,
} from '../limits.ts'
import { isSoleVoter, membersOf } from './configuration.ts'
import * as logs from './log.ts'
import type { MemberId } from './member.ts'
import type { MessageOf } from './messages.ts'
import * as flow from './progress.ts'
import { committedIndex } from './quorum.ts'
import { acknowledgePosition, releasePostponed } from './read-index.ts'
import { enter } from './roles.ts'
import { resumeSnapshot, startSnapshot } from './snapshot.ts'
import { type Raft, refuse, send } from './state.ts'
import type { Entry, Proposal } from './types.ts'
import { appendToLog } from './writes.ts'

export function becomeLeader(raft: Raft): void {
  enter(raft, 'leader', raft.config.self)
  const last = logs.lastIndex(raft.log)
  // Configuration changes in the log may still be committed. No other change may be proposed until they are applied.
  raft.lastChangeIndex = last
  trackMembers(raft, last + 1, false)
  // The leader appends an empty entry of the new term. Committing it commits all entries before it (section 8).
  append(raft, 'normal', new Uint8Array())
  broadcastAppend(raft)
}

/**
 * Makes the leader track the progress of exactly the members of the current configuration, in order of their ids. For
 * new members, `next` is the first index to probe, and `active` says whether they count as active until the next quorum
 * check.
 */
export function trackMembers(raft: Raft, next: number, active: boolean): void {
  const { config, configuration, progress } = raft
  const known = new Map(progress)
  const {
    maxInflightMsgs: messages = INFLIGHT_APPENDS_MAX,
    maxInflightBytes: bytes = INFLIGHT_APPEND_BYTES_MAX,
  } = config
  progress.clear()
  for (const member of membersOf(configuration)) {
    progress.set(member, known.get(member) ?? flow.newProgress(next, active, { messages, bytes }))
  }
  const own = progress.get(config.self)
  if (own?.state === 'probe') flow.becomeReplicate(own)
  if (own !== undefined) Object.assign(own, { recentActive: true, level: config.level ?? 0 })
  countOwn(raft)
}

/**
 * Appends the acceptable proposals and sends them to each follower in one message. Entries that exceed the size of a
 * message are sent as the follower answers.
 */
export function propose(raft: Raft, proposals: readonly Proposal[]): void {
  let taken = 0
  for (const { token, data } of proposals) {
    if (!mayPropose(raft, token, data)) continue
    accept(raft, token, 'normal', data)
    taken++
  }
  if (taken > 0) broadcastAppend(raft)
}

/** Returns whether the leader can accept a proposal. If it cannot, emits a refusal with the reason. */
export function mayPropose(raft: Raft, token: number, data: Uint8Array): boolean {
  const why = whyNot(raft, data)
  if (why !== undefined) refuse(raft, token, why)
  return why === undefined
}

function whyNot(
  raft: Raft,
  data: Uint8Array,
): 'not-leader' | 'transferring' | 'too-large' | 'busy' | undefined {
  // A leader that was removed leads only until it hears from its successor.
  if (raft.role !== 'leader' || !raft.progress.has(raft.config.self)) return 'not-leader'
  if (raft.transferee !== '') return 'transferring'
  if (data.length > PROPOSAL_BYTES_MAX) return 'too-large'
  return isBusy(raft, data.length) ? 'busy' : undefined
}

/**
 * Returns whether too many entries or bytes are uncommitted to accept a proposal. The byte limit does not apply while
 * no bytes are uncommitted, so that a large proposal cannot be blocked for ever. Nor does it apply to a proposal
 * without data, which leaves a joint configuration.
 */
function isBusy({ log, uncommittedBytes }: Raft, bytes: number): boolean {
  if (logs.lastIndex(log) - log.commit >= PROPOSALS_MAX) return true
  return uncommittedBytes > 0 && bytes > 0 && uncommittedBytes + bytes > UNCOMMITTED_BYTES_MAX
}

/**
 * Appends an accepted proposal without sending it.
 * @returns Its index.
 */
export function accept(raft: Raft, token: number, kind: Entry['kind'], data: Uint8Array): number {
  const index = append(raft, kind, data)
  raft.out.answers.push({ kind: 'proposed', token, index, term: raft.term })
  return index
}

export function append(raft: Raft, kind: Entry['kind'], data: Uint8Array): number {
  const index = logs.lastIndex(raft.log) + 1
  appendToLog(raft, [{ kind, term: raft.term, index, data }])
  raft.uncommittedBytes += data.length
  return index
}

/**
 * Subtracts applied entries from the leader's uncommitted bytes. Entries count until they are applied, so that a slow
 * state machine slows its clients down.
 */
export function countApplied(raft: Raft, from: number, to: number): void {
  if (raft.role !== 'leader') return
  const bytes = logs.slice(raft.log, from, to).reduce((sum, { data }) => sum + data.length, 0)
  // The result is clamped at 0, because entries of earlier leaders were never added to `uncommittedBytes`.
  raft.uncommittedBytes = Math.max(0, raft.uncommittedBytes - bytes)
}

export function broadcastAppend(raft: Raft): void {
  for (const member of raft.progress.keys()) sendAppend(raft, member)
}

/**
 * Sends a member its next entries, or a snapshot if they are compacted. With `ifEmpty`, it also sends a message without
 * entries, which carries the commit index.
 * @returns Whether a message was sent.
 */
export function sendAppend(raft: Raft, to: MemberId, ifEmpty = true): boolean {
  const progress = raft.progress.get(to)
  if (to === raft.config.self || progress === undefined || flow.isPaused(progress)) return false
  const { log, config } = raft
  const index = progress.next - 1
  const logTerm = logs.termAt(log, index)
  if (logTerm === undefined) return startSnapshot(raft, to, progress)
  // A full window lets one empty message through for each heartbeat: its answer shows whether the entries arrived.
  const full = progress.state === 'replicate' && flow.isFull(progress)
  const entries = full ? [] : logs.page(log, progress.next, config.maxSizePerMsg)
  if (entries.length === 0 && !ifEmpty) return false
  send(raft, {
    kind: 'MsgApp',
    to,
    index,
    logTerm,
    entries: entries.map(({ term, kind, data }) => ({ term, kind, data })),
    commit: log.commit,
  })
  const bytes = entries.reduce((sum, { data }) => sum + data.length, 0)
  flow.sentEntries(progress, entries.length, index + entries.length, bytes)
  progress.sentCommit = log.commit
  return true
}

export function handleAppendResponse(raft: Raft, message: MessageOf<'MsgAppResp'>): void {
  const { from, index } = message
  const progress = raft.progress.get(from)
  if (progress === undefined) return
  progress.recentActive = true
  if (message.reject) return handleRejection(raft, progress, message)

  const isNews = flow.maybeUpdate(progress, index)
  if (progress.match >= raft.log.commit || keepsUp(progress)) progress.inSync = true
  if (!isNews && !(progress.state === 'probe' && progress.match === index)) return
  matched(raft, progress, index)
  if (!advanceCommit(raft) && flow.canBumpCommit(progress, raft.log.commit)) sendAppend(raft, from)
  while (sendAppend(raft, from, false)) continue
  if (from === raft.transferee && progress.match === logs.lastIndex(raft.log)) {
    send(raft, { kind: 'MsgTimeoutNow', to: from })
  }
}

/**
 * Returns whether a member has all entries that existed at the last quorum check. That is enough to become in sync, as
 * it is to stay in sync, because in a busy group a member never has the newest entry.
 */
const keepsUp = ({ match, lastIndexAtCheck }: flow.Progress): boolean =>
  lastIndexAtCheck > 0 && match >= lastIndexAtCheck

/**
 * Records that a follower's log matches at `index`. From then on, the leader sends it entries without waiting for
 * answers.
 */
function matched({ log }: Raft, progress: flow.Progress, index: number): void {
  if (progress.state === 'replicate') return flow.freeInflight(progress, index)
  const { pendingSnapshot: pending } = progress
  // Entries of another leader may have brought the follower past the snapshot that is being sent.
  if (pending !== undefined && progress.match < Math.min(pending.snapshot.index, log.base.index)) return
  flow.becomeReplicate(progress)
}

/**
 * Retries a rejected append at a lower index. Both sides skip all entries of terms that cannot match, so one round trip
 * is enough for each term.
 */
function handleRejection(raft: Raft, progress: flow.Progress, message: MessageOf<'MsgAppResp'>): void {
  const { index, rejectHint, logTerm, from } = message
  const hint = logTerm > 0 ? logs.findConflictByTerm(raft.log, rejectHint, logTerm).index : rejectHint
  if (!flow.maybeDecrease(progress, index, hint)) return
  if (progress.state === 'replicate') flow.becomeProbe(progress)
  sendAppend(raft, from)
}

export function handleHeartbeatResponse(raft: Raft, message: MessageOf<'MsgHeartbeatResp'>): void {
  const { from, read } = message
  const progress = raft.progress.get(from)
  if (progress === undefined) return
  progress.recentActive = true
  noteLevel(raft, progress, message)
  progress.paused = false
  if (progress.pendingSnapshot !== undefined) resumeSnapshot(raft, from, progress.pendingSnapshot)
  // Sending another append reveals lost appends, which the follower never saw and so cannot reject.
  else if (progress.match < logs.lastIndex(raft.log) || progress.state === 'probe') sendAppend(raft, from)
  acknowledgePosition(raft, from, read)
}

/**
 * Records the feature level that a member reports. A late answer may carry the level from before a restart with an
 * older version, and raising the group to that level would halt the member (features.ts). So an answer counts only if
 * its heartbeat is newer than both the last answered heartbeat and the last quorum check.
 */
function noteLevel(
  { beatsAtCheck }: Raft,
  progress: flow.Progress,
  { beat, level = 0 }: MessageOf<'MsgHeartbeatResp'>,
): void {
  if (beat > Math.max(progress.beat, beatsAtCheck)) Object.assign(progress, { beat, level })
}

/** Handles the loss of the connection to a member, which also loses all messages in flight. */
export function handleUnreachable(raft: Raft, member: MemberId): void {
  const progress = raft.progress.get(member)
  if (progress === undefined) return
  if (progress.state === 'replicate') flow.becomeProbe(progress)
  // The snapshot resumes from the last acknowledged part when the member next answers a heartbeat.
  if (progress.pendingSnapshot !== undefined) progress.pendingSnapshot.idleBeats = Infinity
  progress.inSync = false
  advanceCommit(raft)
}

/**
 * Handles the report that a snapshot sent outside Raft has arrived or failed. The leader then waits for the member's
 * next message.
 */
export function handleSnapshotReport(raft: Raft, member: MemberId, finished: boolean): void {
  const progress = raft.progress.get(member)
  if (progress?.pendingSnapshot === undefined) return
  flow.becomeProbe(progress, finished ? progress.pendingSnapshot.snapshot.index : 0)
  progress.paused = true
}

/** Counts the leader's own log toward the quorum after one of its writes has become durable. */
export function handleOwnWrite(raft: Raft): void {
  if (raft.role !== 'leader') return
  countOwn(raft)
  advanceCommit(raft)
}

function countOwn({ progress, config, log }: Raft): void {
  const own = progress.get(config.self)
  if (own !== undefined && flow.maybeUpdate(own, log.stable) && own.state === 'probe')
    flow.becomeReplicate(own)
}

/**
 * Commits the entries that a quorum has stored, and tells all members.
 * @returns Whether the commit index moved.
 */
export function advanceCommit(raft: Raft): boolean {
  const { log, term } = raft
  const index = committable(raft)
  // Only entries of the present term are committed by counting; earlier entries are committed with them (section
  // 5.4.2).
  if (index <= log.commit || logs.termAt(log, index) !== term) return false
  log.commit = index
  releasePostponed(raft)
  broadcastAppend(raft)
  return true
}

function committable({ config, configuration, progress }: Raft): number {
  const index = committedIndex(configuration, (member) => progress.get(member)?.match ?? 0)
  if (config.heldForLearner !== true || !isSoleVoter(configuration, config.self)) return index
  const held = configuration.learners.map((learner) => progress.get(learner)).filter((each) => each?.inSync)
  return Math.min(index, ...held.map((each) => each?.match ?? 0))
}
