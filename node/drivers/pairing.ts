/**
 * The part of a driver (driver.ts) that keeps a synchronous copy of a guest's disks on another host. It decides nothing: node/features/failover/pairing/
 * does.
 *
 *   the VM's host   alone ──pair──▶ catching-up ──▶ paired ──the copy fails or hangs──▶ broken
 *                     ▲◀── a failure ────┘            └──────────── unpair ──────────────┴──▶ alone
 *
 * Invariant: from `paired` until `unpair`, each write that the guest has flushed is on both hosts' disks. So a guest whose link is
 * `broken` completes no write, and sees no error. That holds without the peer, and over its restarts.
 */
import type { DiskState } from '../../protocols/disk-state.ts'
import type { ImageId, PeerId, VmId } from '../../protocols/ids.ts'
import type { Done } from '../../protocols/outcome.ts'
import type { Point } from '../../protocols/points.ts'
import type { Reason } from '../../protocols/causes.ts'

export type Pairing = { readonly links: Links; readonly copies: Copies }

export type Link = {
  /**
   * The state of the link from a guest to the synchronous copy of its disks. A link that an earlier process of the peer
   * has left half set up is `broken`.
   */
  readonly state: 'alone' | 'catching-up' | 'paired' | 'broken'
  /** Why the link is broken, as a message for the operator. */
  readonly why?: string
  /**
   * The id of the synchronous copy for which the driver tracks every block that may differ from the guest's disks. The
   * tracking survives an orderly end of the guest. It is undefined after a crash, and after disks were grown, added or
   * replaced.
   */
  readonly tracks: string | undefined
  readonly isFenced: boolean
  /** Why this guest cannot get a synchronous copy of its disks, such as that an older release has started it. */
  readonly whyUnable?: Reason
}

/**
 * The address at which an open synchronous copy on a standby accepts writes. `session` is used only once, and `key`
 * admits only the VM's host.
 */
export type CopyAddress = {
  readonly host: string
  readonly port: number
  readonly session: string
  readonly key: string
}

/** The operations for synchronous copies on the VM's own host. */
export type Links = {
  /**
   * Returns a guest's link to the synchronous copy of its disks. Returns undefined if there is no guest, or
   * `Guests.inspect` has not found it yet.
   */
  of(vm: VmId): Link | undefined
  onChange(handler: (vm: VmId) => void): void
  /** Starts tracking the blocks that the guest writes, for this copy only. The link must be `alone`. */
  track(vm: VmId, copy: string, done: Done<void>): void
  /**
   * Sends the tracked blocks to the guest's synchronous copy. The guest keeps running, except for a short pause that is
   * not reported. `done` gets the bytes sent once the link to the copy is `paired`. After a failure the link is
   * `alone`, and the tracked blocks still cover the difference.
   */
  pair(vm: VmId, address: CopyAddress, done: Done<number>): void
  /**
   * Detaches the synchronous copy, so that the guest continues with its own disks even if the copy hangs. It cancels a
   * `pair` in progress, and succeeds at once if the guest's link to the copy is in the state `alone`.
   */
  unpair(vm: VmId, done: Done<void>): void
  /**
   * Sets the guest's lease. The guest runs only until `untilMs` of `Clock.nowMs` in this boot, with or without the
   * peer; then it is frozen, and reported as paused with `fenced`. A later time thaws it, and so does undefined, which
   * lifts the fence. Calls take effect in their order, also before `Guests.inspect`. A guest starts without a fence.
   */
  fence(vm: VmId, untilMs: number | undefined, done: Done<void>): void
}

/**
 * A synchronous copy on a standby. Its content is always crash-consistent: the VM's disks at one instant, as after a
 * power cut.
 */
export type Copy = {
  readonly vm: VmId
  readonly id: string
  /** The recovery point from which the standby's synchronous copy was made. */
  readonly point: Point
  /**
   * The time of the copy's content, by this host's wall clock: its last write while in sync, or else the time of its
   * point.
   */
  readonly atMs: number
  /** The images whose manifests the driver needs for the synchronous copy's disks. */
  readonly neededImages: readonly ImageId[]
  /** The images that the synchronous copy of the VM's disks was made from, but does not need any more. */
  readonly outgrown?: readonly ImageId[]
}

/**
 * The operations on the standby, which has at most one copy of each VM. An open copy accepts writes even while the peer
 * is down or restarts.
 */
export type Copies = {
  of(vm: VmId): Copy | undefined
  all(): Copy[]
  /**
   * Makes a synchronous copy of a VM's disks from a recovery point whose images are in the store. It replaces an
   * earlier copy of the VM in one step.
   */
  create(id: string, point: Point, done: Done<void>): void
  /**
   * Opens the synchronous copy of a VM's disks for writes from the peer `to`, and ends any earlier session. A copy is
   * inconsistent while it catches up, so the driver also keeps its last consistent content until `settle`.
   */
  open(vm: VmId, to: PeerId, done: Done<CopyAddress>): void
  /**
   * Records that the synchronous copy has caught up with the VM's disks. Fails with STALE unless `session` is the
   * copy's open session.
   */
  settle(vm: VmId, session: string, done: Done<void>): void
  /**
   * Durably stores UEFI variables that are newer than those in the recovery point from which the synchronous copy was
   * made. `promote` prefers them. Fails with NOT_FOUND unless the copy has this id.
   */
  keepVariables(vm: VmId, id: string, variables: Uint8Array, done: Done<void>): void
  /**
   * Fails if `promote` would fail, or if a file of the VM's synchronous copy was deleted. An open copy would keep
   * writing into a deleted file without an error.
   */
  readonly check?: (vm: VmId, done: Done<void>) => void
  /** Closes the VM's synchronous copy, so that it accepts no more writes. Succeeds at once if the copy is not open. */
  close(vm: VmId, done: Done<void>): void
  /**
   * Closes the synchronous copy, and atomically turns its last consistent content into the VM's disks. The result is as
   * if `Disks.prepare` had made the disks from the copy's recovery point, with these UEFI variables and with the copy's
   * id as their origin. Fails with ILLEGAL_STATE if the VM has disks here.
   */
  promote(vm: VmId, variables: Uint8Array | undefined, done: Done<void>): void
  /**
   * Stores the current content of a VM's synchronous copy as images, so that a move to this host finds their chunks
   * here. The images may be inconsistent.
   */
  capture(vm: VmId, done: Done<DiskState>): void
  remove(vm: VmId, done: Done<void>): void
}
