/**
 * The part of a driver (driver.ts) that keeps the disks of this host's VMs, and the kept copies of VMs that have moved away. Each driver
 * chooses how it stores them. Every implementation passes test/contracts/disks.ts.
 */
import type { DiskImage, DiskState } from '../../protocols/disk-state.ts'
import type { ImageId, VmId } from '../../protocols/ids.ts'
import { type Done, refuse } from '../../protocols/outcome.ts'
import type { Point } from '../../protocols/points.ts'
import type { ChunkNames } from '../../storage/images/chunk-names.ts'
import type { DiskChange } from '../vm/disk-slots.ts'

export type Disks<Handle = unknown> = {
  /**
   * Creates the disks of a VM, each from its image and grown to `bytes`. Disks that exist keep their data, and those that the state has
   * after them are added (node/vm/disk-state.ts). CHUNK_MISSING when the chunk store lacks a part of an image.
   *
   * `variables`: the UEFI variables of that state, as `variables` returned them on the VM's earlier host. `origin`: what
   * `originOf` returns for new disks; they get it and their variables in one step.
   */
  prepare(vm: VmId, state: DiskState, done: Done<Handle[]>, variables?: Uint8Array, origin?: string): void
  /**
   * Grows, replaces and adds disks of a guest that is off (node/vm/disk-slots.ts). `madeFrom` stays as it is, so they are not stale
   * afterwards. After a crash each disk is whole, with or without its change. `renewal`: what `renewalOf` returns; the disks get it
   * with the changes, in one step.
   */
  change(vm: VmId, changes: readonly DiskChange[], done: Done<void>, renewal?: string): void
  /** Before a container gets other images. `done` with whether its disk of changes is to stay; its next start then empties what has to go. */
  readonly keepChanges?: (vm: VmId, terms: KeptChanges, done: Done<boolean>) => void
  /** The id of the newest renewal of the VM's disks on this host (protocols/renewal.ts). */
  renewalOf(vm: VmId): string | undefined
  /** The size of each disk, and the image that was its content when it was made or replaced. Undefined when it has no disks here. */
  stateOf(vm: VmId): DiskState | undefined
  /** About how much of a disk has been written, also while its guest runs. */
  readonly usedBytes?: (vm: VmId, slot: number, done: Done<number>) => void
  /** The id of the restore for which the VM's disks were made (protocols/points.ts). */
  originOf(vm: VmId): string | undefined
  /**
   * Makes disks ready for a later `prepare` with the same images, which then takes no longer for large ones. Another call
   * brings them to newer images, and writes only the difference. A restart of this peer deletes them. After a failure there are
   * none, and `prepare` makes them. DISK_FULL when there is no room for what has to be written.
   *
   * `bytesMax`: a disk that needs more than that is completed while its guest runs.
   */
  stage(vm: VmId, disks: DiskState, done: Done<void>, bytesMax?: number): void
  /** These images are being fetched, and `stage` or `unstage` will follow. The driver may begin with the chunks that are here. */
  readonly foresee?: (vm: VmId, disks: DiskState) => void
  /** Deletes what `stage` has made, and ends a call in progress. */
  unstage(vm: VmId, done: Done<void>): void
  /**
   * The path of its folder, if that is not the one that this host had; with `vm`, also that of a pool which has its disks and is away. No
   * disks are then made there, and none that it has are used.
   */
  readonly unknownFolder?: (vm?: VmId) => string | undefined
  /** Disks are made in the pool that their VM's spec names, and `prepare` brings them there. The data folder is not among these. */
  readonly pools?: () => readonly PoolState[]
  /** QUOTA when disks of these images cannot fit. `what` names them. A `pool` that is undefined is the data folder, here and below. */
  readonly checkRoom?: (
    pool: string | undefined,
    what: string,
    images: readonly ImageData[],
    done: Done<void>,
  ) => void
  /** Fails with QUOTA when the disks that this host has of the VM, as they are now, do not fit into that pool. */
  readonly checkPoolChange?: (vm: VmId, name: string, pool: string | undefined, done: Done<void>) => void
  readonly usage?: (pool: string | undefined, done: Done<FolderUsage>) => void
  /** Whether the VM has disks on this host; kept copies do not count. */
  has(vm: VmId): boolean
  /** The images that the VM's disks were created from, in order; undefined when it has no disks here. */
  madeFrom(vm: VmId): readonly ImageId[] | undefined
  /** Images whose manifests the driver needs for the VM's disks, also for staged ones. They may be others than `madeFrom`. */
  neededImages(vm: VmId): readonly ImageId[]
  /** Images that the VM's disks were made from, and that they no longer need. This host may have deleted them. */
  readonly outgrown?: (vm: VmId) => readonly ImageId[]
  /** Whether the guest has overwritten much of `madeFrom`, or this host may lack those images. A move then begins with a capture. */
  readonly hasMovedOn?: (vm: VmId) => boolean
  /** Without it the store and the disks each keep their own copy of the data. */
  readonly upkeep?: Upkeep
  /** A driver whose captures make deltas has this. */
  readonly deltas?: Deltas
  /** The UEFI variables and the TPM of a VM (node/vm/firmware-state.ts); undefined when it has none. They stay with its disks. */
  variables(vm: VmId, done: Done<Uint8Array | undefined>): void
  /** Turns the disks of a stopped VM into a kept copy named after `label`. A later `prepare` creates new disks. */
  archive(vm: VmId, label: string, details: KeptCopyDetails, done: Done<void>): void
  /** The oldest first. */
  keptCopies(): KeptCopy[]
  /** Stores the disks of a kept copy as images, synced, and reads its UEFI variables. */
  captureKept(
    name: string,
    done: Done<{ disks: DiskState; variables: Uint8Array | undefined; writtenAtMs?: number }>,
  ): void
  /** Bytes that `dropKeptCopy` would free. */
  keptCopyBytes(name: string, done: Done<number>): void
  /** Deletes a kept copy. Done at once when it does not exist. */
  dropKeptCopy(name: string, done: Done<void>): void
  /** Deletes a VM's disks. */
  remove(vm: VmId, done: Done<void>): void
}

