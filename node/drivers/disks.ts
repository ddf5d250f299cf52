/**
 * The part of a driver (driver.ts) that keeps the disks of this host's VMs, and the kept copies of VMs that have moved away. Each driver
 * chooses how it stores them. Every implementation passes test/contracts/disks.ts.
 */
import type { DiskLabels } from '../../protocols/disk-label.ts'
import type { DiskImage, DiskState } from '../../protocols/disk-state.ts'
import type { ImageId, VmId } from '../../protocols/ids.ts'
import { type Done, refuse } from '../../protocols/outcome.ts'
import type { Point } from '../../protocols/points.ts'
import type { ChunkNames } from '../../storage/images/chunk-names.ts'
import type { Land } from '../../storage/images/landing.ts'
import type { DiskChange } from '../vm/disk-slots.ts'
import type { Cause } from '../../protocols/causes.ts'

export type Disks<Handle = unknown> = {
  /**
   * Creates the disks of a VM, each from its image and grown to `bytes`. Existing disks keep their data, and any
   * further disks in `state` are added (node/vm/disk-state.ts). Fails with CHUNK_MISSING if the chunk store lacks a
   * part of an image.
   *
   * `variables` are the UEFI variables of that state, as the method `variables` returned them on the VM's earlier host.
   * `origin` is what `originOf` will return for new disks. New disks get both in one atomic step.
   */
  prepare(vm: VmId, state: DiskState, done: Done<Handle[]>, variables?: Uint8Array, origin?: string): void
  /**
   * Grows, replaces and adds disks of a guest that is off (node/vm/disk-slots.ts). `madeFrom` stays as it is, so the
   * disks do not count as stale afterwards. After a crash each disk is whole, with or without its change. `renewal` is
   * the id that `renewalOf` will return. It is stored atomically with the changes.
   */
  change(vm: VmId, changes: readonly DiskChange[], done: Done<void>, renewal?: string): void
  /**
   * Prepares a container for new images, and reports whether its writable disk is to be kept. The next start then
   * deletes the files on that disk that have to go.
   */
  readonly keepChanges?: (vm: VmId, terms: KeptChanges, done: Done<boolean>) => void
  /**
   * Returns the id of the latest renewal, a request to replace disks, that this host has applied to the VM
   * (protocols/renewal.ts).
   */
  renewalOf(vm: VmId): string | undefined
  /** Returns the label of each disk that the VM has here. A new or replaced disk has no label. */
  labelsOf(vm: VmId): DiskLabels
  /** Stores the labels of a VM's disks durably. The guest may be running. */
  label(vm: VmId, labels: DiskLabels, done: Done<void>): void
  /**
   * Returns each disk's size, and the image from which it was made or replaced. Returns undefined if the VM has no
   * disks here.
   */
  stateOf(vm: VmId): DiskState | undefined
  /** Estimates how much of a disk has been written. It also works while the guest runs. */
  readonly usedBytes?: (vm: VmId, slot: number, done: Done<number>) => void
  /** Records which chunks the guest of a drill reads from its disks, from its next start on. */
  readonly recordReads?: (vm: VmId) => void
  /** Ends that recording, and returns for each disk the chunks in the order of their first read. */
  readonly takeReads?: (vm: VmId) => number[][]
  /** The id of the restore for which the VM's disks were made (protocols/points.ts). */
  originOf(vm: VmId): string | undefined
  /**
   * Writes disks in advance, so that a later `prepare` with the same images is fast whatever their size. Another call
   * updates them to newer images, and writes only the difference. A restart of this peer deletes staged disks. After a
   * failure none are staged, and `prepare` creates the disks. Fails with DISK_FULL if the data does not fit.
   *
   * A disk for which more than `bytesMax` must be written is completed while its guest runs.
   */
  stage(vm: VmId, disks: DiskState, done: Done<void>, bytesMax?: number): void
  /**
   * Announces that these images are being fetched, and that `stage` or `unstage` will follow. The driver may start with
   * the chunks that have arrived.
   */
  readonly foresee?: (vm: VmId, disks: DiskState) => void
  /**
   * Lets the downloads of images for disks in this pool write the base files of those disks. Call `release` once the
   * disks are staged or made, or will not be.
   */
  readonly landings?: (pool: string | undefined) => Landings
  /** Deletes the disks that were staged (made in advance) for the VM, and cancels a `stage` in progress. */
  unstage(vm: VmId, done: Done<void>): void
  /**
   * Returns the path of the disk folder if it is not the folder that this host had before, as when its disk is not
   * mounted. With `vm`, it also returns the path of an unavailable pool that has the VM's disks. No disks are created
   * or used in such a folder.
   */
  readonly unknownFolder?: (vm?: VmId) => string | undefined
  /**
   * Returns the host's pools, without the data folder. Disks are made in the pool that their VM's spec names, and
   * `prepare` moves existing disks there.
   */
  readonly pools?: () => readonly PoolState[]
  /**
   * Fails with QUOTA if disks of these images cannot fit. `what` names them in the error. Here and below, an undefined
   * `pool` means the data folder.
   */
  readonly checkRoom?: (
    pool: string | undefined,
    what: string,
    images: readonly ImageData[],
    done: Done<void>,
  ) => void
  /** Fails with QUOTA if the VM's disks on this host, at their present size, do not fit into `pool`. */
  readonly checkPoolChange?: (vm: VmId, name: string, pool: string | undefined, done: Done<void>) => void
  readonly usage?: (pool: string | undefined, done: Done<FolderUsage>) => void
  /**
   * Whether the driver lists disks of the VM. Disks that were kept here after the VM left do not count. Ask
   * `lookUpDisks` before you conclude that disks are gone or safe, because their folder may not be mounted.
   */
  has(vm: VmId): boolean
  /** The images that the VM's disks were created from, in order; undefined when it has no disks here. */
  madeFrom(vm: VmId): readonly ImageId[] | undefined
  /**
   * Returns the images whose manifests the driver needs for the VM's disks, including staged disks. They may differ
   * from `madeFrom`.
   */
  neededImages(vm: VmId): readonly ImageId[]
  /** Images that the VM's disks were made from, and that they no longer need. This host may have deleted them. */
  readonly outgrown?: (vm: VmId) => readonly ImageId[]
  /**
   * Returns whether the guest has overwritten much of the images from which its disks were made (`madeFrom`), or this
   * host may lack those images. A move then begins by capturing the disks.
   */
  readonly hasMovedOn?: (vm: VmId) => boolean
  /**
   * The driver's background work on disks. Without it, the chunk store and the disks each keep their own copy of the
   * data.
   */
  readonly upkeep?: Upkeep
  /**
   * The operations on deltas, which hold a disk's changes between two recovery points. They are present if this
   * driver's captures make deltas.
   */
  readonly deltas?: Deltas
  /** The UEFI variables and the TPM of a VM (node/vm/firmware-state.ts); undefined when it has none. They stay with its disks. */
  variables(vm: VmId, done: Done<Uint8Array | undefined>): void
  /** Turns the disks of a stopped VM into a kept copy named after `label`. A later `prepare` creates new disks. */
  archive(vm: VmId, label: string, details: KeptCopyDetails, done: Done<void>): void
  /** Lists the kept copies, the disks that stayed on this host after their VMs left, oldest first. */
  keptCopies(): KeptCopy[]
  /** Stores a kept copy (the disks that stayed here after their VM left) as synced images, and reads its UEFI variables. */
  captureKept(
    name: string,
    done: Done<{ disks: DiskState; variables: Uint8Array | undefined; writtenAtMs?: number }>,
  ): void
  /** Bytes that `dropKeptCopy` would free. */
  keptCopyBytes(name: string, done: Done<number>): void
  /**
   * Deletes a kept copy, the disks that stayed on this host after their VM left. It succeeds at once if the copy does
   * not exist.
   */
  dropKeptCopy(name: string, done: Done<void>): void
  /** Deletes a VM's disks. */
  remove(vm: VmId, done: Done<void>): void
}

