/** All steps of the lab, by name. */
import { BACKUP_STEPS } from './backups.ts'
import { CLAIM_STEPS } from './claims.ts'
import { CRASH_STEPS } from './crashes.ts'
import { DAMAGE_STEPS } from './damage.ts'
import { DISK_STEPS } from './disks.ts'
import { DRIVE_STEPS } from './drives.ts'
import { EARLY_STEPS } from './early-starts.ts'
import { IMAGE_STEPS } from './images.ts'
import { MOVE_STEPS } from './moves.ts'
import { POINT_STEPS } from './points.ts'
import { STANDBY_STEPS } from './standbys.ts'
import type { Steps } from './step.ts'

export const FAULTS: Steps = { ...CRASH_STEPS, ...DRIVE_STEPS, ...DAMAGE_STEPS }

export const STEPS: Steps = {
  ...DISK_STEPS,
  ...POINT_STEPS,
  ...IMAGE_STEPS,
  ...MOVE_STEPS,
  ...STANDBY_STEPS,
  ...EARLY_STEPS,
  ...BACKUP_STEPS,
  ...CLAIM_STEPS,
  ...FAULTS,
}
