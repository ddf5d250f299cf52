/** Operations of `vm export` and `vm import` (operations.ts). The command puts the files of a VM together, and takes them apart. */
import { z } from 'zod'
import { DISKS_MAX, UEFI_VARIABLES_BYTES_MAX } from '../../../protocols/limits.ts'
import { EXPORT_FORMATS } from '../../../storage/images/image-reader.ts'
import { changesVm, named, type Rows, skipDamaged, startsJob, typedName } from './row.ts'
import { VMS } from './vms.ts'

const ofPoint = named.extend({ point: typedName })

export const VM_EXPORT = {
  /** Makes the point of a VM as it is now. */
  'vm.export': { params: named, ...changesVm, ...startsJob, shownBy: 'godwit job list --filter subject=' },
  /** All of a point but its disks. */
  'point.contents': {
    params: ofPoint,
    answer: z.object({
      spec: z.string().describe('as JSON, with its user data'),
      variables: z.base64().describe('UEFI variables, compressed with zstd; empty if it has none'),
    }),
    kind: 'point-contents',
    changes: false,
    secret: true,
  },
  'point.export': {
    params: ofPoint.extend({
      slot: z
        .int()
        .min(0)
        .max(DISKS_MAX - 1),
      path: z.string().min(1).max(4096),
      format: z.enum(EXPORT_FORMATS),
      skipDamaged,
    }),
    ...startsJob,
    reaches: 'files',
  },
  /** `vm.create` for a VM that has UEFI variables already. */
  'vm.import': {
    params: VMS['vm.create'].params.pick({ spec: true, start: true }).extend({
      variables: z
        .base64()
        .max(2 * UEFI_VARIABLES_BYTES_MAX)
        .describe('compressed with zstd; empty for none'),
    }),
    answer: VMS['vm.create'].answer,
    kind: 'vm-placement',
    changes: true,
  },
} as const satisfies Rows