/**
 * Background work that avoids storing the data of disks twice on this host
 * (docs/internals/decisions/0026-disks-held-once.md). Guests keep running meanwhile.
 */
export type Upkeep = {
  /** The interval between calls of `merge`, if the driver overrides the default. */
  readonly lookMs?: number
  /** Gives the driver access to the image store. It is called once, before the other methods. */
  follow(store: StoreAccess): void
  /**
   * Merges the written data of one disk into its base, if that is due for any of these VMs or for a synchronous copy.
   * `done` gets whether a disk was merged.
   *
   * @param leaving The VMs that are moving away. They are merged only if disk space is short.
   */
  merge(vms: readonly VmId[], leaving: readonly VmId[], done: Done<boolean>): void
  /** Makes the chunk store use the chunks inside base files in place, and repairs bases from the store. */
  holdBases(done: Done<void>): void
  /**
   * Moves the disks of these VMs into the pools that their specs name. For a running guest, only the parts that do not
   * change are brought there.
   */
  changePools(vms: readonly VmId[], done: Done<void>): void
  /** Ends when only a VM's overlays are left to move into the pool of its spec, and at once if it is in that pool. */
  copyAhead(vm: VmId, done: Done<void>): void
}

/** Works on the deltas of recovery points in the chunk store (storage/images/disk-delta.ts). Its results are synced. */
export type Deltas = {
  /**
   * Validates a delta from another peer, and must be called before the delta is recorded. Fails with IMAGE_INVALID
   * unless it is a delta for a disk of this size.
   */
  accept(delta: DiskImage, diskBytes: number, done: Done<void>): void
  /** Combines consecutive deltas into one delta with the same effect. */
  join(deltas: DiskState, diskBytes: number, done: Done<DiskImage>): void
  /**
   * Computes an image of a VM's disk from `chain`, which is an earlier image followed by its deltas. The work has lower priority
   * than guests unless it is urgent.
   */
  resolve(vm: VmId, chain: DiskState, diskBytes: number, isUrgent: () => boolean, done: Done<Resolved>): void
}

