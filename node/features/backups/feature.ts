/** TODO: what this feature is, and which file to read first. */
import type { Feature } from '../../toolkit/feature.ts'
import { fromCallbacks } from '../../toolkit/old/bridge.ts'
import { BACKUP_CREATION } from './create.ts'
import { BACKUP_DRILL } from './drill.ts'
import { BACKUP_RESTORE } from './restore.ts'
import { BACKUP_SCHEDULE } from './schedule.ts'
import { BACKUP_UPKEEP } from './upkeep.ts'

export const BACKUPS_FEATURE = {
  handlers: {
    ...fromCallbacks(BACKUP_CREATION),
    ...fromCallbacks(BACKUP_DRILL),
    ...fromCallbacks(BACKUP_RESTORE),
    ...fromCallbacks(BACKUP_SCHEDULE),
    ...fromCallbacks(BACKUP_UPKEEP),
  },
} satisfies Feature
