/** A VM's record on its host. Its fields are declared in protocols/vm-record.ts, because messages and the store carry them too. */
import { isDeepStrictEqual } from 'node:util'
import type { VmId } from '../../protocols/ids.ts'
import { recordOf, type VmRecord } from '../../protocols/vm-record.ts'
import type { Grant } from '../../storage/records.ts'

/** A VM as a Raft log assigns it to a host. */
type Placed = VmRecord & Pick<Grant, 'disks' | 'epoch' | 'origin'> & { readonly deleting?: boolean }

export const newGrant = (vm: VmId, placed: Placed): Grant => ({
  ...recordOf(placed),
  vm,
  epoch: placed.epoch,
  terms: 'held',
  disks: placed.disks,
  deleting: placed.deleting ?? false,
  boot: '',
  ...(placed.origin && { origin: placed.origin }),
})

/** Whether the VM's guest is to start before its disks have arrived. Disks from a recovery point have their own order. */
export const startsEarly = ({ early, made, origin }: Grant): boolean =>
  made !== true && (origin === undefined ? early : origin.early) === true

export const isSameRecord = (a: VmRecord, b: VmRecord): boolean => isDeepStrictEqual(recordOf(a), recordOf(b))
