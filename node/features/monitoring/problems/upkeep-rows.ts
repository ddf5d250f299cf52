/**
 * Defines the problems of this peer that are not urgent: its quota, its status page, its clock, and groups that were
 * recovered twice.
 */
import { describeClock } from '../../../base/clock-difference.ts'
import type { GroupView } from '../../../rpc/views.ts'
import { PRUNE } from './host-remedies.ts'
import { row, sentence, thisPeer } from './row.ts'

const QUOTA_SHARE_MAX = 0.95

export const UPKEEP_ROWS = {
  'full-quota': row<number>({
    level: 'watch',
    of: ({ status: { room } }) => {
      const share = room.usedBytes / (room.quotaBytes ?? Infinity)
      return share >= QUOTA_SHARE_MAX ? [share] : []
    },
    title: (_, { status }) => `${status.peer} has little room for images`,
    text: ([share]) =>
      `${Math.min(100, Math.round(share * 100))} % of their quota are in use. Moves to this host may be refused.`,
    on: thisPeer,
    ...PRUNE,
  }),
  'bad-certificate': row<string>({
    level: 'watch',
    of: ({ status }) => [status.httpProblem].filter(Boolean),
    title: (_, { status }) => `The status page of ${status.peer} has trouble with its certificate`,
    text: ([why], known) => sentence(why, known),
    on: thisPeer,
    next: () => ['godwit', 'config', 'show', '--origin'],
    does: () => 'see which files it uses',
  }),
  'wrong-clock': row<string>({
    level: 'watch',
    of: ({ status }) => [describeClock(status.clockAheadMs) ?? ''].filter(Boolean),
    title: ([how], { status }) => `The clock of ${status.peer} is ${how}`,
    text: () => 'Join tokens expire by it, and logs have its time.',
    on: thisPeer,
    next: () => ['timedatectl'],
    does: () => 'see whether it is synchronised',
  }),
  'rival-groups': row<GroupView>({
    level: 'watch',
    of: ({ status }) => status.groups.filter(({ rivals }) => rivals !== ''),
    title: ([{ group }]) => `Group ${group} was recovered more than once`,
    text: ([{ rivals }], known) => sentence(rivals, known),
    next: () => ['godwit', 'raft', 'list', '-o', 'wide'],
    does: () => 'see its generations',
  }),
}
