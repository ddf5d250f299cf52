/** The disks of a spec that are volumes. Pure. */
import type { SpecDisk } from './disk-slots.ts'

/** Placement counts all of it, and a volume can grow but not shrink. */
const DEFAULT_VOLUME_MIB = 1_024

export const withVolumeSize = (disk: SpecDisk): SpecDisk =>
  disk.volume === undefined || disk.image !== undefined ? disk : { sizeMiB: DEFAULT_VOLUME_MIB, ...disk }
