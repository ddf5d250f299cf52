/** Reads the settings of a container's image from the chunk store. */
import { GodwitError } from '../../../protocols/errors.ts'
import type { ImageId } from '../../../protocols/ids.ts'
import { type ContainerSettings, decodeSettings, SETTINGS_BYTES } from '../../images/container-settings.ts'
import { openContent } from '../export/image-content.ts'

/**
 * Returns the container settings at the end of an image.
 * @throws GodwitError IMAGE_INVALID if the image has no settings, CHUNK_MISSING if its end is not on this peer.
 */
export async function readSettings(
  stores: Parameters<typeof openContent>[0],
  image: ImageId,
): Promise<ContainerSettings> {
  const content = await openContent(stores, image)
  const settings = decodeSettings(
    await content.read(Math.max(0, content.bytes - SETTINGS_BYTES), SETTINGS_BYTES),
  )
  if (settings !== undefined) return settings
  const why = 'it is a disk, and not the image of a container'
  throw new GodwitError({ code: 'IMAGE_INVALID', path: image.slice(0, 12), why })
}
