/** Chooses the images that a field suggests. The peer refuses a container's image as a disk, and a disk for a container. */
import type { ImageView } from '../../rpc/views.ts'
import type { CommandName } from './actions.ts'

export function imagesFor(
  command: CommandName,
  field: string,
  images: readonly Pick<ImageView, 'container' | 'name'>[],
): string[] {
  // `vm set --image` exists only for containers.
  const isForContainer = field === 'image' && (command === 'run' || command === 'vm set')
  return images
    .filter(({ container }) => (container !== undefined) === isForContainer)
    .map(({ name }) => name)
}
