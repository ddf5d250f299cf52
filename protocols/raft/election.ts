/**
 * Elections (Raft sections 5.2 and 5.4.1) with PreVote and CheckQuorum, which the product always uses:
 *
 *   follower ─timeout─▶ pre-candidate ─could win─▶ candidate ─won─▶ leader
 *      ▲                     │ lost                   │ lost           │ higher term, or no quorum for a timeout
 *      └─────────────────────┴────────────────────────┴────────────────┘
 *
 * A member that has heard its leader within an election timeout ignores requests for votes, whatever their term. So a
 * member behind a bad link cannot depose a leader that the others hear well. A leadership transfer (transfer.ts) is
 * exempt from that.
 */
import { isSoleVoter, isVoter, votersOf } from './configuration.ts'
import * as logs from './log.ts'
import type { MessageOf } from './messages.ts'
import { voteResult } from './quorum.ts'
import { becomeLeader } from './replication.ts'
import { becomeCandidate, becomeFollower, becomePreCandidate, setLeader } from './roles.ts'
import { graceTicks, type Raft, send, sendDurably } from './state.ts'

type VoteRequest = MessageOf<'MsgVote' | 'MsgPreVote'>
type VoteResponse = MessageOf<'MsgVoteResp' | 'MsgPreVoteResp'>

export function tickElection(raft: Raft): void {
  // A sole voter campaigns without waiting for a timeout, unless it is already a candidate whose own vote is being
  // written.
  const alone = isSoleVoter(raft.configuration, raft.config.self)
  const due = alone
    ? raft.role !== 'candidate'
    : raft.electionElapsed >= raft.electionTimeout + graceTicks(raft)
  // The timer keeps running while a member may not campaign. If it restarted, the member would keep ignoring other
  // candidates in favour of a leader that is gone.
  if (!due || !mayCampaign(raft)) return
  raft.electionElapsed = 0
  campaign(raft)
}

/** Campaigns now, as after an election timeout. */
export function campaign(raft: Raft): void {
  if (raft.role === 'leader' || !mayCampaign(raft)) return
  if (raft.config.preVote === false) requestVotes(raft, false)
  else requestPreVotes(raft)
}

/**
 * Campaigns because the leader transfers its leadership. There is no pre-vote, because the leader is not lost and
 * expects to be replaced.
 */
export function handleTimeoutNow(raft: Raft): void {
  if (raft.role === 'follower' && mayCampaign(raft)) requestVotes(raft, true)
}

export function forgetLeader(raft: Raft): void {
  // With lease-based reads the leader is not forgotten, because a lease is valid only while followers ignore other
  // candidates.
  if (raft.role === 'follower' && raft.config.readOnly !== 'lease-based') setLeader(raft, '')
}

/**
 * Whether this member may become a candidate. It must be a voter that can apply entries, and must have applied all
 * configuration changes that it knows to be committed. Otherwise it would count votes by an old configuration.
 */
function mayCampaign({ configuration, config, log, isHalted }: Raft): boolean {
  if (isHalted || !isVoter(configuration, config.self) || log.applying < log.base.index) return false
  const unapplied = logs.slice(log, log.applying + 1, log.commit)
  return !unapplied.some(({ kind }) => kind === 'configuration')
}

function requestPreVotes(raft: Raft): void {
  becomePreCandidate(raft)
  raft.votes.set(raft.config.self, true)
  if (voteResult(raft.configuration, raft.votes) === 'won') return requestVotes(raft, false)
  for (const to of others(raft)) send(raft, { kind: 'MsgPreVote', to, term: raft.term + 1, ...end(raft) })
}

/** Starts an election. The requests are sent, and the candidate's own vote counts, only once term and vote are durable. */
function requestVotes(raft: Raft, transfer: boolean): void {
  becomeCandidate(raft)
  for (const to of others(raft)) sendDurably(raft, { kind: 'MsgVote', to, ...end(raft), transfer })
}

