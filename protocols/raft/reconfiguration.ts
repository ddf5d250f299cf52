/**
 * Membership changes (Raft section 6): the leader proposes a change, and each member switches to the new configuration
 * when it applies the entry. confchange.ts has the rules. One change is in progress at a time. When a joint
 * configuration has `autoLeave`, the leader proposes to leave it once the entry is applied.
 */
import { LEARNERS_MAX, VOTERS_MAX } from '../limits.ts'
import { changed } from './confchange.ts'
import { decodeChange, encodeChange, isLeaveJoint, isVoter } from './configuration.ts'
import * as logs from './log.ts'
import { recountVotes } from './election.ts'
import { hasCommittedInTerm, countPositions } from './read-index.ts'
import {
  accept,
  advanceCommit,
  append,
  broadcastAppend,
  trackMembers,
  mayPropose,
  sendAppend,
} from './replication.ts'
import { becomeFollower, drawElectionTimeout } from './roles.ts'
import { type Raft, refuse } from './state.ts'
import type { ConfigurationChange } from './types.ts'

export function proposeChange(raft: Raft, token: number, change: ConfigurationChange): void {
  const data = encodeChange(change)
  if (!mayPropose(raft, token, data)) return
  if (raft.config.disableConfChangeValidation !== true) {
    // Until the leader has committed an entry of its term, an older change may still be committed, and two changes at
    // once may leave two disjoint majorities (Ongaro's bug report, 2015).
    if (!hasCommittedInTerm(raft)) return refuse(raft, token, 'no-op')
    if (raft.lastChangeIndex > raft.log.applied) return refuse(raft, token, 'change-pending')
    const fault = faultOf(raft, change)
    if (fault !== undefined) return refuse(raft, token, 'change-invalid', fault)
  }
  raft.lastChangeIndex = accept(raft, token, 'configuration', data)
  broadcastAppend(raft)
}

function faultOf({ configuration }: Raft, change: ConfigurationChange): string | undefined {
  const isJoint = configuration.votersOutgoing.length > 0
  if (isJoint && !isLeaveJoint(change)) return 'must transition out of joint config first'
  if (!isJoint && change.changes.length === 0) return 'not in joint state; refusing empty conf change'
  const outcome = changed(configuration, change)
  if ('refused' in outcome) return outcome.refused
  const { voters, learners, learnersNext } = outcome.configuration
  if (voters.length > VOTERS_MAX) return `more than ${VOTERS_MAX} voters`
  return learners.length + learnersNext.length > LEARNERS_MAX
    ? `more than ${LEARNERS_MAX} learners`
    : undefined
}

/**
 * Switches to the configuration that results from an applied entry. An invalid change has no effect, on all members
 * alike.
 */
export function switchConfiguration(raft: Raft, index: number, data: Uint8Array): void {
  const outcome = changed(raft.configuration, decodeChange(data))
  if ('refused' in outcome) return
  raft.configuration = outcome.configuration
  raft.configurations.push({ index, configuration: raft.configuration })
  if (raft.role === 'leader') return continueLeading(raft)
  // Staggered timeouts depend on the member's position among the voters.
  if (raft.timing.staggerTicks !== undefined) drawElectionTimeout(raft)
  recountVotes(raft)
}

function continueLeading(raft: Raft): void {
  const { config, configuration, log } = raft
  const isVoting = isVoter(configuration, config.self)
  if (!isVoting && config.stepDownOnRemoval !== false) return becomeFollower(raft, raft.term, '')
  if (!configuration.voters.includes(raft.transferee)) raft.transferee = ''
  // A new member counts as active until the next quorum check: otherwise adding members could make the leader step
  // down.
  trackMembers(raft, Math.max(1, logs.lastIndex(log)), true)
  if (!isVoting) return
  // Probes the new members at once. If no new entry is committed, they would otherwise wait for the next heartbeat.
  if (!advanceCommit(raft)) for (const member of raft.progress.keys()) sendAppend(raft, member, false)
  countPositions(raft)
}

/** Called when entries were applied: proposes to leave a joint configuration that has `autoLeave`. */
export function leaveJoint(raft: Raft): void {
  const { configuration, role, transferee, lastChangeIndex, log } = raft
  if (!configuration.autoLeave || role !== 'leader' || lastChangeIndex > log.applied) return
  // No entry may be added during a transfer. The next leader leaves the joint configuration, or this one after a failed
  // transfer.
  if (transferee !== '') return
  raft.lastChangeIndex = append(raft, 'configuration', new Uint8Array())
  broadcastAppend(raft)
}
