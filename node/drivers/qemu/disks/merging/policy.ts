/** When the overlay of a disk is merged, and in what steps. Pure. */
import { DATABASE_REOPEN_BYTES, MERGE_AFTER_MIB, MERGE_STEP_MIB } from '../../../../../protocols/limits.ts'

const MIB = 1024 ** 2

/** The configuration keys `store.mergeAfter` and `store.mergeStep`, and what follows from them. */
export type MergeSizes = {
  readonly afterBytes: number
  readonly stepBytes: number
  /** A base with less data is written before its guest starts, and the store keeps its own copy of the chunks. */
  readonly smallBaseBytes: number
  /** The pause between two looks at the overlays. A look costs a `stat` of each. */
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

/** Writing this much takes less than half a second, and holding it twice costs little. */
const SMALL_BASE_BYTES = 32 * MIB
/** A guest writes a few GiB at most in this time. */
const LOOK_MS = 5_000
/** A disk at rest is merged when its overlay has this share of the base's data. */
const OWN_SHARE = 0.05
/** The share is larger for a base that other disks use too, because that base has to be copied first. */
const SHARED_SHARE = 0.5
/**
 * A guest that keeps writing gets this many times as much. It often writes the same blocks again, and a merge of scattered blocks hashes
 * nearly the whole disk.
 */
const BUSY_FACTOR = 6
/** Room is short when the overlay takes this share of what is spare. */
const SHORT_SHARE = 0.25
const STEP_BYTES_MIN = MIB
/** A step may need room for its blocks in the base, and for the old ones in the store, as whole chunks that have changed by half. */
const ROOM_PER_STEP_BYTE = 3
/**
 * The least free room that a merge needs: for its smallest step, for a new overlay and some records, and for opening a database again
 * that has failed a write on the full disk.
 */
export const WORKING_BYTES = ROOM_PER_STEP_BYTE * STEP_BYTES_MIN + MIB + DATABASE_REOPEN_BYTES
/** A guest that still runs may take the first half of the reserve. The second half must be enough for a merge, with some MiB to spare. */
const RESERVE_BYTES_MIN = 2 * (WORKING_BYTES + 4 * MIB)
/** A merge writes about 500 bytes of records for each chunk of 256 KiB that has changed. */
const RECORDS_PER_DISK_BYTE = 1 / 512
/** A chunk that has changed takes at least 4 KiB of the overlay, so the size of the overlay also bounds those records. */
const RECORDS_PER_OVERLAY_BYTE = 1 / 8

export type Facts = {
  /** What the overlay has, and the data of the base that its zeros hide. */
  readonly coveredBytes: number
  readonly baseBytes: number
  readonly isShared: boolean
  /** Free on the disk's file system, beyond the reserve. */
  readonly spareBytes: number
  /** The overlay has grown since the last look. */
  readonly isBusy: boolean
}

/** `urgent`: the guest may soon lack room, and a capture would lack it now. */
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

/** The copy of a shared base takes room for good. So it is made only if the overlay has outgrown it, and much room is left. */
export const mayCopy = ({ baseBytes, coveredBytes, spareBytes }: Omit<Facts, 'isBusy'>): boolean =>
  baseBytes < STEP_BYTES_MIN || (coveredBytes >= baseBytes * SHARED_SHARE && baseBytes <= spareBytes / 2)

/** The room that is kept for merges (reserve.ts). Disks are merged one at a time, so the one that needs most decides. */
export function reserveBytesFor(
  disks: readonly { readonly bytes: number; readonly overlayBytes: number }[],
): number {
  const records = disks.map(({ bytes, overlayBytes }) =>
    Math.min(bytes * RECORDS_PER_DISK_BYTE, overlayBytes * RECORDS_PER_OVERLAY_BYTE),
  )
  return RESERVE_BYTES_MIN + Math.floor(Math.max(0, ...records))
}

/** Whether a file system lacks the room for a second copy of what an overlay has. */
export const isTight = (coveredBytes: number, spareBytes: number): boolean => 2 * coveredBytes > spareBytes

/** A merge gives room back, so it may use all that is free. Half of what is free stays for guests. */
export const stepBytesFor = (freeBytes: number, sizes: MergeSizes): number =>
  Math.min(sizes.stepBytes, Math.max(STEP_BYTES_MIN, freeBytes / 2 / ROOM_PER_STEP_BYTE))
