/**
 * Decides when the host's disk is too full for containers. QEMU can retry a write that has met a full disk, but a loop
 * device cannot, so containers are paused earlier.
 */
import { GodwitError } from '../../../protocols/errors.ts'
import { MIB } from '../../vm/disk-slots.ts'
import { freeBytes } from '../common/host-files.ts'

/** Containers are paused below this much free space, which is about what a container writes between two checks. */
const PAUSE_BYTES = 128 * MIB
/** Resuming needs more free space than pausing, so that a container is not paused again at once. */
const RESUME_BYTES = 2 * PAUSE_BYTES

export const isFull = async (folder: string, wasFull = false): Promise<boolean> =>
  (await freeBytes(folder)) < (wasFull ? RESUME_BYTES : PAUSE_BYTES)

export async function checkRoom(path: string): Promise<void> {
  if (await isFull(path)) throw new GodwitError({ code: 'DISK_FULL', path })
}
