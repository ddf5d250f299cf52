/** Decides when a disk's overlay is merged, and in steps of what size. The code is pure. */
import { DATABASE_REOPEN_BYTES, MERGE_AFTER_MIB, MERGE_STEP_MIB } from '../../../../../protocols/limits.ts'

const MIB = 1024 ** 2

/** The values of the configuration keys `store.mergeAfter` and `store.mergeStep`, and the settings derived from them. */
export type MergeSizes = {
  readonly afterBytes: number
  readonly stepBytes: number
  /**
   * The size below which a disk's backing file is written before its guest starts, and the chunk store keeps its own
   * copy of the file's chunks.
   */
  readonly smallBaseBytes: number
  /** The interval between two checks of the overlays. A check costs one `stat` for each overlay. */
  readonly lookMs: number
}

export function mergeSizesOf(afterMiB = MERGE_AFTER_MIB, stepMiB = MERGE_STEP_MIB): MergeSizes {
  const share = Math.min(1, afterMiB / MERGE_AFTER_MIB)
  return {
    afterBytes: afterMiB * MIB,
    stepBytes: stepMiB * MIB,
    smallBaseBytes: share * SMALL_BASE_BYTES,
    lookMs: share * LOOK_MS,
  }
}

/**
 * The default size limit for a disk's base file to count as small. Writing this much takes less than half a second, and
 * storing it twice costs little.
 */
const SMALL_BASE_BYTES = 32 * MIB
/** The default interval between checks of the overlays. A guest writes at most a few GiB in this time. */
const LOOK_MS = 5_000
/** An idle disk is merged when its overlay has this share of the base's data. */
const OWN_SHARE = 0.05
/**
 * The size from which an overlay is merged into a base file that other disks use too, as a share of the base's data. It
 * is higher than OWN_SHARE, because a shared base must be copied first.
 */
const SHARED_SHARE = 0.5
/**
 * The factor by which the merge threshold rises while a guest keeps writing. Such a guest often rewrites the same
 * blocks, and a merge of scattered blocks hashes nearly the whole disk.
 */
const BUSY_FACTOR = 6
/** Space counts as short when an overlay is larger than this share of the spare space. */
const SHORT_SHARE = 0.25
const STEP_BYTES_MIN = MIB
/**
 * The free space that a merge step may need for each byte of overlay. One byte goes into the base. Two bytes preserve
 * the old content in the store, assuming that half of each chunk has changed.
 */
const ROOM_PER_STEP_BYTE = 3
/**
 * The least free space that a merge needs. It covers the smallest step, a new overlay with some records, and reopening
 * a database whose write has failed on the full disk.
 */
export const WORKING_BYTES = ROOM_PER_STEP_BYTE * STEP_BYTES_MIN + MIB + DATABASE_REOPEN_BYTES
/**
 * The least disk space that is reserved for merging overlays into their base files. A running guest may consume the
 * first half, so the second half must be enough for a merge, with some MiB to spare.
 */
const RESERVE_BYTES_MIN = 2 * (WORKING_BYTES + 4 * MIB)
/** Merging an overlay into its base file writes about 500 bytes of records for each chunk of 256 KiB that has changed. */
const RECORDS_PER_DISK_BYTE = 1 / 512
/**
 * A chunk that has changed takes at least 4 KiB of the overlay, so the size of the overlay also bounds the records that
 * a merge writes.
 */
const RECORDS_PER_OVERLAY_BYTE = 1 / 8

export type Facts = {
  /** The bytes of data in the overlay, plus the bytes of the backing file's data that the overlay's zeros hide. */
  readonly coveredBytes: number
  readonly baseBytes: number
  readonly isShared: boolean
  /** The free space of the disk's file system, minus the reserve. */
  readonly spareBytes: number
  /** Whether the overlay has grown since the last check. */
  readonly isBusy: boolean
}

/**
 * Returns whether a disk needs a merge. `urgent` means that the guest may soon run out of space, and that a capture
 * would lack space already.
 */
export function needOf(
  { baseBytes, coveredBytes, isBusy, isShared, spareBytes }: Facts,
  sizes: MergeSizes,
): 'urgent' | 'due' | undefined {
  if (isShortOfRoom(coveredBytes, spareBytes)) return 'urgent'
  const least = Math.max(sizes.afterBytes, baseBytes * (isShared ? SHARED_SHARE : OWN_SHARE))
  return coveredBytes >= least * (isBusy && !isShared ? BUSY_FACTOR : 1) ? 'due' : undefined
}

export const isShortOfRoom = (overlayBytes: number, spareBytes: number): boolean =>
  overlayBytes >= STEP_BYTES_MIN && overlayBytes > SHORT_SHARE * spareBytes

/**
 * Returns whether a shared backing file may be copied so that a disk's overlay can be merged into it. The copy takes
 * space permanently, so the overlay must be large compared with the backing file, and plenty of space must be left.
 */
export const mayCopy = ({ baseBytes, coveredBytes, spareBytes }: Omit<Facts, 'isBusy'>): boolean =>
  baseBytes < STEP_BYTES_MIN || (coveredBytes >= baseBytes * SHARED_SHARE && baseBytes <= spareBytes / 2)

/**
 * Returns the space to reserve for merges (reserve.ts). Disks are merged one at a time, so the disk that needs most
 * determines the size.
 */
export function reserveBytesFor(
  disks: readonly { readonly bytes: number; readonly overlayBytes: number }[],
): number {
  const records = disks.map(({ bytes, overlayBytes }) =>
    Math.min(bytes * RECORDS_PER_DISK_BYTE, overlayBytes * RECORDS_PER_OVERLAY_BYTE),
  )
  return RESERVE_BYTES_MIN + Math.floor(Math.max(0, ...records))
}

/** Returns whether a file system lacks the space for a second copy of an overlay's data. */
export const isTight = (coveredBytes: number, spareBytes: number): boolean => 2 * coveredBytes > spareBytes

/**
 * Returns the size of one step in merging an overlay into its base. A merge frees space, so it need not respect the
 * reserve of free disk space, but it leaves half of the free space to guests.
 */
export const stepBytesFor = (freeBytes: number, sizes: MergeSizes): number =>
  Math.min(sizes.stepBytes, Math.max(STEP_BYTES_MIN, freeBytes / 2 / ROOM_PER_STEP_BYTE))