/**
 * An image computed from deltas. `isDamaged` means that the store has lost blocks that the image needs, and lists their
 * chunks as damaged.
 */
export type Resolved = DiskImage & { readonly isDamaged: boolean }

/**
 * The new images of a container. `isShared` means that its writable disk also holds the changes of sidecars, or mounted
 * files.
 */
export type KeptChanges = {
  readonly images: readonly { readonly slot: number; readonly image: ImageId }[]
  readonly isShared: boolean
}

export type Landings = { readonly land: Land; release(): void }

export type ImageData = { readonly image: ImageId; readonly dataBytes: number }

export type PoolState = {
  readonly name: string
  readonly path: string
  /** The capacity for VMs. It is 0 for a pool that was removed from the configuration, and for a pool with `shares`. */
  readonly capacityBytes: number
  readonly totalBytes: number
  readonly freeBytes: number
  /** The VMs whose disks are in this pool. */
  readonly vms: readonly VmId[]
  /** Whether the pool has any disks, including kept copies and synchronous copies. */
  readonly hasDisks: boolean
  readonly hasChunks: boolean
  /**
   * Set if this pool is on the file system of the pool `with`, and uses that pool's capacity. `mark` is the file that
   * an operator has yet to create to confirm this.
   */
  readonly shares?: { readonly with: string; readonly mark: string }
  /** Set if the pool's file system lacks features that Godwit needs. These are keys of protocols/pools.ts. */
  readonly lacks?: readonly string[]
  /**
   * Set while the pool is unavailable. `why` follows the pool's name in a sentence, as `is missing` does. An operator
   * deletes `link` to give the pool up.
   */
  readonly away?: { readonly why: string; readonly cause?: Cause; readonly link: string }
}

export type FolderUsage = {
  readonly totalBytes: number
  readonly freeBytes: number
  /**
   * The items that use space in the folder. `name` begins with a VM's id, or is an image's id for `bases`, which VMs
   * share.
   */
  readonly items: readonly {
    readonly kind: 'vms' | 'copies' | 'kept' | 'bases'
    readonly name: string
    readonly bytes: number
  }[]
}

