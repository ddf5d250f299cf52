/** Reads the settings of a container's image, which are stored at the end of the image's disk. */
import { dirname } from 'node:path'
import { readSettings } from '../../../storage/files/containers/read-settings.ts'
import {
  type ContainerSettings,
  decodeSettings,
  SETTINGS_BYTES,
} from '../../../storage/images/container-settings.ts'
import { IMAGE_SLOT } from '../../vm/runtimes.ts'
import { qemuFailure, wrongState } from '../common/failures.ts'
import type { Disks } from '../disks.ts'
import type { QemuMachine } from '../qemu/machine.ts'
import { openOverlay } from '../qemu/disks/files/overlays.ts'

export type SettingsStores = Parameters<typeof readSettings>[0]

/**
 * Reads the settings from the chunk store, or else from the disk. The store is faster, but may have dropped the image
 * since the disk was made.
 */
export async function settingsOf(
  { disks: files, name, vm }: QemuMachine,
  slot: number,
  disks: Disks,
  stores: SettingsStores,
): Promise<ContainerSettings> {
  const disk = disks.stateOf(vm)?.[slot]
  const file = files[slot]
  const refusal = qemuFailure(
    name,
    `its ${slot === IMAGE_SLOT ? 'first disk' : `disk ${slot}`} is not the image of a container`,
  )
  if (disk === undefined || file === undefined) throw refusal
  return readSettings(stores, disk.image).catch(async () => {
    const content = await openOverlay(
      { path: file.path, bytes: disk.bytes, socket: file.served?.socket },
      {
        args: [],
        contexts: [],
        place: dirname(dirname(file.path)),
        inUse: () => wrongState(name, 'running', 'started'),
      },
    )
    const end = Buffer.alloc(SETTINGS_BYTES)
    try {
      await content.read(content.bytes - SETTINGS_BYTES, end)
    } finally {
      await content.close()
    }
    return decodeSettings(end) ?? Promise.reject(refusal)
  })
}