/** Counts the candidate's own vote if a completed write has made it durable. */
export function countOwnVote(raft: Raft): void {
  const { role, term, writing, config } = raft
  if (role !== 'candidate' || writing.durable.term !== term || writing.durable.vote !== config.self) return
  raft.votes.set(config.self, true)
  tally(raft)
}

/** Whether a request for a vote is ignored, because this member has heard its leader recently. */
export const ignoresVotes = (raft: Raft, request: VoteRequest): boolean =>
  raft.config.checkQuorum !== false &&
  raft.leader !== '' &&
  raft.electionElapsed < raft.timing.electionTicks + graceTicks(raft) &&
  !(request.kind === 'MsgVote' && request.transfer)

/**
 * Answers a vote request of this term or, for a pre-vote, of a later one. Learners vote too: they may be voters in a
 * newer configuration.
 */
export function handleVoteRequest(raft: Raft, request: VoteRequest): void {
  const { kind, from: to, term, index, logTerm } = request
  const free = raft.vote === to || (raft.vote === '' && raft.leader === '')
  const grants =
    (free || (kind === 'MsgPreVote' && term > raft.term)) && logs.isUpToDate(raft.log, index, logTerm)
  if (kind === 'MsgPreVote') {
    if (grants) send(raft, { kind: 'MsgPreVoteResp', to, reject: false, term })
    else send(raft, { kind: 'MsgPreVoteResp', to, reject: true, ...agreed(raft) })
  } else if (grants) {
    raft.vote = to
    raft.electionElapsed = 0
    sendDurably(raft, { kind: 'MsgVoteResp', to, reject: false })
  } else {
    send(raft, { kind: 'MsgVoteResp', to, reject: true, ...agreed(raft) })
  }
}

/** Counts the answer to a vote request. `voteResult` ignores the votes of members that are not voters. */
export function handleVoteResponse(raft: Raft, response: VoteResponse): void {
  const { kind, from, term, reject } = response
  learnCommit(raft, response)
  const asked = kind === 'MsgPreVoteResp' ? 'pre-candidate' : 'candidate'
  if (raft.role !== asked || raft.votes.has(from)) return
  // A granted pre-vote carries the future term. An answer to an earlier campaign does not count.
  if (kind === 'MsgPreVoteResp' && !reject && term !== raft.term + 1) return
  raft.votes.set(from, !reject)
  tally(raft)
}

const agreed = ({ log }: Raft): { commit: number; commitTerm: number } => ({
  commit: log.commit,
  commitTerm: logs.termAt(log, log.commit) ?? 0,
})

/**
 * Adopts the commit index that a rejected vote carries (raft-rs does the same). A voter may know of more committed
 * entries than the candidate, even of its own removal. With its longer log it rejects the candidate, which would
 * otherwise never learn that it does not need this vote.
 */
function learnCommit({ role, log }: Raft, { commit = 0, commitTerm = 0 }: VoteResponse): void {
  if (role !== 'leader' && commit > log.commit && logs.matches(log, commit, commitTerm)) log.commit = commit
}

/**
 * Counts the votes again after the configuration has changed during an election. A candidate that is not a voter gives
 * up: as a leader it could not propose, and would not notice that it must step down. Any other candidate may have
 * enough votes now.
 */
export function recountVotes(raft: Raft): void {
  if (raft.role !== 'pre-candidate' && raft.role !== 'candidate') return
  if (isVoter(raft.configuration, raft.config.self)) tally(raft)
  else becomeFollower(raft, raft.term, '')
}

function tally(raft: Raft): void {
  const result = voteResult(raft.configuration, raft.votes)
  if (result === 'lost') becomeFollower(raft, raft.term, '')
  // A rejection may have revealed a configuration change; votes are counted again when that is applied.
  if (result !== 'won' || !mayCampaign(raft)) return
  if (raft.role === 'pre-candidate') requestVotes(raft, false)
  else becomeLeader(raft)
}

const others = ({ configuration, config }: Raft): string[] =>
  votersOf(configuration).filter((peer) => peer !== config.self)

const end = ({ log }: Raft): { index: number; logTerm: number } => ({
  index: logs.lastIndex(log),
  logTerm: logs.lastTerm(log),
})
