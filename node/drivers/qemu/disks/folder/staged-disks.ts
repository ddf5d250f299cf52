/**
 * Stages the disks of VMs that are restored or cloned, or still run on another host. A move brings their images here in rounds, and after each
 * round the disks are made equal to the newest images, so that little is left to write when the guest is off:
 *
 *   (none) ──stage(A)──▶ an overlay on a base of this host, with the chunks in which A differs from it
 *                           │ ▲
 *                           │ └─stage(B): the chunks in which B differs from A
 *                           └──prepare(B): renamed, these are the disks of the VM (../disks.ts)
 *
 * A staged disk reuses the base of related disks on this host, if the image differs little from that base. Otherwise the
 * image gets its own base file, which is begun while the image is fetched (`foresee`), from the chunks that this host
 * has.
 *
 * Invariant: staged files are deleted at the peer's next start. So their written parts are tracked only in memory.
 */
import { mkdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { DiskLabel } from '../../../../../protocols/disk-label.ts'
import type { DiskState } from '../../../../../protocols/disk-state.ts'
import { GodwitError } from '../../../../../protocols/errors.ts'
import type { ImageId, VmId } from '../../../../../protocols/ids.ts'
import { PARTIAL } from '../../../../../storage/files/system/durable.ts'
import type { Stores } from '../../../../../storage/files/import/ingest.ts'
import { differenceOf } from '../../../../../storage/files/export/image-difference.ts'
import { dataBytesOf, type Manifest } from '../../../../../storage/images/manifest.ts'
import { writeChunks } from '../files/chunk-writes.ts'
import { manifestOf, spareBytes } from '../../../common/host-files.ts'
import type { Layers } from '../files/layers.ts'
import { createOverlay, overlayBytes } from '../files/overlays.ts'
import { turns } from '../../../common/waits.ts'
import type { OnProgress, WorkInProgress } from '../../../common/work.ts'

/**
 * The most data that is written into a staged overlay before the destination of a move reports a round of copying as
 * done. That takes minutes on a slow disk, and a source of an older release withdraws a move after half an hour without
 * progress. A disk that differs more gets a base of its own, which is written while the guest runs on it.
 */
const DIFFERENCE_BYTES_MAX = 16 * 1024 ** 3
/** The largest share of an image that may differ from a reused base. An image that differs more gets its own base. */
const DIFFERENCE_SHARE_MAX = 0.5
/**
 * The most backing files whose manifests are compared with an image's manifest, to find one that can be reused. A
 * comparison takes some milliseconds for each 10 GiB of data.
 */
const CANDIDATES_MAX = 32

/** An entry of disks.json. */
export type Disk = {
  /** The image of the base file under the overlay. */
  readonly image: ImageId
  readonly bytes: number
  /**
   * The image that was the disk's content at its creation. It is absent if that was the image of the disk's backing
   * file.
   */
  readonly madeFrom?: ImageId | undefined
  /**
   * Set if the disk was created from `image` after the VM's other disks. A replacement keeps the `madeFrom` of the disk
   * that it replaced.
   */
  readonly later?: 'added' | 'replaced' | undefined
  /** The id of the latest disk update ("renewal") that was applied to the VM's disks. */
  readonly renewal?: string | undefined
  readonly label?: DiskLabel | undefined
  /**
   * The merge state, present once the disk's overlay has been frozen. From then on, `image` does not describe what lies
   * under the overlay.
   */
  readonly layers?: Layers | undefined
}

type StagedDisk = {
  readonly path: string
  readonly base: ImageId
  readonly bytes: number
  /** The manifest of the disk's current content, or undefined while the disk is being written. */
  content: Manifest | undefined
}

/** The image of a base (backing) file, and the chunks in which another image differs from it. */
type Difference = { readonly base: ImageId; readonly changed: readonly number[] }

type Staged = {
  readonly disks: StagedDisk[]
  /**
   * The images whose base files are already being written while their chunks are fetched. They are incomplete, so they
   * do not count as bases in use.
   */
  readonly foreseen: Set<ImageId>
  readonly ended: AbortController
  /** Serialises the calls that work on this VM's staged disks. */
  readonly inTurn: Ports['inTurn']
}

/** How much may be written into an overlay. A disk that differs more from every base gets a base of its own. */
export type Allowance = {
  readonly bytesMax?: number | undefined
  /** Is asked while an overlay is written. The staging fails with CANCELLED once it returns false. */
  readonly mayWrite?: (leftBytes: number) => boolean
}

type Ports = {
  /** The folder that contains the VMs' disks. */
  readonly folder: string
  readonly stores: Stores
  readonly work: WorkInProgress
  /** Returns the images that disks of this host are based on. */
  readonly bases: () => readonly ImageId[]
  /** Returns those of the bases that the VM may read, when its disk is to have this image. */
  readonly relatedBases: (vm: VmId, image: ImageId) => readonly ImageId[]
  /**
   * Resolves when the image's base (backing) file can be read, with the socket that serves it until the file is
   * complete.
   */
  readonly openBase: (image: ImageId, vm: VmId) => Promise<string | undefined>
  readonly writeAhead: (manifest: Manifest) => void
  readonly deleteUnusedBase: (image: ImageId) => Promise<void>
  /** Runs `change` in the disk folder's queue, so that no base is deleted meanwhile. */
  readonly inTurn: <T>(change: () => Promise<T>) => Promise<T>
}

export class StagedDisks {
  readonly #ports: Ports
  readonly #vms = new Map<VmId, Staged>()

  constructor(ports: Ports) {
    this.#ports = ports
  }

  /**
   * Returns the images of the backing files under the disks that are staged for an incoming move of `vm`, or of all
   * VMs.
   */
  bases(vm?: VmId): ImageId[] {
    const all = vm === undefined ? [...this.#vms.values()] : [this.#vms.get(vm)]
    return all.flatMap((staged) => staged?.disks.map(({ base }) => base) ?? [])
  }

  folder(vm: VmId): string {
    return join(this.#ports.folder, `${vm}.staged${PARTIAL}`)
  }

  /** Returns the disks that are staged for a VM's incoming move, if their content equals the images `sources`. */
  find(vm: VmId, sources: DiskState): Disk[] | undefined {
    const disks = this.#vms.get(vm)?.disks ?? []
    const isEqual = sources.every(({ image, bytes }, index) => {
      const disk = disks[index]
      return disk?.content?.image === image && disk.bytes === overlayBytes(bytes, disk.content.bytes)
    })
    if (!isEqual || disks.length !== sources.length || disks.length === 0) return undefined
    return disks.map(({ base, bytes, content }) =>
      content === undefined || content.image === base
        ? { image: base, bytes }
        : { image: base, bytes, madeFrom: content.image },
    )
  }

  /** Forgets a VM's staged disks without deleting them. Call it once they have been renamed to be the VM's disks. */
  release(vm: VmId): void {
    this.#vms.delete(vm)
  }

  /**
   * Makes a VM's staged disks equal to the images `sources`.
   * @throws GodwitError DISK_FULL before writing data for which there is no space.
   */
  async stage(vm: VmId, sources: DiskState, allowance: Allowance = {}): Promise<void> {
    if (this.#vms.get(vm)?.ended.signal.aborted === true) await this.drop(vm)
    const staged = this.#stagedOf(vm)
    try {
      await staged.inTurn(() => this.#stage(vm, staged, sources, allowance))
    } catch (error) {
      await this.drop(vm)
      throw error
    }
  }

  /**
   * Starts to write the backing files for images that are still being fetched. A call of `stage` or `drop` must follow.
   * An image whose manifest has not arrived is left to a later call.
   */
  async foresee(vm: VmId, sources: DiskState): Promise<void> {
    const staged = this.#stagedOf(vm)
    await staged.inTurn(async () => {
      for (const [index, { image }] of sources.entries()) {
        const isKnown = staged.disks[index] !== undefined || staged.foreseen.has(image)
        if (isKnown || !this.#ports.stores.manifests.has(image)) continue
        const manifest = await manifestOf(image, this.#ports.stores)
        const near = await this.#nearest(vm, manifest, DIFFERENCE_BYTES_MAX)
        if (near !== undefined || staged.ended.signal.aborted) continue
        staged.foreseen.add(image)
        this.#ports.writeAhead(manifest)
      }
    })
  }

  #stagedOf(vm: VmId): Staged {
    const staged = this.#vms.get(vm) ?? {
      disks: [],
      foreseen: new Set(),
      ended: new AbortController(),
      inTurn: turns(),
    }
    this.#vms.set(vm, staged)
    return staged
  }

  /**
   * Deletes the base files that were begun while their images were fetched, unless a disk uses them. Call it within the
   * folder's `inTurn`.
   */
  async #forgetForeseen({ foreseen }: Staged): Promise<void> {
    for (const image of foreseen) await this.#ports.deleteUnusedBase(image)
    foreseen.clear()
  }

  async drop(vm: VmId): Promise<void> {
    const staged = this.#vms.get(vm)
    if (staged === undefined) return
    staged.ended.abort(cancelled(vm))
    await staged.inTurn(async () => {})
    await this.#ports.inTurn(async () => {
      // Meanwhile another call may have dropped these disks, and a third call may have staged new disks.
      if (this.#vms.get(vm) !== staged) return
      await rm(this.folder(vm), { recursive: true, force: true })
      this.#vms.delete(vm)
      for (const { base } of staged.disks) await this.#ports.deleteUnusedBase(base)
      await this.#forgetForeseen(staged)
    })
  }

  async #stage(vm: VmId, staged: Staged, sources: DiskState, allowance: Allowance): Promise<void> {
    const { bytesMax = DIFFERENCE_BYTES_MAX, mayWrite } = allowance
    await mkdir(this.folder(vm), { recursive: true, mode: 0o700 })
    for (const [index, { image, bytes }] of sources.entries()) {
      const manifest = await manifestOf(image, this.#ports.stores)
      const size = overlayBytes(bytes, manifest.bytes)
      const old = staged.disks[index]
      const known = old?.bytes === size ? old.content : undefined
      // If the comparison fails because the earlier manifest was deleted, the disk is staged from scratch.
      let changed: readonly number[] | undefined =
        known && (await differenceOf(known, manifest, chunksIn(bytesMax, manifest)).catch(() => undefined))
      if (changed === undefined) {
        const near = await this.#nearest(vm, manifest, bytesMax)
        const path = join(this.folder(vm), `disk${index}.qcow2`)
        changed = await this.#ports.inTurn(async () => {
          // The chosen base may be gone, if its last disk was deleted meanwhile.
          const isThere = near !== undefined && this.#ports.bases().includes(near.base)
          const base = isThere ? near.base : manifest.image
          staged.disks[index] = { path, base, bytes: size, content: undefined }
          await createOverlay(path, base, size, manifest)
          if (old !== undefined && old.base !== base) await this.#ports.deleteUnusedBase(old.base)
          return isThere ? near.changed : []
        })
        // The disk's base file is opened outside the disk folder's queue of operations. Opening it takes minutes on a
        // nearly full host, and other disks must not wait.
        await this.#ports.openBase((staged.disks[index] as StagedDisk).base, vm)
      }
      const { signal } = staged.ended
      await this.#ports.work.track(vm, 'writing', (report) => {
        const onProgress: OnProgress = (done, total) => {
          if (mayWrite?.(total - done) === false) staged.ended.abort(cancelled(vm))
          report(done, total)
        }
        return this.#write(vm, staged.disks[index] as StagedDisk, manifest, changed, { onProgress, signal })
      })
    }
    if (staged.foreseen.size > 0) await this.#ports.inTurn(() => this.#forgetForeseen(staged))
  }

  /**
   * Returns the related base (backing file) from which the image differs least, with the chunks that differ.
   */
  async #nearest(vm: VmId, manifest: Manifest, bytesMax: number): Promise<Difference | undefined> {
    const inUse = new Set(this.#ports.bases())
    if (inUse.has(manifest.image)) return { base: manifest.image, changed: [] }
    const candidates = [...inUse.intersection(new Set(this.#ports.relatedBases(vm, manifest.image)))]
    const spare = await spareBytes(this.#ports.folder)
    // If there is no space for another backing file, the image may differ from an existing backing file by any amount
    // that fits on the disk.
    const most =
      dataBytesOf(manifest) > spare
        ? spare / 2
        : Math.min(bytesMax, DIFFERENCE_SHARE_MAX * dataBytesOf(manifest))
    let best: Difference | undefined
    for (const base of candidates.slice(0, CANDIDATES_MAX)) {
      const limit = best === undefined ? chunksIn(most, manifest) : best.changed.length - 1
      // A base without a manifest is skipped. An earlier release may have deleted the manifest.
      const changed = await manifestOf(base, this.#ports.stores)
        .then((known) => differenceOf(known, manifest, limit))
        .catch(() => undefined)
      if (changed !== undefined) best = { base, changed }
    }
    return best
  }

  async #write(
    vm: VmId,
    disk: StagedDisk,
    manifest: Manifest,
    changed: readonly number[],
    task: { readonly onProgress: OnProgress; readonly signal: AbortSignal },
  ): Promise<void> {
    const { folder, openBase, stores } = this.#ports
    task.signal.throwIfAborted()
    if (changed.length > 0) {
      disk.content = undefined
      if ((await spareBytes(folder)) < changed.length * manifest.chunkBytes)
        throw new GodwitError({ code: 'DISK_FULL', path: disk.path })
      const socket = await openBase(disk.base, vm)
      await writeChunks({ ...disk, socket, place: folder }, manifest, changed, stores.chunks, task)
    }
    disk.content = manifest
  }
}

const cancelled = (vm: VmId): GodwitError =>
  new GodwitError({ code: 'CANCELLED', what: `the disks of ${vm}` })

const chunksIn = (bytes: number, { chunkBytes }: Manifest): number => Math.floor(bytes / chunkBytes)
