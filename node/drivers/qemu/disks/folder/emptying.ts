/**
 * A container that gets another image loses what it has written, except in the folders that the image declares as VOLUME. Only its own start
 * can read disk 1, so it deletes the rest then. A file beside the disks asks for that, with a token that disk 1 keeps once it is done.
 *
 * Invariant: the file goes with these disks, so it never empties those of a restore. If it is lost, nothing is deleted.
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

/** Empty if nothing is to be deleted. @param slot Of the image. */
export const emptyingOf = ({ disks }: QemuMachine, slot: number): string =>
  textOf(join(dirname(disks[0]?.path ?? ''), `emptying${slot}`), 'utf8')