/** What a driver needs of node/features/images/store/. */
export type StoreAccess = {
  /** Collects the names of all chunks that images need. */
  mark(done: Done<ChunkNames>): void
  /**
   * Deletes those of the images that nothing refers to. A later call of `mark`, which collects the chunks that images
   * need, leaves them out.
   */
  discard(images: readonly ImageId[]): void
  /** Collects garbage at once. */
  freeSpace(done: () => void): void
  /**
   * Returns in `own` the images of the VMs that `isOwn` selects, and of their recovery points. `others` are the images
   * that other VMs, names, pins, fleets and volumes keep on this host.
   */
  imagesByOwner(isOwn: (vm: VmId) => boolean): ImagesByOwner
  /** Returns the VMs that have the image in a recovery point on this host, and all images with a name at this site. */
  sourcesOf(image: ImageId): { readonly vms: readonly VmId[]; readonly named: readonly ImageId[] }
  /** Without it, every image must be complete before a disk is made on it. */
  readonly incomplete?: Incomplete
}

/**
 * The images on which disks may be made although their chunks are still being downloaded. A guest that reads a missing
 * chunk gets no error: the driver pauses it with the reason `no-data`, and resumes it when the chunk has arrived.
 */
export type Incomplete = {
  has(image: ImageId): boolean
  /** Has these chunks downloaded before all others, because a guest waits for them. */
  need(image: ImageId, indexes: readonly number[]): void
  /** Whether chunks that were passed to `need` have yet to arrive. */
  isAwaited(image: ImageId): boolean
  /** Reports the image's chunks as they arrive, until the returned function is called. */
  watch(image: ImageId, watcher: ChunkWatcher): () => void
}

export type ChunkWatcher = {
  stored(index: number): void
  /** Is called when the image is complete, or not needed any more. */
  ended(): void
}

export type ImagesByOwner = { readonly own: readonly ImageId[]; readonly others: readonly ImageId[] }

export type CapturedDisk = DiskImage & {
  /** The total size of the captured chunks that the store did not have yet. */
  readonly newBytes: number
  /** About how much of the disk was written on this host. */
  readonly overlayBytes: number
  /**
   * Set if `image` is a delta of this size against the previous scheduled recovery point (moment.ts). A disk that was
   * never written must not be stored as a delta, because a CD-ROM and a container's image are recognised by their ids.
   */
  readonly delta?: { readonly bytes: number; readonly base: ChainBase | undefined }
}

/**
 * An image made by merging a disk's overlay into its backing file, from which a chain of deltas starts. The overlay was
 * frozen `earlierDeltas` recovery points ago, so the deltas of those points apply on top of it.
 */
export type ChainBase = DiskImage & { readonly earlierDeltas: number }

export type KeptCopyDetails = {
  /** When the disks were archived, by the wall clock. */
  readonly atMs: number
  /** The images of the kept disks, or an empty list if the disks were never captured. */
  readonly content: DiskState
  /** The recovery point that the disks are to become. `atMs` is when the guest was stopped, if that is known. */
  readonly point?:
    | (Pick<Point, 'cause' | 'epoch' | 'name' | 'spec'> & {
        readonly guest?: 'off'
        readonly atMs?: number | undefined
      })
    | undefined
}

export type KeptCopy = KeptCopyDetails & {
  /** The name of the kept copy (the disks that stayed after their VM left), which is unique on this host. */
  readonly name: string
  readonly vm: VmId
  /**
   * The images whose manifests the driver needs for this kept copy, which holds the disks that a VM has left on this
   * host.
   */
  readonly neededImages: readonly ImageId[]
}

export const deltasOf = (disks: Pick<Disks, 'deltas'>): Deltas =>
  disks.deltas ?? refuse({ code: 'UNSUPPORTED', what: 'deltas with this driver' })

/**
 * Whether disks are on this host. They are `unknown` while a folder that may hold them is not mounted or does not
 * answer. Nothing may be deleted or given up on the grounds that unknown disks are present, or that they are absent.
 */
export type DiskPresence = 'present' | 'absent' | 'unknown'

/** Looks up the disks of a VM. Without `vm`, it says whether the host has disks besides those that its driver lists. */
export function lookUpDisks(disks: Pick<Disks, 'has' | 'pools' | 'unknownFolder'>, vm?: VmId): DiskPresence {
  if (disks.unknownFolder?.(vm) !== undefined) return 'unknown'
  if (vm !== undefined) return disks.has(vm) ? 'present' : 'absent'
  return disks.pools?.().some(({ away, hasDisks }) => away && hasDisks) === true ? 'unknown' : 'absent'
}
