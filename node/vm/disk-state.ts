/** Compares the disks of a VM on a host with a disk state (protocols/disk-state.ts). */
import { type DiskState, hasImages } from '../../protocols/disk-state.ts'
import type { ImageId } from '../../protocols/ids.ts'
import type { Grant } from '../../storage/records.ts'
import type { VmSpec } from './spec/spec.ts'
import { diskIn, isGap, MIB } from './disk-slots.ts'
import { because } from '../../protocols/causes.ts'

/**
 * How the disks on a host compare with a disk state:
 *
 *   missing      the host has no disks of the VM
 *   incomplete   the host's disks match the state, and the state has more. The missing disks are added
 *   stale        a disk was made from another image, or the state lacks it. All disks must be of one moment, so none stays
 *   replaced     a restore has given the VM other disks, perhaps from the same images
 *   lost         the host had the disks, and has none or others
 *   unknown      the host had the disks, and cannot look for them because their folder is not mounted
 */
export type DiskMatch = 'current' | 'missing' | 'incomplete' | 'stale' | 'replaced' | 'lost' | 'unknown'

/** Whether a host has made a VM's disks and does not find them. Such disks are never made again. */
export const areOutOfReach = (match: DiskMatch): boolean => match === 'lost' || match === 'unknown'

/** @param madeFrom The image that each disk on the host was made from. */
export function compareDisks(madeFrom: readonly ImageId[] | undefined, state: DiskState): DiskMatch {
  if (madeFrom === undefined) return 'missing'
  if (madeFrom.length > state.length || !hasImages(state.slice(0, madeFrom.length), madeFrom)) return 'stale'
  return madeFrom.length < state.length ? 'incomplete' : 'current'
}

/**
 * Whether a host's disks are the disks that its grant names. `madeFrom` lists their images, and `madeFor` is the
 * restore for which they were made.
 */
export const areDisksOf = (
  { disks, origin }: Pick<Grant, 'disks' | 'origin'>,
  madeFrom: readonly ImageId[],
  madeFor: string | undefined,
): boolean => (origin === undefined || origin.id === madeFor) && compareDisks(madeFrom, disks) !== 'stale'

export const DISKS_LOST = because('disks-lost', 'its disks are missing on its host, and are not made again')

/** Returns the disks that a host has to add to its existing disks. */
export const addedDisks = (madeFrom: readonly ImageId[], state: DiskState): DiskState =>
  compareDisks(madeFrom, state) === 'incomplete' ? state.slice(madeFrom.length) : []

/** Returns the state with each disk grown to its size in the spec, where that size is larger. */
export const grownTo = (state: DiskState, spec: VmSpec): DiskState =>
  state.map(({ image, bytes }, slot) => {
    const { sizeMiB = 0, source } = diskIn(spec, slot) ?? {}
    // A gap (the one blank sector that stands in an empty disk slot) keeps its size. If it grew, it would be mistaken
    // for the disk that is still to be made from its source.
    return {
      image,
      bytes: source !== undefined && isGap({ image, bytes }) ? bytes : Math.max(bytes, sizeMiB * MIB),
    }
  })
