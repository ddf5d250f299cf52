/** Columns of backups, and of the rules that make them. */
import type { BackupView } from '../../rpc/operations/backups.ts'
import { DEFAULT_BACKUP_KEEP } from '../../vm/protection/protection.ts'
import type { BackupRule } from '../../vm/spec/spec-protection.ts'
import { localTime } from '../input/times.ts'
import { bytes, shownAs, view, type Views, yesNo } from './column.ts'

const backup = view<BackupView>('id', [
  'id',
  'name',
  { key: 'site', value: (v) => v.site || null },
  shownAs(localTime)('time', (v: BackupView) => v.at),
  'snapshot',
  'guest',
  yesNo('scheduled', (v) => v.isScheduled),
  bytes('size', (v) => v.bytes),
  bytes('added', (v) => v.addedBytes),
  { key: 'project', wide: true, value: (v) => v.project ?? null },
  { key: 'vm', wide: true, value: (v) => v.vm },
])

export const BACKUPS: Views = {
  backup,
  'known-backup': {
    ...backup,
    columns: [...backup.columns, ...view<{ repository: string }>('repository', ['repository']).columns],
  },
  'backup-rule': view<BackupRule & { readonly vm: string }>('to', [
    'vm',
    'to',
    'via',
    'every',
    { key: 'at', value: (v) => v.at ?? null, isSparse: true },
    { key: 'keep', value: (v) => v.keep ?? DEFAULT_BACKUP_KEEP },
    { key: 'drill', value: (v) => v.drill ?? null },
  ]),
}
