/**
 * Decides whether a scheduled recovery point stores a disk as a delta, or computes the ids of its chunks at once.
 *
 * A disk never gets a delta if QEMU has no record of its changes, as after a start or after the disk has grown. Nor does a
 * damaged disk, because only an image can record a bad sector.
 */
import { DELTA_BYTES_MAX, DELTA_EXTENTS_MAX } from '../../../../../protocols/limits.ts'
import { ChunkSet } from '../../../../../storage/images/chunk-set.ts'
import { type DeltaLayout, layOutDelta } from '../../../../../storage/images/disk-delta.ts'
import type { ChangedExtent, ChangedExtents } from '../../../../../storage/images/image-reader.ts'
import type { DiskSize } from '../../../../../storage/images/merkle.ts'

/**
 * Chunk ids are computed instead of a delta if that hashes at most this many bytes for each byte that has changed.
 * Equal chunks are then stored only once.
 */
const HASHED_PER_CHANGED_BYTE = 4
/** A delta stores a second copy of a disk's changed blocks, so it may take only this share of the spare disk space. */
const SPARE_SHARE = 0.25

export type DeltaTerms = {
  /**
   * A disk's chunk ids are always computed, instead of storing a delta, if that hashes at most this many bytes, which
   * costs about as much as the rest of a recovery point.
   */
  readonly cheapBytes: number
  readonly spareBytes: number
}

type Changes = {
  readonly sincePoint: ChangedExtents
  /**
   * The changes since the newest image that has chunk ids. They are queried only if the changes in `sincePoint` would
   * be cheap to hash.
   */
  readonly sinceImage: ChangedExtents
}

/**
 * Returns the layout of the delta (the changed blocks) that a recovery point stores for a disk, or undefined if the ids
 * of the disk's chunks should be computed instead.
 */
export async function chooseDelta(
  disk: DiskSize,
  { sinceImage, sincePoint }: Changes,
  { cheapBytes, spareBytes }: DeltaTerms,
): Promise<DeltaLayout | undefined> {
  const extents: ChangedExtent[] = []
  const toHash = new ChunkSet(disk)
  const note = (extent: ChangedExtent): void => void (extent.isZeros || toHash.add(extent))
  await sincePoint((extent) => {
    if (extents.length <= DELTA_EXTENTS_MAX) extents.push(extent)
    note(extent)
  })
  if (extents.length > DELTA_EXTENTS_MAX) return undefined
  const layout = layOutDelta(disk.bytes, extents)
  if (layout.bytes > Math.min(DELTA_BYTES_MAX, spareBytes * SPARE_SHARE)) return undefined
  const isCheap = (): boolean => toHash.bytes <= Math.max(cheapBytes, layout.bytes * HASHED_PER_CHANGED_BYTE)
  if (isCheap()) await sinceImage(note)
  return isCheap() ? undefined : layout
}
