/**
 * The logical clock. Time alone makes a member campaign, check its quorum, give up a leadership transfer, send
 * heartbeats, or repeat a request for a read index. `dueInTicks` says when the next of these can happen, so that the
 * host can sleep until then and report all ticks at once.
 */
import { isSoleVoter, isVoter } from './configuration.ts'
import { tickElection } from './election.ts'
import * as logs from './log.ts'
import { isQuorum } from './quorum.ts'
import { askAgain, broadcastHeartbeat } from './read-index.ts'
import { leaveJoint } from './reconfiguration.ts'
import { advanceCommit } from './replication.ts'
import { becomeFollower } from './roles.ts'
import { graceTicks, type Raft } from './state.ts'

/** Advances the clock by `count` ticks. An action that became due several times in that span happens only once. */
export function tick(raft: Raft, count: number): void {
  raft.electionElapsed += count
  raft.heartbeatElapsed += count
  if (raft.role === 'leader') return tickLeader(raft)
  tickElection(raft)
  if (raft.heartbeatElapsed < raft.timing.heartbeatTicks) return
  raft.heartbeatElapsed %= raft.timing.heartbeatTicks
  askAgain(raft)
}

/**
 * Sets the heartbeat interval of an idle leader; 0 restores the normal interval. An immediate heartbeat announces the
 * new interval, and the next quorum check waits until the followers could answer it.
 */
export function rest(raft: Raft, ticks: number): void {
  if (raft.role !== 'leader' || raft.restTicks === ticks) return
  raft.restTicks = ticks
  raft.electionElapsed = raft.heartbeatElapsed = 0
  broadcastHeartbeat(raft)
}

const leaderTiming = ({ restTicks, timing }: Raft): Raft['timing'] =>
  restTicks === 0 ? timing : { heartbeatTicks: restTicks, electionTicks: timing.electionTicks + restTicks }

function tickLeader(raft: Raft): void {
  const { electionTicks, heartbeatTicks } = leaderTiming(raft)
  if (raft.electionElapsed >= electionTicks) {
    raft.electionElapsed = 0
    if (!checkQuorum(raft)) return becomeFollower(raft, raft.term, '')
    raft.transferee = ''
    // The leader tries again to commit and to leave a joint configuration, because a learner that went out of sync no
    // longer holds commits up, and a failed leadership transfer no longer keeps the configuration joint.
    advanceCommit(raft)
    leaveJoint(raft)
  }
  if (raft.heartbeatElapsed < heartbeatTicks) return
  raft.heartbeatElapsed %= heartbeatTicks
  for (const { pendingSnapshot } of raft.progress.values())
    if (pendingSnapshot !== undefined) pendingSnapshot.idleBeats++
  broadcastHeartbeat(raft)
}

/**
 * Returns whether a quorum was active since the last check. This is Raft's CheckQuorum, which runs once per election
 * timeout.
 */
function checkQuorum(raft: Raft): boolean {
  const { progress, configuration, config, log, beatsAtCheck } = raft
  const heard = isQuorum(configuration, (member) => progress.get(member)?.recentActive === true)
  if (config.checkQuorum === false) return true
  for (const [member, each] of progress) {
    // A learner that answers, but has not stored entries that are an election timeout old, has a stuck disk and falls
    // out of sync.
    each.inSync &&= each.recentActive && each.match >= each.lastIndexAtCheck
    each.lastIndexAtCheck = logs.lastIndex(log)
    each.recentActive = member === config.self
    // A member that stopped answering may come back with an older version, so its feature level is forgotten.
    if (member !== config.self && each.beat <= beatsAtCheck) each.level = 0
  }
  raft.beatsAtCheck = raft.beats
  return heard
}

/**
 * Returns the ticks until time alone can change anything, at least 1. Returns Infinity for a leader without followers
 * and for a member without a vote: both sleep until the next event.
 */
export function dueInTicks(raft: Raft): number {
  const timing = raft.role === 'leader' ? leaderTiming(raft) : raft.timing
  const { role, electionElapsed, electionTimeout, heartbeatElapsed, configuration, config } = raft
  // After a restart, unapplied entries may make this member a voter or remove its vote, so the next tick is due at
  // once.
  if (hasUnapplied(raft)) return 1
  const nextBeat = timing.heartbeatTicks - heartbeatElapsed
  if (role === 'leader') {
    if (raft.progress.size <= 1 && raft.progress.has(config.self)) return Infinity
    return atLeastOne(Math.min(nextBeat, timing.electionTicks - electionElapsed))
  }
  const asks = raft.reading.forwarded.size > 0 ? nextBeat : Infinity
  if (!isVoter(configuration, config.self) || raft.isHalted) return atLeastOne(asks)
  // A sole voter campaigns at once, and then only waits for its own vote to be durable.
  if (isSoleVoter(configuration, config.self)) return role === 'candidate' ? Infinity : 1
  return atLeastOne(Math.min(asks, electionTimeout + graceTicks(raft) - electionElapsed))
}

const hasUnapplied = ({ log: { base, applying, commit, stable } }: Raft): boolean =>
  applying >= base.index && applying < Math.min(commit, stable)

const atLeastOne = (ticks: number): number => Math.max(1, ticks)