/** Keeps the data of disks once on this host (docs/internals/decisions/0026-disks-held-once.md). Guests run on meanwhile. */
export type Upkeep = {
  /** The pause between two calls of `merge`, if the driver wants another than the usual one. */
  readonly lookMs?: number
  /** Called once, before the others. */
  follow(store: StoreAccess): void
  /**
   * Merges what has been written to one disk of these VMs or of a synchronous copy, if that is due. `done` with whether it has.
   *
   * @param leaving Those of them that are merged only if room is short.
   */
  merge(vms: readonly VmId[], leaving: readonly VmId[], done: Done<boolean>): void
  /** Has the chunk store hold the chunks of bases in place, and mends bases from it. */
  holdBases(done: Done<void>): void
  /** Brings the disks of these VMs into the pools that their specs name; of a guest that runs, all that does not change. */
  changePools(vms: readonly VmId[], done: Done<void>): void
}

/** Works on the deltas of recovery points in the chunk store (storage/images/disk-delta.ts). Its results are synced. */
export type Deltas = {
  /** Call it before a delta from another peer is recorded. It fails with IMAGE_INVALID unless that is a delta for a disk of this size. */
  accept(delta: DiskImage, diskBytes: number, done: Done<void>): void
  /** Makes one delta that does what these do one after the other. */
  join(deltas: DiskState, diskBytes: number, done: Done<DiskImage>): void
  /** Makes the image of a disk from an earlier image, followed by the deltas on it. The work gives way to guests unless it is urgent. */
  resolve(chain: DiskState, diskBytes: number, isUrgent: () => boolean, done: Done<Resolved>): void
}

/** `isDamaged`: the store has lost blocks that the image needs, and lists their chunks as damaged. */
export type Resolved = DiskImage & { readonly isDamaged: boolean }

