/** A host that is the standby of a VM has its disks already. Stored as images, they spare a move to it the download of the same chunks. */
import { imagesOf } from '../../../../protocols/disk-state.ts'
import type { ImageId, VmId } from '../../../../protocols/ids.ts'
import type { Drivers } from '../../../drivers/drivers.ts'
import { suspending } from '../../../toolkit/old/bridge.ts'

/** `done` with the images, which the caller discards. With none if this host has no copy, or cannot store it: all is downloaded then. */
export function storeCopyCb(
  { pairing: { copies } }: Pick<Drivers, 'pairing'>,
  vm: VmId,
  done: (images: ImageId[]) => void,
): void {
  if (copies.of(vm) === undefined) return done([])
  copies.capture(vm, (captured) => done(captured.ok ? imagesOf(captured.value) : []))
}

export const storeCopy = suspending(storeCopyCb)
