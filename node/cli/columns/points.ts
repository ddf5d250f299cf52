/** Columns of recovery points, and of the rules that make them. */
import type { FileEntry } from '../../drivers/point-files.ts'
import type { PointView } from '../../rpc/operations/points.ts'
import type { RecoveryResult, VmRecovery } from '../../rpc/operations/lost-site.ts'
import type { Answer } from '../../rpc/operations.ts'
import type { BackupRule } from '../../vm/spec/spec-protection.ts'
import {
  captureMsOf,
  DEFAULT_BACKUP_KEEP,
  DEFAULT_KEEP,
  DEFAULT_RPO,
  isSynchronous,
} from '../../vm/protection/protection.ts'
import type { ReplicaView } from '../../rpc/operations/replicas.ts'
import { humanDuration } from '../output/human.ts'
import { localTime } from '../input/times.ts'
import { bytes, count, list, shownAs, view, type Views, WIDE, yesNo } from './column.ts'

/** A VM in the dry run of `site evacuate` or `site return`. `why` says why the VM would stay. */
export type SiteMove = Answer<'site.return'>['vms'][number] & {
  readonly to: string
  readonly wireBytes: number | null
  readonly why: string
}

const at = shownAs(localTime)('time', (v: PointView) => v.at)
const holders = { key: 'holders', value: (v: PointView) => list(v.holders) }
const size = bytes('size', (v: PointView) => v.bytes, WIDE)

const duration = shownAs(humanDuration)

/**
 * Returns whether a protection rule makes recovery points. A synchronous rule counts only with an explicit interval,
 * because the command cannot tell whether its replica is at another site and so needs points.
 */
const describeBackups = ({ at, drill, every, keep = DEFAULT_BACKUP_KEEP, to, via }: BackupRule): string =>
  `${to} via ${via}, every ${every}${at ? ` at ${at}` : ''}, keep ${keep}${drill ? `, drill ${drill}` : ''}`

const hasPoints = (rule: Partial<Answer<'site.protect'>>): boolean =>
  (isSynchronous(rule) ? (rule.every ?? rule.remoteRpo) : captureMsOf(rule)) !== undefined

export const POINTS: Views = {
  point: view<PointView>('id', [
    'id',
    at,
    'cause',
    'snapshot',
    'guest',
    holders,
    size,
    { key: 'epoch', wide: true, value: (v) => v.epoch },
  ]),
  snapshot: view<PointView & { readonly branch?: string }>('snapshot', [
    { key: 'snapshot', value: (v) => v.snapshot, text: (v) => `${v.branch ?? ''}${v.snapshot || v.id}` },
    yesNo('current', (v) => v.isCurrent),
    at,
    'guest',
    yesNo('memory', (v) => v.hasMemory),
    bytes('frees', (v) => v.freesBytes ?? null),
    holders,
    'description',
    size,
    { key: 'parent', wide: true, value: (v) => v.parent },
    { key: 'id', wide: true, value: (v) => v.id },
  ]),
  failover: view<Answer<'vm.failover.plan'>>('name', [
    'name',
    'site',
    'host',
    'mode',
    'to',
    { key: 'point', value: (v) => v.point.id },
    shownAs(localTime)('time', (v) => v.point.at),
    { key: 'holders', value: (v) => list(v.point.holders) },
    {
      key: 'lost',
      value: (v) => v.lostMs,
      text: (v) => (v.isCopy === true ? 'unknown' : humanDuration(v.lostMs)),
    },
  ]),
  'recovery-step': view<VmRecovery>('name', [
    'name',
    'state',
    'as',
    'to',
    { key: 'time', value: (v) => v.point?.at ?? null, text: (v) => (v.point ? localTime(v.point.at) : '-') },
    duration('loses', (v) => v.lostMs),
    'why',
  ]),
  'site-move': view<SiteMove>('name', [
    'name',
    'site',
    'as',
    'to',
    bytes('sends', (v) => v.wireBytes),
    'why',
  ]),
  'recovery-result': view<RecoveryResult>('name', [
    'name',
    'outcome',
    'on',
    { key: 'time', value: (v) => v.time, text: (v) => (v.time ? localTime(v.time) : '-') },
    duration('lost', (v) => v.lostMs),
    duration('took', (v) => v.tookMs),
    'detail',
  ]),
  replica: view<ReplicaView>('vm', [
    'name',
    'site',
    count('points', (v) => v.points),
    shownAs(localTime)('oldest', (v) => v.oldest),
    shownAs(localTime)('newest', (v) => v.newest),
    { key: 'id', wide: true, value: (v) => v.vm },
  ]),
  file: view<FileEntry>('name', [
    'type',
    'mode',
    'owner',
    bytes('size', (v) => v.bytes),
    shownAs(localTime)('modified', (v) => v.modified),
    'name',
    'target',
  ]),
  'saved-file': view<{ path: string; bytes: number | null }>('path', ['path', bytes('size', (v) => v.bytes)]),
  protection: view<Partial<Answer<'site.protect'>> & { readonly vm?: string; readonly failover?: string }>(
    (v) => v.vm ?? v.site ?? '',
    [
      { key: 'for', value: (v) => v.vm ?? `site ${v.site}` },
      { key: 'every', value: (v) => v.every ?? null },
      { key: 'keep', value: (v) => v.keep ?? (hasPoints(v) ? DEFAULT_KEEP : null) },
      { key: 'replicas', value: (v) => list(v.replicas ?? []) || null },
      { key: 'rpo', value: (v) => v.rpo ?? (v.replicas?.length ? DEFAULT_RPO : null) },
      { key: 'remote-rpo', wide: true, isSparse: true, value: (v) => v.remoteRpo ?? null },
      { key: 'failover', wide: true, isSparse: true, value: (v) => v.failover ?? null },
      {
        key: 'backups',
        wide: true,
        isSparse: true,
        value: (v) => (v.site && v.backups?.map(describeBackups).join('; ')) || null,
      },
    ],
  ),
}
