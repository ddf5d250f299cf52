/**
 * Arranges that a container which gets another image loses its written files, except in the folders that the image
 * declares as VOLUME. Only the container's own startup can read disk 1, so the files are deleted then. A marker file
 * beside the disks requests the deletion, with a token that disk 1 stores once the deletion is done.
 *
 * Invariant: the marker file belongs to these disks, so it never empties restored disks. If the marker is lost, nothing
 * is deleted.
 */
import { randomUUID } from 'node:crypto'
import { dirname, join } from 'node:path'
import { writeWhole } from '../../../../../storage/files/system/durable.ts'
import { textOf } from '../../../../base/files.ts'
import type { KeptChanges } from '../../../disks.ts'
import type { QemuMachine } from '../../machine.ts'
import type { Inventory } from './inventory.ts'

export async function keepChanges(
  here: Inventory,
  vm: string,
  { images, isShared }: KeptChanges,
): Promise<boolean> {
  const { readSettings } = await import('../../../../../storage/files/containers/read-settings.ts')
  const all = await Promise.all(images.map(({ image }) => readSettings(here.stores, image)))
  if (!isShared && all.every(({ volumes }) => volumes.length === 0)) return false
  for (const { slot } of images)
    await writeWhole(join(here.pathOf('vms', vm), `emptying${slot}`), (file) => file.writeFile(randomUUID()))
  return true
}

/**
 * Returns the token that requests the deletion of a container's changes, or an empty string if nothing is to be
 * deleted.
 * @param slot The disk slot of the container's image.
 */
export const emptyingOf = ({ disks }: QemuMachine, slot: number): string =>
  textOf(join(dirname(disks[0]?.path ?? ''), `emptying${slot}`), 'utf8')
