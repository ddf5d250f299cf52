/** The disks of a spec that are volumes (node/state/volumes.ts). Pure. */
import type { DiskImage } from '../../protocols/disk-state.ts'
import { NAME_LENGTH_MAX } from '../../protocols/limits.ts'
import { MIB, slotted, type SlottedDisk, type SpecDisk } from './disk-slots.ts'
import { digestOf } from './spec/spec-digest.ts'
import type { VmSpec } from './spec/spec.ts'

/**
 * The default size of a volume. It is small because placement counts the whole size, and a volume can grow but not
 * shrink.
 */
export const DEFAULT_VOLUME_MIB = 1_024

export type FreeVolume = {
  readonly sizeMiB: number
  readonly isMountable: boolean
  readonly content?: DiskImage | undefined
}

export type VolumeFacts = {
  readonly volume: (name: string) => FreeVolume | undefined
  /** @throws GodwitError NOT_FOUND */
  readonly image: (name: string) => DiskImage
}

/**
 * Completes a disk that is being attached to a VM. An existing volume keeps its data and at least its size, so `image`
 * applies only to a new volume.
 */
export function attached<D extends SpecDisk>(disk: D, facts: VolumeFacts): D {
  if (disk.volume === undefined) return disk
  const free = facts.volume(disk.volume)
  if (free === undefined) {
    const usual =
      disk.image === undefined ? DEFAULT_VOLUME_MIB : Math.ceil(facts.image(disk.image).bytes / MIB)
    return { ...disk, sizeMiB: disk.sizeMiB ?? usual }
  }
  const { image: _image, source: _source, ...rest } = disk
  const sizeMiB = Math.max(disk.sizeMiB ?? 0, free.sizeMiB)
  return { ...rest, sizeMiB, ...(free.content && { source: free.content }) } as D
}

/** Finds the disk of a volume in a spec, including a volume that is detached but not yet stored as an image. */
export const volumeDisk = ({ disks, removedDisks = [] }: VmSpec, name: string): SlottedDisk | undefined =>
  [...slotted({ disks }), ...slotted({ disks: removedDisks })].find(({ volume }) => volume === name)

/**
 * Appends a suffix to the names of volumes, for use by another VM of the same site. Without a suffix the volumes become
 * ordinary disks.
 */
export const withOwnVolumes = <D extends SpecDisk>(disks: readonly D[], suffix: string | undefined): D[] =>
  disks.map((disk) => {
    const { volume, ...rest } = disk
    if (volume === undefined || suffix === undefined) return rest as D
    const name = `${volume}-${suffix}`
    const isLong = name.length > NAME_LENGTH_MAX
    return {
      ...disk,
      volume: isLong ? name.slice(0, NAME_LENGTH_MAX - 8) + digestOf([name]).slice(0, 8) : name,
    }
  })
