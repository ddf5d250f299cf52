/**
 * Disks of VMs that still run on another host. A move brings their images here in rounds, and after each round the disks are made equal
 * to the newest images, so that little is left to write when the guest is off:
 *
 *   (none) ──stage(A)──▶ an overlay on a base of this host, with the chunks in which A differs from it
 *                           │ ▲
 *                           │ └─stage(B): the chunks in which B differs from A
 *                           └──prepare(B): renamed, these are the disks of the VM (../disks.ts)
 *
 * The base is one that other disks here use already, if the image differs from it in little; else that of the image itself. That file
 * is begun while the image is fetched (`foresee`), from the chunks that this host has.
 *
 * Invariant: these files are deleted at the next start. So it is only in memory which parts of them are written.
 */
import { mkdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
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
 * The most that is written before the destination reports a round: minutes on a slow disk, while an older source withdraws a move without
 * progress after half an hour. Beyond it the disk gets a base of its own, which is written while the guest runs on it.
 */
const DIFFERENCE_BYTES_MAX = 16 * 1024 ** 3
/** An image that has less than half in common with a base is a base itself. */
const DIFFERENCE_SHARE_MAX = 0.5
/** Their manifests are compared with that of the image: some milliseconds for each 10 GiB of data. */
const CANDIDATES_MAX = 32

/** An entry of disks.json. */
export type Disk = {
  /** The image of the base file under the overlay. */
  readonly image: ImageId
  readonly bytes: number
  /** The image that the disk had as its content when it was made; absent if it was that of the base. */
  readonly madeFrom?: ImageId | undefined
  /** It was made from `image` after the others. One that has replaced a disk keeps the `madeFrom` of that disk. */
  readonly later?: 'added' | 'replaced' | undefined
  /** The newest renewal of its VM's disks. */
  readonly renewal?: string | undefined
  /** Once its overlay has been frozen. `image` is then no longer what lies under it. */
  readonly layers?: Layers | undefined
}

type StagedDisk = {
  readonly path: string
  readonly base: ImageId
  readonly bytes: number
  /** Undefined while it is being written. */
  content: Manifest | undefined
}

/** A base, and the chunks in which an image differs from it. */
type Difference = { readonly base: ImageId; readonly changed: readonly number[] }

type Staged = {
  readonly disks: StagedDisk[]
  /** Images whose bases are written ahead. They are incomplete, so they do not count as bases in use. */
  readonly foreseen: Set<ImageId>
  readonly ended: AbortController
  /** One call after the other. */
  readonly inTurn: Ports['inTurn']
}

type Ports = {
  /** That of the VMs' disks. */
  readonly folder: string
  readonly stores: Stores
  readonly work: WorkInProgress
  /** Images that disks of this host are based on. */
  readonly bases: () => readonly ImageId[]
  /** Resolves when the base can be read, with the socket that serves it until its file is complete. */
  readonly openBase: (image: ImageId, vm: VmId) => Promise<string | undefined>
  readonly writeAhead: (manifest: Manifest) => void
  readonly deleteUnusedBase: (image: ImageId) => Promise<void>
  /** No base is deleted meanwhile. */
  readonly inTurn: <T>(change: () => Promise<T>) => Promise<T>
}

export class StagedDisks {
  readonly #ports: Ports
  readonly #vms = new Map<VmId, Staged>()

  constructor(ports: Ports) {
    this.#ports = ports
  }

  /** Images whose bases are in use. */
  bases(vm?: VmId): ImageId[] {
    const all = vm === undefined ? [...this.#vms.values()] : [this.#vms.get(vm)]
    return all.flatMap((staged) => staged?.disks.map(({ base }) => base) ?? [])
  }

  folder(vm: VmId): string {
    return join(this.#ports.folder, `${vm}.staged${PARTIAL}`)
  }

  /** The disks of a VM, if they have the content of these images. */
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

  /** They are the VM's disks now, under another name. */
  release(vm: VmId): void {
    this.#vms.delete(vm)
  }

  /** @throws GodwitError DISK_FULL before anything is written, when there is no room for it. */
  async stage(vm: VmId, sources: DiskState, bytesMax = DIFFERENCE_BYTES_MAX): Promise<void> {
    if (this.#vms.get(vm)?.ended.signal.aborted === true) await this.drop(vm)
    const staged = this.#stagedOf(vm)
    try {
      await staged.inTurn(() => this.#stage(vm, staged, sources, bytesMax))
    } catch (error) {
      await this.drop(vm)
      throw error
    }
  }

  /** These images are being fetched, and `stage` or `drop` follows. Images without a manifest here are left to a later call. */
  async foresee(vm: VmId, sources: DiskState): Promise<void> {
    const staged = this.#stagedOf(vm)
    await staged.inTurn(async () => {
      for (const [index, { image }] of sources.entries()) {
        const isKnown = staged.disks[index] !== undefined || staged.foreseen.has(image)
        if (isKnown || !this.#ports.stores.manifests.has(image)) continue
        const manifest = await manifestOf(image, this.#ports.stores)
        const near = await this.#nearest(manifest, DIFFERENCE_BYTES_MAX)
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

  /** Deletes what was written ahead, unless a disk uses it. Call it in the turn of the folder. */
  async #forgetForeseen({ foreseen }: Staged): Promise<void> {
    for (const image of foreseen) await this.#ports.deleteUnusedBase(image)
    foreseen.clear()
  }

  async drop(vm: VmId): Promise<void> {
    const staged = this.#vms.get(vm)
    if (staged === undefined) return
    staged.ended.abort(new GodwitError({ code: 'CANCELLED', what: `the disks of ${vm}` }))
    await staged.inTurn(async () => {})
    await this.#ports.inTurn(async () => {
      // Another call may have dropped it, and a third one may have begun again.
      if (this.#vms.get(vm) !== staged) return
      await rm(this.folder(vm), { recursive: true, force: true })
      this.#vms.delete(vm)
      for (const { base } of staged.disks) await this.#ports.deleteUnusedBase(base)
      await this.#forgetForeseen(staged)
    })
  }

  async #stage(vm: VmId, staged: Staged, sources: DiskState, bytesMax: number): Promise<void> {
    await mkdir(this.folder(vm), { recursive: true, mode: 0o700 })
    for (const [index, { image, bytes }] of sources.entries()) {
      const manifest = await manifestOf(image, this.#ports.stores)
      const size = overlayBytes(bytes, manifest.bytes)
      const old = staged.disks[index]
      const known = old?.bytes === size ? old.content : undefined
      // The earlier manifest may have been deleted.
      let changed: readonly number[] | undefined =
        known && (await differenceOf(known, manifest, chunksIn(bytesMax, manifest)).catch(() => undefined))
      if (changed === undefined) {
        const near = await this.#nearest(manifest, bytesMax)
        const path = join(this.folder(vm), `disk${index}.qcow2`)
        changed = await this.#ports.inTurn(async () => {
          // The last disk on that base may have been deleted meanwhile.
          const isThere = near !== undefined && this.#ports.bases().includes(near.base)
          const base = isThere ? near.base : manifest.image
          staged.disks[index] = { path, base, bytes: size, content: undefined }
          await createOverlay(path, base, size, manifest)
          if (old !== undefined && old.base !== base) await this.#ports.deleteUnusedBase(old.base)
          return isThere ? near.changed : []
        })
        // On a host that is nearly full this takes minutes, for which other disks do not wait.
        await this.#ports.openBase((staged.disks[index] as StagedDisk).base, vm)
      }
      const { signal } = staged.ended
      await this.#ports.work.track(vm, 'writing', (onProgress) =>
        this.#write(vm, staged.disks[index] as StagedDisk, manifest, changed, { onProgress, signal }),
      )
    }
    if (staged.foreseen.size > 0) await this.#ports.inTurn(() => this.#forgetForeseen(staged))
  }

  /** The base in use from which the image differs least. */
  async #nearest(manifest: Manifest, bytesMax: number): Promise<Difference | undefined> {
    const candidates = [...new Set(this.#ports.bases())]
    if (candidates.includes(manifest.image)) return { base: manifest.image, changed: [] }
    const spare = await spareBytes(this.#ports.folder)
    // Without room for another base, any difference that fits is better.
    const most =
      dataBytesOf(manifest) > spare
        ? spare / 2
        : Math.min(bytesMax, DIFFERENCE_SHARE_MAX * dataBytesOf(manifest))
    let best: Difference | undefined
    for (const base of candidates.slice(0, CANDIDATES_MAX)) {
      const limit = best === undefined ? chunksIn(most, manifest) : best.changed.length - 1
      // An earlier version may have deleted the manifest of a base.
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

const chunksIn = (bytes: number, { chunkBytes }: Manifest): number => Math.floor(bytes / chunkBytes)
