/** Columns of `status` and of the `raft` commands. */
import { humanBytes } from '../../../protocols/wording/amounts.ts'
import { printGeneration } from '../../../protocols/epoch.ts'
import type { Succession } from '../../cluster/data-folder/successor/first-logs.ts'
import type { RecoveryKeyView } from '../../rpc/operations/recovery-key.ts'
import type { Begun } from '../../cluster/data-folder/offline.ts'
import type { CutView, GroupView, HealthView, SnapshotView, StatusView } from '../../rpc/views.ts'
import { describeClock } from '../../base/clock-difference.ts'
import { humanAge, humanDuration } from '../output/human.ts'
import {
  type Column,
  count,
  list,
  mark,
  rtt,
  seen,
  shownAs,
  view,
  type Views,
  WIDE,
  yesNo,
} from './column.ts'
import { metered } from './peers.ts'
import { shownWithSites } from '../../base/text.ts'
import { TRAFFIC } from './traffic.ts'

/** Describes a Raft group: its leader, unreachable voters, and a log that cannot be written. */
function stateOfGroup({ ageMs, group, leader, missing, role, unwritable }: GroupView): string {
  const led = leader === '' ? `no leader for ${humanDuration(ageMs)}` : `led by ${leader}`
  const missed = missing.length === 0 ? '' : `, unreachable: ${missing.join(' ')}`
  return `${group} ${role}, ${led}${missed}${unwritable ? `, CANNOT WRITE: ${unwritable}` : ''}`
}

/** Describes the status endpoint. */
function endpointText({ http, httpProblem, httpReaders }: StatusView): string {
  const open = 'everyone who reaches it can read it (http.tokens is off)'
  return [http || 'off', httpReaders === 'everyone' ? open : '', httpProblem ?? '']
    .filter((text) => text !== '')
    .join(': ')
}

/** Makes a column that lists the Raft groups whose `field` reports a problem. */
function troubled(
  key: string,
  field: keyof GroupView,
  text: (group: GroupView) => string,
): Column<StatusView> {
  const groupsOf = ({ groups }: StatusView): GroupView[] => groups.filter((group) => group[field] !== '')
  return {
    key,
    value: (v) => list(groupsOf(v).map(({ group }) => group)),
    text: (v) => groupsOf(v).map(text).join('; ') || 'none',
  }
}

const generation = shownAs(printGeneration)

