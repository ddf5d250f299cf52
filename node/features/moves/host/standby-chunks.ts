/**
 * Stores a VM's standby copy as images, so that a move to the standby host does not download chunks that the host
 * already has.
 */
import { type DiskState, imagesOf } from '../../../../protocols/disk-state.ts'
import type { ImageId, VmId } from '../../../../protocols/ids.ts'
import { attempt, type Routine, waitFor } from '../../../base/routine.ts'
import type { Drivers } from '../../../drivers/drivers.ts'

/**
 * Returns the images of the standby copy, which the caller must discard. The list is empty if this host has no standby
 * copy or cannot store it, and the move then downloads everything.
 */
export function* storeCopy({ pairing: { copies } }: Pick<Drivers, 'pairing'>, vm: VmId): Routine<ImageId[]> {
  if (copies.of(vm) === undefined) return []
  const captured = yield* attempt(waitFor<DiskState>((done) => copies.capture(vm, done)))
  return captured.ok ? imagesOf(captured.value) : []
}
