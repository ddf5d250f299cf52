/** When the overlay of a disk is merged, and in what steps. Pure. */
const MIB = 1024 ** 2

/** A merge runs some programs and reads the index of the store, so less is not worth one. */
export const LEAST_BYTES = 32 * MIB
/** Of the base's data: so much a disk at rest may take twice. */
const OWN_SHARE = 0.05
/** The same for a base that other disks use too, and that has to be copied first. */
const SHARED_SHARE = 0.5
/** A guest that keeps writing gets this many times as much, because it often writes the same blocks again. */
const BUSY_FACTOR = 4
/** Room is short when the overlay takes this share of what is spare. */
const SHORT_SHARE = 0.25
const STEP_BYTES = { min: MIB, max: 1024 * MIB }
/** A step may need room for its blocks in the base, and for the old ones in the store, as whole chunks that have changed by half. */
export const ROOM_PER_STEP_BYTE = 3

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
export function needOf({
  baseBytes,
  coveredBytes,
  isBusy,
  isShared,
  spareBytes,
}: Facts): 'urgent' | 'due' | undefined {
  if (coveredBytes >= STEP_BYTES.min && coveredBytes > SHORT_SHARE * spareBytes) return 'urgent'
  const least = Math.max(LEAST_BYTES, baseBytes * (isShared ? SHARED_SHARE : OWN_SHARE))
  return coveredBytes >= least * (isBusy && !isShared ? BUSY_FACTOR : 1) ? 'due' : undefined
}

/** The copy of a shared base takes room for good. So it is made only if the overlay has outgrown it, and much room is left. */
export const mayCopy = ({ baseBytes, coveredBytes, spareBytes }: Omit<Facts, 'isBusy'>): boolean =>
  baseBytes < STEP_BYTES.min || (coveredBytes >= baseBytes * SHARED_SHARE && baseBytes <= spareBytes / 2)

/** A merge gives room back, so it may use the reserve. Half of what is free stays for guests. */
export const stepBytesFor = (freeBytes: number): number =>
  Math.min(STEP_BYTES.max, Math.max(STEP_BYTES.min, freeBytes / 2 / ROOM_PER_STEP_BYTE))