/** `isShared`: the disk also has the changes of sidecars, or mounted files. */
export type KeptChanges = {
  readonly images: readonly { readonly slot: number; readonly image: ImageId }[]
  readonly isShared: boolean
}

export type ImageData = { readonly image: ImageId; readonly dataBytes: number }

export type PoolState = {
  readonly name: string
  readonly path: string
  /** The room for VMs. It is 0 for a pool that the configuration no longer names, and for one that has `shares`. */
  readonly capacityBytes: number
  readonly totalBytes: number
  readonly freeBytes: number
  /** Those with their disks in it. */
  readonly vms: readonly VmId[]
  /** Also of kept copies and synchronous copies. */
  readonly hasDisks: boolean
  readonly hasChunks: boolean
  /** This pool lies on the file system of the pool `with`, and uses its capacity. `mark` is the file that an operator has yet to make to confirm that. */
  readonly shares?: { readonly with: string; readonly mark: string }
  /** `why` follows its name: `is missing`. `link` is what an operator deletes to give it up. */
  readonly away?: { readonly why: string; readonly link: string }
}

export type FolderUsage = {
  readonly totalBytes: number
  readonly freeBytes: number
  /** `name` begins with the id of a VM; of `bases`, which several of them share, it is that of an image. */
  readonly items: readonly {
    readonly kind: 'vms' | 'copies' | 'kept' | 'bases'
    readonly name: string
    readonly bytes: number
  }[]
}

/** What a driver needs of node/features/images/store/. */
export type StoreAccess = {
  /** The chunks that images need. */
  mark(done: Done<ChunkNames>): void
  /** Deletes those of the images that nothing refers to. A later `mark` leaves them out. */
  discard(images: readonly ImageId[]): void
  /** Collects garbage at once. */
  freeSpace(done: () => void): void
  /** The images of these VMs and of their points, and those that other VMs, names, pins, fleets and volumes keep on this host. */
  imagesByOwner(isOwn: (vm: VmId) => boolean): ImagesByOwner
}

export type ImagesByOwner = { readonly own: readonly ImageId[]; readonly others: readonly ImageId[] }

export type CapturedDisk = DiskImage & {
  /** Of the chunks that the store did not have. */
  readonly newBytes: number
  /** About how much of the disk was written on this host. */
  readonly overlayBytes: number
  /** Set if `image` is a delta of this size on the previous point of its series (moment.ts). */
  readonly delta?: { readonly bytes: number; readonly base: ChainBase | undefined }
}

/** A merge has made this image. Its overlay was frozen `earlierDeltas` points ago, so the deltas of those points apply on top of it. */
export type ChainBase = DiskImage & { readonly earlierDeltas: number }

export type KeptCopyDetails = {
  /** When the disks were archived, by the wall clock. */
  readonly atMs: number
  /** The state of the disks; empty when they were never captured. */
  readonly content: DiskState
  /** The recovery point that the disks are to become. `atMs`: when its guest was stopped, if that is known. */
  readonly point?:
    | (Pick<Point, 'cause' | 'epoch' | 'name' | 'spec'> & {
        readonly guest?: 'off'
        readonly atMs?: number | undefined
      })
    | undefined
}

export type KeptCopy = KeptCopyDetails & {
  /** Unique on this host. */
  readonly name: string
  readonly vm: VmId
  /** As `neededImages` of a VM. */
  readonly neededImages: readonly ImageId[]
}

export const deltasOf = (disks: Pick<Disks, 'deltas'>): Deltas =>
  disks.deltas ?? refuse({ code: 'UNSUPPORTED', what: 'deltas with this driver' })

/** Whether a folder with disks is not mounted. What this host does not find may then be there. */
export const hasUnmountedDisks = (disks: Pick<Disks, 'pools' | 'unknownFolder'>): boolean =>
  disks.unknownFolder?.() !== undefined ||
  disks.pools?.().some(({ away, hasDisks }) => away && hasDisks) === true
