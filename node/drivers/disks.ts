/**
 * Port: the disks of this host's VMs, and the kept copies of VMs that have moved away. A disk is an overlay on a base
 * file; the base is written once from an image, while guests read it already. Every implementation passes test/contracts/disks.ts.
 */
import type { DiskImage, DiskState } from '../../protocols/disk-state.ts'
import type { ImageId, VmId } from '../../protocols/ids.ts'
import type { Done } from '../../protocols/outcome.ts'

export type Disks = {
  /**
   * Creates the disks of a VM in the given order, each from an image and grown to `bytes`. Disks that exist stay as
   * they are, so a restarted VM keeps its data. CHUNK_MISSING when the chunk store lacks a part of an image.
   */
  prepare(vm: VmId, disks: DiskState, done: Done<DiskHandle[]>): void
  /**
   * Makes disks ready for a later `prepare` with the same images, which then takes no longer for large ones. Another call
   * brings them to newer images, and writes only the difference. A restart of this peer deletes them. After a failure there are
   * none, and `prepare` makes them. DISK_FULL when there is no room for what has to be written.
   *
   * `bytesMax`: a disk that needs more than that gets a base of its own, which is written while guests read it.
   */
  stage(vm: VmId, disks: DiskState, done: Done<void>, bytesMax?: number): void
  /** Deletes what `stage` has made, and ends a call in progress. */
  unstage(vm: VmId, done: Done<void>): void
  /** Whether the VM has disks on this host; kept copies do not count. */
  has(vm: VmId): boolean
  /** The images that the VM's disks were created from, in order; undefined when it has no disks here. */
  basesOf(vm: VmId): readonly ImageId[] | undefined
  /**
   * Images whose base files are under the VM's disks, and under those that `stage` makes for it. They may be others than the disks
   * were created from, and their manifests are needed to capture the disks.
   */
  baseFilesOf(vm: VmId): readonly ImageId[]
  /**
   * Stores the content of a VM's disks as images, synced: all disks as they are at one moment, while a guest that runs goes
   * on. Reads only what was written since the last capture of a running guest, or else since the disks were created. BUSY
   * while another capture of the VM is in progress.
   */
  capture(vm: VmId, done: Done<CapturedDisk[]>): void
  /** The UEFI variables of a stopped VM, compressed; undefined when it has none. They stay with its disks. */
  variables(vm: VmId, done: Done<Uint8Array | undefined>): void
  /** Gives the disks of a VM that has moved here the variables that `variables` returned on its earlier host. */
  putVariables(vm: VmId, compressed: Uint8Array, done: Done<void>): void
  /** Turns the disks of a stopped VM into a kept copy named after `label`. A later `prepare` creates new disks. */
  setAside(vm: VmId, label: string, details: KeptCopyDetails, done: Done<void>): void
  /** The oldest first. */
  keptCopies(): KeptCopy[]
  /** Bytes that `dropKeptCopy` would free: the overlays, and bases that no other disk uses. */
  keptCopyBytes(name: string, done: Done<number>): void
  /** Deletes a kept copy, and bases that no other disk uses. Done at once when it does not exist. */
  dropKeptCopy(name: string, done: Done<void>): void
  /** Deletes a VM's disks. */
  remove(vm: VmId, done: Done<void>): void
}

/** A prepared disk. Only the hypervisor of the same driver reads the file. */
export type DiskHandle = {
  readonly path: string
  readonly format: 'raw' | 'qcow2'
  /** The file `base` under the disk is still being written. Until it exists, its content is read from a socket. */
  readonly served?: { readonly socket: string; readonly base: string }
  /** Set by the hypervisor: the file is read and written past the host's cache. */
  readonly isDirect?: boolean
}

export type CapturedDisk = DiskImage & {
  /** Of the chunks that the store did not have. */
  readonly newBytes: number
  /** About how much of the disk is not in its base. */
  readonly overlayBytes: number
}

export type KeptCopyDetails = {
  /** When the disks were set aside, by the wall clock. */
  readonly atMs: number
  /** Images with the same content as the disks; empty when the disks were never captured. */
  readonly content: readonly string[]
}

export type KeptCopy = KeptCopyDetails & {
  /** Unique on this host. */
  readonly name: string
  readonly vm: VmId
  /** Images that the overlays are based on. */
  readonly bases: readonly string[]
}
