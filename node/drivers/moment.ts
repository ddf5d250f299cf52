/** What a recovery point asks of a capture (driver.ts), beyond what a move does. */
import type { DiskImage, DiskState } from '../../protocols/disk-state.ts'
import type { ImageId, VmId } from '../../protocols/ids.ts'
import type { Engine } from '../../protocols/move/messages.ts'
import type { Done } from '../../protocols/outcome.ts'
import type { Step } from '../../protocols/points.ts'

/**
 * Captures of several VMs wait for each other at each of these. `ready`: nothing else works on the disks. `frozen`: the file systems are
 * frozen, if they are to be. `held`: the CPUs are stopped.
 */
export const STAGES = ['ready', 'frozen', 'held'] as const
export type Stage = (typeof STAGES)[number]

export type Moment = {
  /** A move has sent an earlier capture, and needs the changes since that one. */
  readonly isBesideMove?: boolean
  /** It takes the VM's data off this host, so it may use some of the disk's reserve. */
  readonly isLeaving?: boolean
  /** Freezes the guest's file systems, if an agent answers. */
  readonly freeze?: boolean
  /** Stores the guest's memory too. Nothing is frozen then: the guest would be resumed so. ILLEGAL_STATE unless it runs. */
  readonly memory?: boolean
  /** The point is a scheduled one, whose disks may be stored as deltas. */
  readonly series?: Series
  /** Called at each stage. The capture goes on with `go`, or fails. The driver bounds the wait of a guest that is frozen or held. */
  readonly meet?: (stage: Stage, go: Done<void>) => void
  /** Called before the capture is answered, unless there is nothing to say. */
  readonly taken?: (taken: Taken) => void
}

/** `after` is the scheduled point before this one, if the caller can continue from it. It has a `step` if it was stored as a delta. */
export type Series = {
  readonly id: string
  readonly after?:
    | { readonly id: string; readonly disks: DiskState; readonly step?: Step | undefined }
    | undefined
}

export type Taken = {
  readonly isFrozen?: boolean
  /** Why the agent that runs in the guest has not frozen it. */
  readonly whyNotFrozen?: string
  readonly memory?: DiskImage
  /** What ran the guest whose memory it is. */
  readonly engine?: Engine
  /** Images that were made on the way, and are not needed. */
  readonly unused?: DiskState
}

/**
 * Called before a VM's disks are made from a point: its next guest goes on from this memory, if it still has this spec. Later guests boot.
 * If the memory cannot be loaded, that start fails.
 */
export type ResumeFrom = (
  vm: VmId,
  saved: { readonly image: ImageId; readonly spec: string } | undefined,
  done: Done<void>,
) => void
