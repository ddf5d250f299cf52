/**
 * A label says what a disk is. The disk's host stores it beside the data, so it stays true whatever a log has lost. A disk
 * that is neither a volume nor a system disk of a fleet has no label.
 */

export type SystemLabel = {
  readonly fleet: string
  /** The number of the disk's revision, or 0 if it is not known. */
  readonly revision: number
  /** The id of the last update or rollback of the disk (renewal.ts), or an empty string if it has had none. */
  readonly renewal: string
}
export type DiskLabel = SystemLabel | { readonly volume: string }

/** The labels of a VM's disks, by slot. */
export type DiskLabels = readonly (DiskLabel | undefined)[]
