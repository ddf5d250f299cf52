/** Operations of `vm export` and `vm import` (operations.ts). The CLI packs and unpacks the files of a VM. */
import { z } from 'zod'
import { DISKS_MAX, UEFI_VARIABLES_BYTES_MAX } from '../../../protocols/limits.ts'
import { EXPORT_FORMATS } from '../../../storage/images/image-reader.ts'
import { changesVm, named, type Rows, skipDamaged, startsJob, typedName } from './row.ts'
import { VMS } from './vms.ts'

const ofPoint = named.extend({ point: typedName })

export const VM_EXPORT = {
  /** Makes a recovery point of the VM's present state. */
  'vm.export': { params: named, ...changesVm, ...startsJob, shownBy: 'godwit job list --filter subject=' },
  /** Returns everything in a recovery point except its disks. */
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
  /** Works like `vm.create`, for a VM that already has UEFI variables. */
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
