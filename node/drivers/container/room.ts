/** QEMU repeats a write that has met a full disk, and a loop device cannot. So containers are paused before their host's disk is full. */
import { GodwitError } from '../../../protocols/errors.ts'
import { MIB } from '../../vm/disk-slots.ts'
import { freeBytes } from '../common/host-files.ts'

/** About what a container writes between two checks. */
const PAUSE_BYTES = 128 * MIB
/** More, so that it does not pause again at once. */
const RESUME_BYTES = 2 * PAUSE_BYTES

export const isFull = async (folder: string, wasFull = false): Promise<boolean> =>
  (await freeBytes(folder)) < (wasFull ? RESUME_BYTES : PAUSE_BYTES)

export async function checkRoom(path: string): Promise<void> {
  if (await isFull(path)) throw new GodwitError({ code: 'DISK_FULL', path })
}
