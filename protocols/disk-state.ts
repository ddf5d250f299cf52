/**
 * A disk state: the image and size of each disk of a VM at one moment, by slot (node/vm/disk-slots.ts). Logs, grants,
 * promises, the messages of a move and captures all have this one shape. node/vm/disk-state.ts compares one with the
 * disks of a host.
 *
 * The guest's UEFI variables belong to a disk state, but are too large for a log. They stay beside the disks, and a
 * host asks for them when it makes disks from another host's state.
 */
import { type ImageId, imageId } from './ids.ts'
import { DISKS_MAX, IMAGE_BYTES_MAX } from './limits.ts'
import { integer, list, record } from './shape.ts'

export type DiskImage = { readonly image: ImageId; readonly bytes: number }
export type DiskState = readonly DiskImage[]

export const diskImage = record({ image: imageId, bytes: integer(0, IMAGE_BYTES_MAX) })
export const diskState = list(diskImage, DISKS_MAX)

export const imagesOf = (state: DiskState): ImageId[] => state.map(({ image }) => image)

/** Returns the disks of `state` whose image none of the other states has. */
export const without = (state: DiskState, ...others: DiskState[]): DiskState =>
  state.filter(({ image }) => !others.some((other) => imagesOf(other).includes(image)))

/** Whether each disk has the image at its position in `images`. */
export const hasImages = (state: DiskState, images: readonly ImageId[]): boolean =>
  state.every(({ image }, index) => image === images[index])
