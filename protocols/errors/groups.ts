/** The errors of Raft groups, and of the changes that are proposed to them. */
import { span } from '../wording/amounts.ts'
import type { Words } from '../wording/phrases.ts'
import { many } from '../wording/plural.ts'
import { row } from './row.ts'

export const GROUP_ERRORS = {
  RATE_LIMITED: row<{ what: Words; retryAfterMs: number }>({
    retry: true,
    exit: 3,
    say: (f) => `too many ${f.what}; try again in ${span(f.retryAfterMs)}`,
    next: (f) =>
      f.what === 'join tokens' ? 'godwit token revoke ID, for tokens that nobody needs' : undefined,
  }),
  NO_LEADER: row<{ group: string; afterMs: number; next?: string }>({
    retry: true,
    exit: 4,
    say: (f) =>
      `group ${f.group} has ${f.afterMs === 0 ? 'no leader' : `had no leader for ${span(f.afterMs)}`}`,
    next: (f) => f.next ?? `godwit raft health --group ${f.group}`,
  }),
  /** `pending` means that the command is in a log, and may be committed later. */
  NO_QUORUM: row<{ group: string; voters: number; missing: string[]; afterMs: number; pending: boolean }>({
    retry: true,
    exit: 4,
    say: (f) =>
      `group ${f.group} has no quorum: of its ${many(f.voters, 'voter')}, these are unreachable: ${f.missing.join(', ')}` +
      (f.pending ? '; the command may still be carried out' : ''),
    next: (f) =>
      `start one of them again (godwit raft health --group ${f.group}); ` +
      (f.voters === 1 && f.group.startsWith('site/')
        ? `to take over its VMs: godwit vm failover --host ${f.missing[0]} --dry-run; `
        : '') +
      `if they are lost for good: godwit raft recover --group ${f.group} --dry-run`,
  }),
  UNCERTAIN: row<{ vm: string; group: string; host: string }>({
    retry: true,
    exit: 4,
    say: (f) =>
      `${f.vm} may run on ${f.host || 'another host'}, which has not reported all its VMs since group ${f.group} was recovered`,
    next: () =>
      'godwit peer list; if that host is lost for good, or does not have the VM: godwit job cancel JOB --force',
  }),
  NOT_LEADER: row<{ group: string; leader: string }>({
    retry: true,
    exit: 4,
    say: (f) => `the leader of group ${f.group} is ${f.leader}`,
  }),
  NOT_VOTER: row<{ group: string; peer: string; choices: string[] }>({
    retry: false,
    exit: 4,
    say: (f) => `${f.peer} has no vote in group ${f.group}; its voters are ${f.choices.join(', ')}`,
    next: (f) => `godwit raft transfer --group ${f.group} --to ${f.choices[0] ?? 'VOTER'}`,
  }),
  PROPOSAL_DROPPED: row<{ group: string; why: Words }>({
    retry: true,
    exit: 4,
    say: (f) => `group ${f.group} dropped the change: ${f.why}`,
  }),
  /** `check` is a command for the operator, such as `godwit vm show web`. Its output tells whether the change was made. */
  // This failure must not be retried, because a second proposal could carry the change out twice.
  OUTCOME_UNKNOWN: row<{ group: string; why: string; check?: string }>({
    retry: false,
    exit: 4,
    say: (f) => `group ${f.group} may have carried out the change: ${f.why}`,
    next: (f) => `${f.check ?? 'godwit raft list'}, and look at the result before you repeat the command`,
  }),
  SESSION_EXPIRED: row<{ group: string; session: number }>({
    retry: true,
    exit: 4,
    say: (f) => `session ${f.session} of group ${f.group} has expired; the change was not carried out`,
  }),
  // Replicated state holds this text, so it must be the same in every version.
  COMMAND_UNREADABLE: row({
    retry: false,
    exit: 1,
    say: () => 'the group does not read the command: it is none, or belongs to a feature that is not on',
  }),
  FEATURE_OFF: row<{ feature: string; group: string; lacking: string[] }>({
    retry: true,
    exit: 4,
    say: (f) =>
      `group ${f.group} cannot use ${f.feature} yet; ` +
      (f.lacking.length === 0
        ? 'one of its members runs an older godwit or is unreachable'
        : `members that run an older godwit, have raft.levelMax or are unreachable: ${f.lacking.join(', ')}`),
    next: (f) => `godwit raft health --group ${f.group}`,
  }),
  FEATURE_UNKNOWN: row<{ level: number; known: number }>({
    retry: false,
    exit: 2,
    say: (f) => `the group needs feature level ${f.level}; this godwit supports levels up to ${f.known}`,
    next: () => 'install a newer godwit',
  }),
  STALE: row<{ what: Words; expected: Words; found: Words }>({
    retry: true,
    exit: 4,
    say: (f) => `${f.what} has changed: ${f.found}, not ${f.expected}`,
  }),
}
