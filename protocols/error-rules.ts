/** The table of all errors, joined from their rows in errors/. docs/reference/errors.md is printed from it, in this order. */
import { ADMISSION_ERRORS } from './errors/admission.ts'
import { BACKUP_ERRORS } from './errors/backups.ts'
import { FAILOVER_ERRORS } from './errors/failover.ts'
import { FLEET_ERRORS } from './errors/fleets.ts'
import { GROUP_ERRORS } from './errors/groups.ts'
import { HOST_ERRORS } from './errors/hosts.ts'
import { IMAGE_ERRORS } from './errors/images.ts'
import { INPUT_ERRORS, NAME_ERRORS } from './errors/input.ts'
import { JOB_ERRORS } from './errors/jobs.ts'
import { MACHINE_ERRORS } from './errors/machine.ts'
import { MOVE_ERRORS } from './errors/moves.ts'
import { NETWORK_ERRORS } from './errors/networks.ts'
import { PEER_ERRORS } from './errors/peers.ts'
import { PROJECT_ERRORS } from './errors/projects.ts'
import { VM_ERRORS } from './errors/vms.ts'
import { VOLUME_ERRORS } from './errors/volumes.ts'

export const RULES = {
  ...PEER_ERRORS,
  ...INPUT_ERRORS,
  ...BACKUP_ERRORS,
  ...FAILOVER_ERRORS,
  ...JOB_ERRORS,
  ...NAME_ERRORS,
  ...MACHINE_ERRORS,
  ...ADMISSION_ERRORS,
  ...VOLUME_ERRORS,
  ...HOST_ERRORS,
  ...GROUP_ERRORS,
  ...PROJECT_ERRORS,
  ...FLEET_ERRORS,
  ...NETWORK_ERRORS,
  ...VM_ERRORS,
  ...MOVE_ERRORS,
  ...IMAGE_ERRORS,
} as const