export const GROUPS: Views = {
  status: view<StatusView>('peer', [
    'peer',
    'site',
    yesNo('ready', (v) => v.ready),
    { key: 'removed', value: (v) => v.removed, text: (v) => v.removed || 'no' },
    {
      key: 'peers',
      value: (v) => v.peers,
      text: (v) => `${v.peersAlive} of ${v.peers} alive${v.peersAsleep ? `, ${v.peersAsleep} asleep` : ''}`,
    },
    { key: 'vms', value: (v) => v.vms, text: (v) => `${v.vmsRunning} of ${v.vms} running` },
    { key: 'jobs', value: (v) => v.jobsRunning, text: (v) => `${v.jobsRunning} running` },
    {
      key: 'images',
      value: (v) => v.room.usedBytes,
      text: ({ room: { usedBytes, keptBytes, quotaBytes } }) => {
        const kept = keptBytes > 0 ? `, ${humanBytes(keptBytes)} of it kept disks` : ''
        const quota = quotaBytes === null ? 'no quota' : `a quota of ${humanBytes(quotaBytes)}`
        return `${humanBytes(usedBytes)} of ${quota}${kept}`
      },
    },
    {
      key: 'clock',
      value: (v) => v.clockAheadMs ?? '',
      text: (v) => describeClock(v.clockAheadMs) ?? 'the same as on other peers',
    },
    { key: 'cut-off-from', value: (v) => list(v.cutOffFrom), text: (v) => list(v.cutOffFrom) || 'none' },
    {
      key: 'groups',
      value: (v) => list(v.groups.map(({ group, role }) => `${group}:${role}`)),
      text: (v) => v.groups.map(shownWithSites).map(stateOfGroup).join('; '),
    },
    troubled('damaged-logs', 'damaged', ({ group, damaged }) => `${group}: ${damaged}`),
    troubled('halted-groups', 'halted', ({ halted }) => halted),
    troubled('rivals', 'rivals', ({ group, rivals }) => `${group}: ${rivals}`),
    {
      key: 'data-folder',
      value: (v) => v.folder.state,
      text: (v) => (v.folder.why === '' ? v.folder.state : `${v.folder.state}: ${v.folder.why}`),
    },
    'driver',
    { key: 'http', value: (v) => v.http, text: endpointText },
    { key: 'up-for', value: (v) => v.uptimeMs, text: (v) => humanDuration(v.uptimeMs) },
    'version',
    'mesh',
    { key: 'id', value: (v) => v.peerId },
    metered,
    ...TRAFFIC,
  ]),
  group: view<GroupView>('group', [
    'group',
    'role',
    count('term', (v) => v.term),
    { key: 'leader', value: (v) => v.leader, text: (v) => mark(v.leader || 'none', v) },
    { key: 'voters', value: (v) => list(v.voters) },
    { key: 'learners', value: (v) => list(v.learners) },
    count('commit', (v) => v.commit),
    count('applied', (v) => v.applied),
    count('lag', (v) => v.lag),
    seen,
    { key: 'source', wide: true, value: (v) => v.source },
    { key: 'missing', wide: true, value: (v) => list(v.missing) },
    generation('generation', (v) => v.generation, { wide: true, right: true }),
    { key: 'rivals', wide: true, value: (v) => v.rivals },
    count('last', (v) => v.lastIndex, WIDE),
    count('snapshot', (v) => v.snapshotIndex, WIDE),
    count('level', (v) => v.level, WIDE),
    { key: 'halted', wide: true, value: (v) => v.halted },
  ]),
  'raft-cut': view<CutView>('failure', [
    'failure',
    { key: 'voters', value: (v) => `${v.lost}/${v.voters}`, text: (v) => `${v.lost} of ${v.voters}` },
    'result',
  ]),
  'raft-health': view<HealthView>('peer', [
    'peer',
    'kind',
    'role',
    'verdict',
    count('match', (v) => v.match),
    count('lag', (v) => v.lag),
    {
      key: 'contact',
      right: true,
      value: (v) => v.lastContactMs,
      text: (v) => (v.lastContactMs === null ? 'never' : humanAge(v.lastContactMs)),
    },
    rtt,
    seen,
    { key: 'group', wide: true, value: (v) => v.group },
    yesNo('reachable', (v) => v.reachable, WIDE),
    { key: 'member', wide: true, value: (v) => v.member },
    { key: 'level', wide: true, right: true, value: (v) => v.level ?? null },
  ]),
  'raft-confirmation': view<NonNullable<StatusView['unconfirmedRecovery']>>('generation', [
    'generation',
    'by',
  ]),
  'recovery-key': view<RecoveryKeyView>('fingerprint', ['fingerprint', 'key', 'by', 'at']),
  succession: view<Succession>('peer', ['mesh', 'site', 'peer']),
  'raft-snapshot': view<SnapshotView>('path', [
    'group',
    'index',
    'term',
    generation('generation', (v) => v.generation),
    { key: 'voters', value: (v) => list(v.voters) },
    { key: 'bytes', value: (v) => v.bytes, text: (v) => humanBytes(v.bytes) },
    'path',
  ]),
  'raft-generation': view<Begun>('group', [
    'group',
    { key: 'generation', value: (v) => v.generation, text: (v) => v.generationName },
    'index',
    { key: 'voter', value: (v) => v.peer },
    { key: 'lost', value: (v) => list(v.lost) },
    { key: 'to-confirm', value: (v) => list(v.claims), text: (v) => list(v.claims) || 'none' },
  ]),
}
