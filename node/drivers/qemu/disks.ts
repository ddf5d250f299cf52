/**
 * QEMU's disks (node/drivers/disks.ts): each disk is a qcow2 overlay on a raw base file, which is written once for
 * each image (base-files.ts). Disks of VMs that are moving here are made by staged-disks.ts.
 *
 *   id                         tells this folder from another one at its path (folder-id.ts)
 *   bases/<image>.raw          deleted with the last overlay that is based on it
 *   vms/<vm>/disk<n>.qcow2     the disks of a VM, with disks.json, its UEFI variables and its TPM (firmware-files.ts)
 *   kept/<vm>.<label>/         a kept copy, with the same files
 *   copies/<vm>.<n>/           a synchronous copy of a VM of another host, with the same files (pairing/copies.ts)
 *
 * `image` in disks.json is the image of the base file: earlier versions delete bases that no disks.json names.
 *
 * Invariant: each of these files and folders is complete or does not exist. It is written under another name, which
 * contains PARTIAL, then renamed.
 */
import { randomUUID } from 'node:crypto'
import { mkdir, readdir, rename, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { z } from 'zod'
import { type DiskState, imagesOf } from '../../../protocols/disk-state.ts'
import { GodwitError } from '../../../protocols/errors.ts'
import type { ImageId, VmId } from '../../../protocols/ids.ts'
import { DISK_RESERVE_SHARE, DISKS_MAX } from '../../../protocols/limits.ts'
import type { Done } from '../../../protocols/outcome.ts'
import { exists, PARTIAL, syncFolder, writeWhole } from '../../../storage/files/durable.ts'
import type { FileChunkStore } from '../../../storage/files/chunk-store.ts'
import type { Stores } from '../../../storage/files/ingest.ts'
import { jsonWithSum, readJsonWithSum } from '../../../storage/checksums.ts'
import type { CapturedDisk, Disks, KeptCopy, KeptCopyDetails } from '../disks.ts'
import type { Capture } from '../driver.ts'
import { BaseFiles } from './base-files.ts'
import { CaptureTurns, type Turn } from './capture-turns.ts'
import { captureDisks } from './disk-captures.ts'
import { wrongState } from '../common/failures.ts'
import { checkTpm, putVariables, variablesIn } from './firmware-files.ts'
import { FolderId } from './folder-id.ts'
import type { RunningGuest } from './frozen-disks.ts'
import { allocatedBytes, manifestOf, readJson } from '../common/host-files.ts'
import type { DiskFile } from './machine.ts'
import { checkBacking } from './overlay-header.ts'
import { backingName, createOverlay, overlayBytes, usedBytes } from './overlays.ts'
import { type Disk, StagedDisks } from './staged-disks.ts'
import { qemuImg } from '../common/tools.ts'
import { answer, turns } from '../common/waits.ts'
import { WorkInProgress } from '../common/work.ts'
import { addedDisks } from '../../vm/disk-state.ts'
import type { DiskChange } from '../../vm/disk-slots.ts'
import { finishSwap, growOverlay, nextPath } from './changed-overlays.ts'

/** Of disks that are made from a point: about a second of writing. One that differs more from every base gets a base of its own. */
const NEAR_BYTES_MAX = 256 * 1024 ** 2

/** disks.json */
const recordSchema = z.object({
  version: z.literal(1),
  disks: z
    .array(
      z.object({
        image: z.string(),
        bytes: z.int().min(1),
        madeFrom: z.string().optional(),
        later: z.enum(['added', 'replaced']).optional(),
        renewal: z.string().optional(),
      }),
    )
    .max(DISKS_MAX),
  /** Written just before the folder moves to `kept/`. Older versions did not write it. */
  kept: z
    .object({
      atMs: z.number().min(0),
      content: z.array(z.string()).max(DISKS_MAX),
      point: z
        .object({
          cause: z.string(),
          guest: z.literal('off').exactOptional(),
          atMs: z.number().min(0).optional(),
          name: z.string(),
          spec: z.string(),
          epoch: z.tuple([z.int(), z.int(), z.int(), z.int()]).readonly(),
        })
        .optional(),
    })
    .optional(),
  origin: z.string().optional(),
  /** Of overlays that may still have to be renamed (changed-overlays.ts). */
  swap: z.string().optional(),
})

/** Older versions wrote disks.json without a checksum. */
const KEYS_WITHOUT_SUM = Object.keys(recordSchema.shape)

type DiskRecord = z.infer<typeof recordSchema>
type Kept = NonNullable<DiskRecord['kept']>
type DiskList = Disk[]
type Extras = { readonly variables: Uint8Array | undefined; readonly origin: string | undefined }

export type DisksOptions = Stores & {
  readonly folder: string
  readonly chunks: FileChunkStore
  /** The guest of a VM, if it runs. Without this only the disks of stopped VMs can be captured. */
  readonly runningGuest?: (vm: VmId) => Promise<RunningGuest | undefined>
  readonly work?: WorkInProgress
}

/** Changes the disks that the QEMU of a running guest has open (hot-plug.ts). */
export type OpenDisks = {
  /** Returns the size that it has afterwards. */
  grow(slot: number, bytes: number): Promise<number>
  replace(slot: number, overlay: string, base: string): Promise<void>
}

/** The folders of synchronous copies, by their names. */
type CopyDisks = {
  readonly all: ReadonlyMap<string, readonly Disk[]>
  folder(name: string): string
  /** Resolves when the disks and their bases are complete and synced. @param fill Adds files to the folder before it gets its name. */
  make(name: string, state: DiskState, origin: string, fill: (folder: string) => Promise<void>): Promise<void>
  /** Before a program opens them. Waits for a base that an earlier version has deleted. */
  check(name: string): Promise<void>
  capture(name: string): Promise<DiskState>
  /** @throws GodwitError ILLEGAL_STATE when the VM has disks here. */
  promote(name: string, vm: VmId, extras: Extras): Promise<void>
  remove(name: string): Promise<void>
}

export type QemuDisks = Disks<DiskFile> & {
  readonly copies: CopyDisks
  readonly capture: Capture
  /** As `change`, while the guest runs. */
  changeOpen(vm: VmId, changes: readonly DiskChange[], open: OpenDisks): Promise<void>
}

export async function openDisks(options: DisksOptions): Promise<QemuDisks> {
  const files = new DiskFiles(options)
  await files.load()
  const captures = new CaptureTurns()
  const change = <T>(done: Done<T>, work: () => Promise<T>): void => answer(files.inTurn(work), done)
  return {
    copies: {
      all: files.copies,
      folder: (name) => files.copyFolder(name),
      make: (...terms) => files.makeCopy(...terms),
      check: (name) => files.checkCopy(name),
      capture: (name) => files.captureCopy(name),
      promote: (...terms) => files.inTurn(() => files.promoteCopy(...terms)),
      remove: (name) => files.inTurn(() => files.removeCopy(name)),
    },
    prepare(vm, state, done, variables, origin) {
      const prepare = (): void => change(done, () => files.prepare(vm, state, { variables, origin }))
      if (origin === undefined || files.vms.has(vm)) return prepare()
      // After a failure `prepare` makes them, or names the cause.
      void files.stage(vm, state, NEAR_BYTES_MAX).then(prepare, prepare)
    },
    originOf: (vm) => (files.vms.has(vm) ? files.origins.get(vm) : undefined),
    unknownFolder: () => (files.id.isUnknown ? options.folder : undefined),
    has: (vm) => files.vms.has(vm),
    stage: (vm, disks, done, bytesMax) => answer(files.stage(vm, disks, bytesMax), done),
    unstage: (vm, done) => answer(files.staged.drop(vm), done),
    madeFrom: (vm) =>
      files.vms
        .get(vm)
        ?.filter(({ later }) => later !== 'added')
        .map(madeFrom),
    renewalOf: (vm) => files.vms.get(vm)?.find(({ renewal }) => renewal)?.renewal,
    change: (vm, changes, done, renewal) =>
      change(done, () => captures.run(vm, undefined, () => files.change(vm, changes, undefined, renewal))),
    changeOpen: (vm, changes, open) =>
      files.withBases(vm, changes, () =>
        files.inTurn(() => captures.run(vm, undefined, () => files.change(vm, changes, open))),
      ),
    stateOf: (vm) =>
      files.vms
        .get(vm)
        ?.map((disk) => ({ image: disk.later ? disk.image : madeFrom(disk), bytes: disk.bytes })),
    neededImages: (vm) => [...(files.vms.get(vm) ?? []).map(({ image }) => image), ...files.staged.bases(vm)],
    // Does not wait for changes to the disks of other VMs.
    capture: (vm, done, moment) =>
      answer(
        captures.run(vm, moment, (turn) => files.capture(vm, turn)),
        done,
      ),
    variables(vm, done) {
      const folder = join(options.folder, 'vms', vm)
      answer(
        checkTpm(folder).then(() => variablesIn(folder)),
        done,
      )
    },
    archive: (vm, label, details, done) => change(done, () => files.archive(vm, label, details)),
    usedBytes: (vm, slot, done) =>
      answer(
        usedBytes(diskPath(join(options.folder, 'vms', vm), slot), files.vms.get(vm)?.[slot]?.bytes ?? 0),
        done,
      ),
    keptCopies: () => files.keptCopies(),
    captureKept: (name, done) => answer(files.captureKept(name), done),
    keptCopyBytes: (name, done) => answer(files.keptCopyBytes(name), done),
    dropKeptCopy: (name, done) => change(done, () => files.dropKeptCopy(name)),
    remove: (vm, done) => change(done, () => files.remove(vm)),
  }
}

class DiskFiles {
  readonly vms = new Map<VmId, DiskList>()
  readonly origins = new Map<VmId, string | undefined>()
  readonly copies = new Map<string, DiskList>()
  readonly staged: StagedDisks
  readonly id: FolderId
  readonly #kept = new Map<string, { readonly disks: DiskList; readonly details: Kept }>()
  readonly #folders: Readonly<Record<'bases' | 'vms' | 'kept' | 'copies', string>>
  readonly #stores: Stores
  /** Bases of disks that are about to be plugged in. */
  readonly #expected = new Set<readonly ImageId[]>()
  readonly #bases: BaseFiles
  readonly #work: WorkInProgress
  readonly #runningGuest: DisksOptions['runningGuest']
  /** Runs changes one after the other, so that no base is deleted while an overlay is created on it. */
  readonly inTurn = turns()
  /** A folder with a damaged disks.json may use any base, so no base is deleted while there is one. */
  #hasUnreadable = false

  constructor({ folder, runningGuest, work = new WorkInProgress(), ...stores }: DisksOptions) {
    this.#work = work
    const folders = { bases: join(folder, 'bases'), vms: join(folder, 'vms'), kept: join(folder, 'kept') }
    this.#folders = { ...folders, copies: join(folder, 'copies') }
    this.id = new FolderId(folder)
    this.#stores = stores
    this.#runningGuest = runningGuest
    this.#bases = new BaseFiles(folders.bases, stores, (image) => this.#isUsed(image))
    this.staged = new StagedDisks({
      folder: folders.vms,
      stores,
      work,
      bases: () => this.#usedBases(),
      openBase: (image) => this.#bases.open(image),
      deleteUnusedBase: (image) => this.#deleteUnusedBase(image),
      inTurn: this.inTurn,
    })
  }

  /** Reads what is on disk, and deletes files that a crash left incomplete. */
  async load(): Promise<void> {
    for (const folder of Object.values(this.#folders)) await mkdir(folder, { recursive: true, mode: 0o700 })
    await this.id.load()
    if (this.id.isUnknown) return
    for (const folder of Object.values(this.#folders)) {
      for (const name of await readdir(folder))
        if (name.includes(PARTIAL)) await rm(join(folder, name), { recursive: true, force: true })
    }
    for await (const [vm, { disks, origin, swap }] of this.#recordsIn(this.#folders.vms)) {
      await finishSwap(join(this.#folders.vms, vm), swap)
      this.vms.set(vm, disks)
      this.origins.set(vm, origin)
    }
    for await (const [name, { disks, kept }] of this.#recordsIn(this.#folders.kept)) {
      const atMs = kept?.atMs ?? (await stat(join(this.#folders.kept, name))).mtimeMs
      this.#kept.set(name, { disks, details: { content: [], ...kept, atMs } })
    }
    for await (const [name, { disks }] of this.#recordsIn(this.#folders.copies)) this.copies.set(name, disks)
    await this.#bases.load(new Set(this.#usedBases()))
  }

  /** A VM whose disks.json is damaged does not start, because its folder exists already; other VMs are not affected. */
  async *#recordsIn(folder: string): AsyncGenerator<[name: string, record: DiskRecord]> {
    for (const name of await readdir(folder)) {
      const record = await readRecord(join(folder, name))
      if (record === undefined) this.#hasUnreadable = true
      else yield [name, record]
    }
  }

  /** Begins at once, so that a later `unstage` ends it. The id is read again before staged disks are used. */
  async stage(name: string, state: DiskState, bytesMax: number | undefined): Promise<void> {
    this.id.refuseUnknown()
    await this.staged.stage(name, state, bytesMax)
  }

  async prepare(vm: VmId, sources: DiskState, extras: Extras): Promise<DiskFile[]> {
    await this.id.check()
    const folder = join(this.#folders.vms, vm)
    const existing = this.vms.get(vm)
    await checkHeaders(folder, existing ?? [])
    // A restore is the way out for a folder whose disks.json is lost. Its files may still be of use.
    if (existing === undefined && extras.origin !== undefined && (await exists(folder))) {
      this.#hasUnreadable = true
      await rename(folder, join(this.#folders.kept, `${vm}.unread-${randomUUID()}`))
    }
    const staged = existing === undefined ? this.staged.find(vm, sources) : undefined
    const added = existing === undefined ? [] : addedDisks(existing.map(madeFrom), sources)
    const disks = [...(existing ?? staged ?? sources), ...added]
    const sockets = await Promise.all(disks.map(({ image }) => this.#bases.open(image)))
    if (staged !== undefined) await this.#adopt(vm, folder, staged, extras)
    else if (existing === undefined) {
      await this.#createDisks(vm, folder, sources, extras)
      // Other disks were made ready. They are deleted in another turn.
      void this.staged.drop(vm).catch(() => {})
    } else {
      await putVariables(folder, extras.variables)
      if (added.length > 0)
        this.vms.set(vm, await this.#createOverlays(folder, existing, added, this.origins.get(vm)))
    }
    return (this.vms.get(vm) ?? []).map(({ image }, index) => {
      const socket = sockets[index]
      const served = socket === undefined ? {} : { served: { socket, base: this.#bases.path(image) } }
      return { path: diskPath(folder, index), format: 'qcow2', ...served }
    })
  }

  async #adopt(vm: VmId, folder: string, disks: DiskList, { origin, variables }: Extras): Promise<void> {
    const staged = this.staged.folder(vm)
    await putVariables(staged, variables)
    await writeRecord(staged, { version: 1, disks, origin })
    await rename(staged, folder)
    this.origins.set(vm, origin)
    this.staged.release(vm)
    this.vms.set(vm, disks)
    await syncFolder(this.#folders.vms)
  }

  async #createDisks(
    vm: VmId,
    folder: string,
    sources: DiskState,
    { origin, variables }: Extras,
  ): Promise<void> {
    const partial = `${folder}${PARTIAL}`
    await rm(partial, { recursive: true, force: true })
    await mkdir(partial, { mode: 0o700 })
    try {
      await putVariables(partial, variables)
      const disks = await this.#createOverlays(partial, [], sources, origin)
      await rename(partial, folder)
      this.origins.set(vm, origin)
      await syncFolder(this.#folders.vms)
      this.vms.set(vm, disks)
    } catch (error) {
      await rm(partial, { recursive: true, force: true })
      throw error
    }
  }

  /** The record is written last. An overlay that it does not name was left by a crash, and is replaced. */
  async #createOverlays(
    folder: string,
    existing: DiskList,
    added: DiskState,
    origin: string | undefined,
  ): Promise<DiskList> {
    const disks = [...existing]
    for (const { image, bytes } of added) {
      const size = overlayBytes(bytes, (await manifestOf(image, this.#stores)).bytes)
      await createOverlay(diskPath(folder, disks.length), image, size)
      disks.push({ image, bytes: size })
    }
    await writeRecord(folder, { version: 1, disks, origin })
    return disks
  }

  /** Waits until the files of new bases are complete: a QEMU that runs cannot be given the socket of one that is not. */
  async withBases(vm: VmId, changes: readonly DiskChange[], work: () => Promise<void>): Promise<void> {
    const images = changes.flatMap(({ image }) => image ?? [])
    this.#expected.add(images)
    try {
      await this.#completeBases(vm, images)
      await work()
    } finally {
      this.#expected.delete(images)
      for (const image of images) await this.inTurn(() => this.#deleteUnusedBase(image))
    }
  }

  /** @param open Absent while the guest is off. */
  async change(vm: VmId, changes: readonly DiskChange[], open?: OpenDisks, renewal?: string): Promise<void> {
    const [folder, old] = [join(this.#folders.vms, vm), this.vms.get(vm)]
    if (old === undefined) throw new GodwitError({ code: 'NOT_FOUND', what: 'disk', name: vm })
    await this.id.check()
    if (open === undefined) await refuseInUse(vm, folder, old, 'changed')
    const [disks, swap] = [[...old], randomUUID()]
    for (const { bytes: wanted, image, slot } of changes) {
      const [path, before] = [diskPath(folder, slot), old[slot]]
      if (image === undefined) {
        if (before !== undefined)
          disks[slot] = { ...before, bytes: await (open?.grow(slot, wanted) ?? growOverlay(path, wanted)) }
        continue
      }
      const bytes = overlayBytes(wanted, (await manifestOf(image, this.#stores)).bytes)
      await createOverlay(nextPath(path, swap), image, bytes)
      await open?.replace(slot, nextPath(path, swap), this.#bases.path(image))
      const isAdded = before === undefined || before.later === 'added'
      disks[slot] = {
        image,
        bytes,
        ...(isAdded ? { later: 'added' } : { later: 'replaced', madeFrom: madeFrom(before) }),
      }
    }
    if (renewal !== undefined) for (const [slot, disk] of disks.entries()) disks[slot] = { ...disk, renewal }
    await syncFolder(folder)
    await writeRecord(folder, { version: 1, disks, origin: this.origins.get(vm), swap })
    this.vms.set(vm, disks)
    await finishSwap(folder, swap)
    for (const { image } of old) await this.#deleteUnusedBase(image)
  }

  async capture(vm: VmId, turn: Turn | undefined): Promise<CapturedDisk[]> {
    const disks = this.vms.get(vm)
    if (disks === undefined) throw new GodwitError({ code: 'NOT_FOUND', what: 'disk', name: vm })
    return this.#captureIn(join(this.#folders.vms, vm), vm, disks, await this.#runningGuest?.(vm), turn)
  }

  async captureKept(
    name: string,
  ): Promise<{ disks: DiskState; variables: Uint8Array | undefined; writtenAtMs: number }> {
    const kept = this.#kept.get(name)
    if (kept === undefined) throw new GodwitError({ code: 'NOT_FOUND', what: 'kept copy', name })
    const folder = join(this.#folders.kept, name)
    const files = await Promise.all(kept.disks.map((_, index) => stat(diskPath(folder, index))))
    const writtenAtMs = Math.max(...files.map(({ mtimeMs }) => mtimeMs))
    return {
      disks: await this.#captureIn(folder, name, kept.disks),
      variables: await variablesIn(folder),
      writtenAtMs,
    }
  }

  async #captureIn(
    folder: string,
    vm: string,
    disks: DiskList,
    guest?: RunningGuest,
    turn?: Turn,
  ): Promise<CapturedDisk[]> {
    await this.id.check()
    await checkHeaders(folder, disks)
    const sockets = await Promise.all(disks.map(({ image }) => this.#bases.open(image)))
    const all = disks.map((disk, at) => ({
      ...disk,
      path: diskPath(folder, at),
      socket: sockets[at],
      isShared: this.copies.get(vm) === disks,
    }))
    // A move may be how a VM leaves a disk that fills.
    const reserveShare = turn === undefined && this.vms.has(vm) ? 0 : DISK_RESERVE_SHARE
    const place = { vm, folder: this.#folders.vms, stores: this.#stores, turn, reserveShare }
    return this.#work.track(vm, 'reading', (onProgress) => captureDisks(guest, all, { ...place, onProgress }))
  }

  async archive(vm: VmId, label: string, { atMs, content, point }: KeptCopyDetails): Promise<void> {
    const disks = this.vms.get(vm)
    if (disks === undefined) return
    await refuseInUse(vm, join(this.#folders.vms, vm), disks)
    await this.id.check()
    const plain = `${vm}.${label.replaceAll(/[^A-Za-z0-9.:_-]/g, '_').slice(0, 100)}`
    let name = plain
    for (let number = 2; this.#kept.has(name); number++) name = `${plain}.${number}`
    const details = { atMs, content: imagesOf(content), ...(point && { point }) }
    // On a full disk the details cannot be written. The copy is kept without `content`, so it is never deleted for space.
    await writeRecord(join(this.#folders.vms, vm), { version: 1, disks, kept: details }).catch(
      () => (details.content = []),
    )
    await rename(join(this.#folders.vms, vm), join(this.#folders.kept, name))
    this.vms.delete(vm)
    this.#kept.set(name, { disks, details })
    await syncFolder(this.#folders.kept)
    await syncFolder(this.#folders.vms)
  }

  async remove(vm: VmId): Promise<void> {
    const disks = this.vms.get(vm)
    if (disks === undefined) return
    await refuseInUse(vm, join(this.#folders.vms, vm), disks)
    await this.#deleteFolder(this.#folders.vms, vm, disks, this.vms)
  }

  keptCopies(): KeptCopy[] {
    const copies = [...this.#kept].map(([name, { disks, details }]) => {
      const neededImages = [...new Set(imagesOf(disks))]
      const content = details.content.map((image, index) => ({ image, bytes: disks[index]?.bytes ?? 0 }))
      // A VM id contains no dot.
      return { name, vm: name.slice(0, name.indexOf('.')), neededImages, ...details, content }
    })
    return copies.toSorted((a, b) => a.atMs - b.atMs)
  }

  async keptCopyBytes(name: string): Promise<number> {
    const disks = this.#kept.get(name)?.disks ?? []
    const bases = new Set(disks.map(({ image }) => image).filter((image) => !this.#isUsed(image, name)))
    const overlays = disks.map((_, index) => diskPath(join(this.#folders.kept, name), index))
    let bytes = 0
    for (const path of overlays) bytes += await allocatedBytes(path)
    for (const image of bases) bytes += await this.#bases.bytes(image)
    return bytes
  }

  async dropKeptCopy(name: string): Promise<void> {
    const kept = this.#kept.get(name)
    if (kept !== undefined) await this.#deleteFolder(this.#folders.kept, name, kept.disks, this.#kept)
  }

  copyFolder(name: string): string {
    return join(this.#folders.copies, name)
  }

  async makeCopy(...[name, state, origin, fill]: Parameters<CopyDisks['make']>): Promise<void> {
    try {
      await this.stage(name, state, NEAR_BYTES_MAX)
      const [folder, disks] = [this.staged.folder(name), this.staged.find(name, state) ?? []]
      await this.#completeBases(name, imagesOf(disks))
      for (const index of disks.keys()) await syncFolder(diskPath(folder, index))
      await writeRecord(folder, { version: 1, disks, origin })
      await fill(folder)
      await this.id.check()
      await rename(folder, this.copyFolder(name))
      this.copies.set(name, disks)
      this.staged.release(name)
      await syncFolder(this.#folders.copies)
    } finally {
      await this.staged.drop(name)
    }
  }

  async #completeBases(subject: string, images: readonly ImageId[]): Promise<void> {
    for (const image of images)
      await this.#work.track(subject, 'writing', (onProgress) => this.#bases.complete(image, onProgress))
    await syncFolder(this.#folders.bases)
  }

  #copyNamed(name: string): DiskList {
    const disks = this.copies.get(name)
    if (disks === undefined) throw new GodwitError({ code: 'NOT_FOUND', what: 'synchronous copy', name })
    return disks
  }

  async checkCopy(name: string): Promise<void> {
    await this.id.check()
    await checkHeaders(this.copyFolder(name), this.#copyNamed(name))
    await this.#completeBases(name, imagesOf(this.#copyNamed(name)))
  }

  async captureCopy(name: string): Promise<DiskState> {
    const captured = await this.#captureIn(this.copyFolder(name), name, this.#copyNamed(name))
    return captured.map(({ image, bytes }) => ({ image, bytes }))
  }

  async promoteCopy(name: string, vm: VmId, { origin, variables }: Extras): Promise<void> {
    const disks = this.#copyNamed(name)
    if (this.vms.has(vm)) throw wrongState(vm, 'on this host with disks of its own', 'taken over')
    await this.id.check()
    await putVariables(this.copyFolder(name), variables)
    await rename(this.copyFolder(name), join(this.#folders.vms, vm))
    this.origins.set(vm, origin)
    this.vms.set(vm, disks)
    this.copies.delete(name)
    await syncFolder(this.#folders.vms)
    await syncFolder(this.#folders.copies)
    void this.staged.drop(vm).catch(() => {})
  }

  async removeCopy(name: string): Promise<void> {
    const disks = this.copies.get(name)
    if (disks !== undefined) await this.#deleteFolder(this.#folders.copies, name, disks, this.copies)
  }

  /** Renames the folder first, so that a crash never leaves a part of the disks under the old name. */
  async #deleteFolder(
    parent: string,
    name: string,
    disks: DiskList,
    list: Map<string, unknown>,
  ): Promise<void> {
    await this.id.check()
    const renamed = join(parent, `${name}${PARTIAL}`)
    await rename(join(parent, name), renamed)
    list.delete(name)
    await syncFolder(parent)
    await rm(renamed, { recursive: true, force: true })
    for (const { image } of disks) await this.#deleteUnusedBase(image)
  }

  async #deleteUnusedBase(image: ImageId): Promise<void> {
    if (!this.#isUsed(image)) await this.#bases.delete(image)
  }

  /** Whether an overlay may be based on the image. @param exceptKept Name of a kept copy that does not count. */
  #isUsed(image: ImageId, exceptKept?: string): boolean {
    return this.#hasUnreadable || this.id.isUnknown || this.#usedBases(exceptKept).includes(image)
  }

  #usedBases(exceptKept?: string): ImageId[] {
    const kept = [...this.#kept].filter(([name]) => name !== exceptKept).map(([, { disks }]) => disks)
    const disks = [...this.vms.values(), ...this.copies.values(), ...kept].flat()
    return [...disks.map(({ image }) => image), ...this.staged.bases(), ...[...this.#expected].flat()]
  }
}

const madeFrom = (disk: Disk): ImageId => disk.madeFrom ?? disk.image

export const diskPath = (folder: string, index: number): string => join(folder, `disk${index}.qcow2`)

const readRecord = (folder: string): Promise<DiskRecord | undefined> =>
  readJson(join(folder, 'disks.json'), recordSchema, (text) => readJsonWithSum(text, KEYS_WITHOUT_SUM))

const writeRecord = (folder: string, record: DiskRecord): Promise<void> =>
  writeWhole(join(folder, 'disks.json'), (file) => file.writeFile(jsonWithSum(record)))

/** The QEMU of a running guest locks the disks. */
async function refuseInUse(
  vm: VmId,
  folder: string,
  disks: DiskList,
  wanted = 'set aside or deleted',
): Promise<void> {
  for (const index of disks.keys()) {
    const { stderr } = await qemuImg('info', '-f', 'qcow2', diskPath(folder, index))
    if (/Failed to get .* lock/.test(stderr)) throw wrongState(vm, 'running', wanted)
  }
}

async function checkHeaders(folder: string, disks: DiskList): Promise<void> {
  for (const [index, { image }] of disks.entries())
    await checkBacking(diskPath(folder, index), backingName(image))
}
