/** The transitions between roles, except to leader (replication.ts): what each resets, and what it keeps. */
import type { MemberId } from './member.ts'
import { failReads } from './read-index.ts'
import type { Raft } from './state.ts'

export function becomeFollower(raft: Raft, term: number, leader: MemberId): void {
  const changed = term !== raft.term || leader !== raft.leader || raft.role !== 'follower'
  if (term !== raft.term) raft.vote = ''
  raft.term = term
  enter(raft, 'follower', leader)
  if (changed) failReads(raft)
}

/**
 * Enters the pre-vote phase, in which the member asks whether it could win an election. Term, vote and timer are
 * unchanged, so a failed attempt disturbs no leader and writes nothing.
 */
export function becomePreCandidate(raft: Raft): void {
  raft.role = 'pre-candidate'
  raft.leader = ''
  raft.restTicks = 0
  raft.votes.clear()
  failReads(raft)
}

/** Records which other member leads this term, or with '' that no leader is known. The election timer keeps running. */
export function setLeader(raft: Raft, leader: MemberId): void {
  if (raft.leader === leader) return
  raft.leader = leader
  raft.restTicks = 0
  // A staggered timeout depends on which member leads, so it is computed again. A random timeout is kept.
  if (raft.timing.staggerTicks !== undefined) drawElectionTimeout(raft)
  failReads(raft)
}

export function becomeCandidate(raft: Raft): void {
  raft.term += 1
  raft.vote = raft.config.self
  enter(raft, 'candidate', '')
  failReads(raft)
}

export function enter(raft: Raft, role: Raft['role'], leader: MemberId): void {
  raft.role = role
  raft.leader = leader
  raft.votes.clear()
  raft.progress.clear()
  raft.uncommittedBytes = 0
  raft.transferee = ''
  raft.heartbeatElapsed = 0
  raft.restTicks = 0
  resetElectionTimer(raft)
}

/**
 * Restarts the election timer with a new timeout, so that two candidates that split the vote once do not split it
 * again.
 */
function resetElectionTimer(raft: Raft): void {
  raft.electionElapsed = 0
  drawElectionTimeout(raft)
}

/**
 * Chooses the election timeout, which is random by default, as in the Raft paper. If the group has agreed on a stagger,
 * the followers of a leader campaign in order of their ids instead. The second follower then hears from the first
 * before its own timeout ends, so votes are seldom split. A member whose campaign has failed uses random timeouts.
 */
export function drawElectionTimeout(raft: Raft): void {
  const { config, configuration, leader, role, timing } = raft
  const { electionTicks, staggerTicks } = timing
  const line = configuration.voters.filter((voter) => voter !== leader)
  const place = role === 'follower' && leader !== '' ? line.indexOf(config.self) : -1
  raft.electionTimeout =
    staggerTicks !== undefined && place >= 0
      ? electionTicks + place * staggerTicks
      : electionTicks + Math.floor(config.dice() * electionTicks)
}
