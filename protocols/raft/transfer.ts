/**
 * Leadership transfer (Raft thesis 3.10):
 *
 *   leader ──MsgTimeoutNow, as soon as the voter has its whole log──▶ voter ──MsgVote without pre-vote──▶ all members,
 *                                                                          which answer although they hear the leader
 *
 * The leader refuses proposals during a transfer, so that the voter can catch up. If no other member leads within an
 * election timeout, or the voter loses its vote, the leader continues.
 */
import * as logs from './log.ts'
import type { MemberId } from './member.ts'
import { sendAppend } from './replication.ts'
import { type Raft, refuse, send } from './state.ts'

export function transfer(raft: Raft, to: MemberId, token?: number): void {
  const { role, leader } = raft
  const refused = (why: 'not-leader' | 'not-voter'): void => {
    if (token !== undefined) refuse(raft, token, why)
  }
  if (role === 'leader') return startTransfer(raft, to) ? undefined : refused('not-voter')
  if (leader === '') return refused('not-leader')
  send(raft, { kind: 'MsgTransferLeader', to: leader, transferee: to })
}

/**
 * Starts a leadership transfer at the leader.
 * @returns False when `to` cannot lead.
 */
function startTransfer(raft: Raft, to: MemberId): boolean {
  const { configuration, progress, transferee, config, log } = raft
  const theirs = progress.get(to)
  if (theirs === undefined || configuration.learners.includes(to)) return false
  if (transferee === to) return true
  raft.transferee = ''
  if (to === config.self) return true
  // The timer is reset so that the leadership transfer ends with the next quorum check, one election timeout from now.
  raft.electionElapsed = 0
  raft.transferee = to
  if (theirs.match === logs.lastIndex(log)) send(raft, { kind: 'MsgTimeoutNow', to })
  else sendAppend(raft, to)
  return true
}
