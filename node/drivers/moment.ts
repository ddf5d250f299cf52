/** The options of a disk capture (driver.ts) for a recovery point, beyond those that a move needs. */
import type { DiskImage, DiskState } from '../../protocols/disk-state.ts'
import type { ImageId, VmId } from '../../protocols/ids.ts'
import type { Engine } from '../../protocols/move/messages.ts'
import type { Done } from '../../protocols/outcome.ts'
import type { Step } from '../../protocols/points.ts'

/**
 * The barriers at which the captures of several VMs wait for each other. `ready`: nothing else works on the disks.
 * `frozen`: the file systems are frozen, if that was requested. `held`: the CPUs are stopped.
 */
export const STAGES = ['ready', 'frozen', 'held'] as const
export type Stage = (typeof STAGES)[number]

export type Moment = {
  /** Whether a move has sent an earlier capture, and still needs the changes since that capture. */
  readonly isBesideMove?: boolean
  /** Whether the capture serves to take the VM's data off this host, so that it may use some of the reserved disk space. */
  readonly isLeaving?: boolean
  /** Freezes the guest's file systems, if an agent answers. */
  readonly freeze?: boolean
  /**
   * Stores the guest's memory too. File systems are then not frozen, because the guest would be resumed with them
   * frozen. Fails with ILLEGAL_STATE unless the guest runs.
   */
  readonly memory?: boolean
  /** Set for a scheduled recovery point, whose disks may be stored as deltas. */
  readonly series?: Series
  /**
   * Called at each stage at which the captures of several VMs wait for each other. The capture continues or fails with
   * the outcome that is passed to `go`. The driver limits how long a frozen or held guest waits.
   */
  readonly meet?: (stage: Stage, go: Done<void>) => void
  /** Reports details of the disk capture, if there are any, before the capture's result. */
  readonly taken?: (taken: Taken) => void
}

/**
 * A series of scheduled recovery points. `after` is the previous point, if the caller can continue from it. That point
 * has a `step` if it was stored as a delta.
 */
export type Series = {
  readonly id: string
  readonly after?:
    | { readonly id: string; readonly disks: DiskState; readonly step?: Step | undefined }
    | undefined
}

export type Taken = {
  readonly isFrozen?: boolean
  /** Why the guest's file systems were not frozen, although an agent runs in the guest. */
  readonly whyNotFrozen?: string
  readonly memory?: DiskImage
  /** The hypervisor that ran the guest when its memory was saved. */
  readonly engine?: Engine
  /** Intermediate images that the capture has made, and that are not needed. */
  readonly unused?: DiskState
}

/**
 * Makes the VM's next start resume from saved memory, if the VM still has this spec. Later starts boot normally. It is
 * called before the VM's disks are made from a recovery point. If the memory cannot be loaded, that start fails.
 */
export type ResumeFrom = (
  vm: VmId,
  saved: { readonly image: ImageId; readonly spec: string } | undefined,
  done: Done<void>,
) => void
