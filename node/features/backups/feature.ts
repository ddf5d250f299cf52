/**
 * Registers the backups feature. A backup is a recovery point in a repository outside the mesh. The code calls the
 * repository's folder or bucket its *place* (storage/backup/ has the format). Start with create.ts and restore.ts.
 * schedule.ts runs backups and drills by a VM's rule.
 */
import type { Feature } from '../../toolkit/feature.ts'
import { BACKUP_COVERAGE } from './coverage.ts'
import { BACKUP_CREATION } from './create.ts'
import { BACKUP_DRILL } from './drill.ts'
import { BACKUP_FILES } from './files.ts'
import { FINDING_REPORTS, TELLING_FINDINGS } from './finding-reports.ts'
import { BACKUP_PING_SETTINGS, BACKUP_PINGS } from './pings.ts'
import { BACKUP_RESTORE, resumeRestore } from './restore.ts'
import { BACKUP_REVIVAL } from './revival.ts'
import { BACKUP_REQUESTS, BACKUP_SCHEDULE, SCHEDULED_BACKUPS } from './schedule.ts'
import { BACKUP_SHARES, BACKUP_SHARING } from './sharing.ts'
import { BACKUP_UPKEEP } from './upkeep.ts'
import { BACKUP_VERIFICATION } from './verify.ts'
import { VOLUME_RECOVERY } from './volume-recovery.ts'
import type { Context } from './context.ts'

export const FEATURE = {
  handlers: {
    ...BACKUP_COVERAGE,
    ...BACKUP_CREATION,
    ...BACKUP_DRILL,
    ...BACKUP_FILES,
    ...BACKUP_PING_SETTINGS,
    ...BACKUP_RESTORE,
    ...BACKUP_REVIVAL,
    ...BACKUP_SCHEDULE,
    ...BACKUP_SHARES,
    ...BACKUP_UPKEEP,
    ...BACKUP_VERIFICATION,
    ...FINDING_REPORTS,
    ...VOLUME_RECOVERY,
  },
  loops: [BACKUP_PINGS, BACKUP_REQUESTS, BACKUP_SHARING, SCHEDULED_BACKUPS, TELLING_FINDINGS],
  interruptedJobs: { 'backup-restore': resumeRestore },
} satisfies Feature<Context>
