/** A host that is the standby of a VM has its disks already. Stored as images, they spare a move to it the download of the same chunks. */
import { type DiskState, imagesOf } from '../../../../protocols/disk-state.ts'
import type { ImageId, VmId } from '../../../../protocols/ids.ts'
import { attempt, type Routine, waitFor } from '../../../base/routine.ts'
import type { Drivers } from '../../../drivers/drivers.ts'

/** @returns The images, which the caller discards. None if this host has no standby copy, or cannot store it: all is downloaded then. */
export function* storeCopy({ pairing: { copies } }: Pick<Drivers, 'pairing'>, vm: VmId): Routine<ImageId[]> {
  if (copies.of(vm) === undefined) return []
  const captured = yield* attempt(waitFor<DiskState>((done) => copies.capture(vm, done)))
  return captured.ok ? imagesOf(captured.value) : []
}
