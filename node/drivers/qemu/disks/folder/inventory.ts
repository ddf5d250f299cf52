/**
 * Tracks the disks in one disk folder (../disks.ts), and the bases (backing files) that those disks use.
 * Invariant: a base is deleted, taken over for merging an overlay into it, or given a new disk only in `inTurn`.
 */
import { mkdir, readdir, rename, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { GodwitError } from '../../../../../protocols/errors.ts'
import type { ImageId, VmId } from '../../../../../protocols/ids.ts'
import { PARTIAL, syncFolder } from '../../../../../storage/files/system/durable.ts'
import { ALWAYS_THERE } from '../../../../../storage/files/system/mount.ts'
import type { Pool } from '../../../common/pools.ts'
import { type Starts, turns, turnsByKey } from '../../../common/waits.ts'
import { WorkInProgress } from '../../../common/work.ts'
import { BaseFiles } from '../files/base-files.ts'
import { finishSwap } from '../files/changed-overlays.ts'
import { FolderId } from './folder-id.ts'
import type { RunningGuest } from '../captures/frozen-disks.ts'
import type { Writer } from '../merging/graph.ts'
import { HeldBases } from '../merging/held-bases.ts'
import { baseOf } from '../files/layers.ts'
import type { MergeSizes } from '../merging/policy.ts'
import { MergeReserve } from '../merging/reserve.ts'
import { type DiskSet, DiskUpkeep } from '../merging/upkeep.ts'
import { type Disk, StagedDisks } from './staged-disks.ts'
import {
  checkHeaders,
  checkRecord,
  type DiskRecord,
  type Kept,
  neededBy,
  readRecord,
  refuseInUse,
  sharedBaseOf,
  writeRecord,
} from './records.ts'

export const KINDS = ['vms', 'copies', 'kept'] as const
export type Kind = (typeof KINDS)[number]
export type WithWriter = (name: string, work: (writer: Writer | undefined) => Promise<void>) => Promise<void>

export type FolderOptions = HeldBases['stores'] & {
  readonly folder: string
  /** The pool that contains the folder. It is absent for the disk folder in the data folder. */
  readonly pool?: Pool
  /** Returns a VM's guest if it runs. Without this function only the disks of stopped VMs can be captured. */
  readonly runningGuest?: (vm: VmId) => Promise<RunningGuest | undefined>
  readonly work?: WorkInProgress
  readonly mergeSizes?: MergeSizes
  /** The per-VM queue that serialises the starts of guests with other work on their disks. */
  readonly starts?: Starts
}

export class Inventory {
  readonly vms = new Map<VmId, Disk[]>()
  readonly copies = new Map<string, Disk[]>()
  readonly kept = new Map<string, Disk[]>()
  readonly origins = new Map<VmId, string | undefined>()
  readonly keptDetails = new Map<string, Kept>()
  readonly folder: string
  readonly pool: Pool | undefined
  readonly id: Pick<FolderId, 'check' | 'isUnknown' | 'load' | 'refuseUnknown'>
  readonly stores: HeldBases['stores']
  readonly work: WorkInProgress
  readonly starts: Starts
  readonly runningGuest: FolderOptions['runningGuest']
  readonly held: HeldBases
  readonly bases: BaseFiles
  readonly staged: StagedDisks
  readonly upkeep: DiskUpkeep
  readonly reserve: MergeReserve
  readonly inTurn = turns()
  /** Serialises the writes of each folder's disks.json. */
  readonly writing = turnsByKey<string>()
  withCopyWriter: WithWriter = (_, work) => work(undefined)
  /** Whether some disks.json is unreadable. Its disks may use any base, so no base is deleted while this is set. */
  hasUnreadable = false
  /** The images whose backing files are kept for disks that are about to be created. */
  readonly #expected = new Set<readonly ImageId[]>()

  /**
   * @param storeReserves Returns the space that is reserved for merging overlays in the disk folders that share a file
   * system with the chunk store.
   */
  constructor(
    { folder, mergeSizes, pool, runningGuest, starts, work, ...stores }: FolderOptions,
    storeReserves: () => readonly MergeReserve[],
  ) {
    this.folder = folder
    this.pool = pool
    this.id = pool ?? new FolderId(folder)
    this.stores = stores
    this.work = work ?? new WorkInProgress()
    this.starts = starts ?? turnsByKey()
    this.runningGuest = runningGuest
    this.held = new HeldBases(join(folder, 'held'), stores, mergeSizes)
    this.bases = new BaseFiles(join(folder, 'bases'), this.held, (image) => this.isUsed(image))
    this.reserve = new MergeReserve(folder)
    this.upkeep = new DiskUpkeep(
      {
        folder,
        held: this.held,
        inTurn: this.inTurn,
        isShared: async (image, path, disk) => this.isUsed(image, [disk]) && this.bases.isFile(image, path),
        publish: async (image, path, disk) =>
          this.isUsed(image, [disk]) ? undefined : this.bases.publish(image, path),
        withdraw: async (image, disk) =>
          this.isUsed(image, [disk]) ? undefined : this.bases.withdraw(image),
        isRead: () => this.bases.isWriting,
        reserves: () => [...new Set([this.reserve, ...storeReserves()])],
      },
      this.work,
    )
    this.staged = new StagedDisks({
      folder: this.pathOf('vms'),
      stores,
      work: this.work,
      bases: () => this.usedBases().filter((image) => !this.bases.isIncomplete(image)),
      relatedBases: (name, image) => this.#relatedBases(name, image),
      openBase: (image, vm) => this.openBase(vm, image),
      // No base (backing) file is written in advance for an incoming move while a disks.json is unreadable. Bases are
      // not deleted then, so a cancelled move would leave the writer process behind.
      writeAhead: (manifest) => void (this.hasUnreadable || this.bases.writeAhead(manifest)),
      deleteUnusedBase: (image) => this.#deleteUnusedBase(image),
      inTurn: this.inTurn,
    })
  }

  pathOf(kind: Kind, name = ''): string {
    return join(this.folder, kind, name)
  }

  /** Reads what is on disk, and deletes files that a crash left incomplete. */
  async load(): Promise<void> {
    const folders = [...KINDS, 'bases'].map((name) => join(this.folder, name))
    for (const folder of folders) await mkdir(folder, { recursive: true, mode: 0o700 })
    await this.id.load()
    if (this.id.isUnknown) return
    for (const folder of folders)
      for (const name of await readdir(folder))
        if (name.includes(PARTIAL)) await rm(join(folder, name), { recursive: true, force: true })
    const found = await Promise.all(KINDS.map((kind) => Array.fromAsync(this.#recordsIn(kind))))
    await this.stores.chunks.files.attach(this.held.folder, this.pool ?? ALWAYS_THERE)
    // The records are added in one synchronous step, because other code may query a returning pool while it loads.
    for (const [kind, name, { disks, kept, origin }] of found.flat()) {
      this[kind].set(name, disks)
      if (kind === 'vms') this.origins.set(name, origin)
      if (kind === 'kept' && kept !== undefined) this.keptDetails.set(name, kept)
    }
    await this.bases.load(new Set(this.#allDisks().flatMap((disk) => sharedBaseOf(disk) ?? [])))
    await this.upkeep.sizeReserve(this.allSets())
  }

  /**
   * Yields the readable disks.json records of one kind. A VM whose record is damaged does not start, because its folder
   * already exists. Other VMs are not affected.
   */
  async *#recordsIn(kind: Kind): AsyncGenerator<[Kind, name: string, record: DiskRecord]> {
    for (const name of await readdir(this.pathOf(kind))) {
      const folder = this.pathOf(kind, name)
      const record = await readRecord(folder)
      this.hasUnreadable ||= record === undefined
      if (record === undefined) continue
      if (kind === 'vms') await finishSwap(folder, record.swap)
      if (kind === 'kept') record.kept ??= { content: [], atMs: (await stat(folder)).mtimeMs }
      yield [kind, name, record]
    }
  }

  setOf(kind: Kind, name: string): DiskSet {
    const folder = this.pathOf(kind, name)
    const disks = (): Disk[] => this[kind].get(name) ?? []
    const save: DiskSet['save'] = (slot, layers) =>
      this.writing(folder, async () => {
        const list = disks()
        const record = await readRecord(folder)
        const disk = { ...(list[slot] as Disk), layers }
        if (record === undefined)
          throw new GodwitError({ code: 'DATA_CORRUPT', what: folder, why: 'disks.json has changed' })
        await writeRecord(folder, { ...record, disks: list.with(slot, disk) })
        list[slot] = disk
      })
    const withWriter: DiskSet['withWriter'] = (work) => {
      const checked = async (writer: Writer | undefined): Promise<void> => {
        await this.id.check()
        await checkRecord(folder, disks())
        await checkHeaders(folder, disks())
        if (writer === undefined) await refuseInUse(name, folder, disks(), 'merged')
        await work(writer)
      }
      if (kind === 'copies') return this.withCopyWriter(name, checked)
      return this.starts(name, async () =>
        withGuest(kind === 'vms' ? await this.runningGuest?.(name) : undefined, checked),
      )
    }
    return { name, folder, disks, save, withWriter }
  }

  allSets(): DiskSet[] {
    return KINDS.flatMap((kind) => [...this[kind].keys()].map((name) => this.setOf(kind, name)))
  }

  /**
   * Deletes a set of disks and their unused bases. The folder is renamed first, so that a crash never leaves a part of
   * the disks under the old name.
   */
  async delete(kind: Kind, name: string): Promise<void> {
    const disks = this[kind].get(name)
    if (disks === undefined) return
    await this.id.check()
    const renamed = this.pathOf(kind, `${name}${PARTIAL}`)
    await rename(this.pathOf(kind, name), renamed)
    this[kind].delete(name)
    if (kind === 'kept') this.keptDetails.delete(name)
    await syncFolder(this.pathOf(kind))
    await rm(renamed, { recursive: true, force: true })
    await this.deleteUnusedBases(disks)
  }

  /**
   * Stages disks for an incoming VM. The work begins synchronously, so that a later `drop` cancels it. The folder's id
   * is read again before the staged disks are used.
   */
  async stage(...terms: Parameters<StagedDisks['stage']>): Promise<void> {
    this.id.refuseUnknown()
    await this.staged.stage(...terms)
  }

  /** Starts to write the base files for disk images that are still being fetched. Like `stage`, it begins synchronously. */
  async foresee(...terms: Parameters<StagedDisks['foresee']>): Promise<void> {
    this.id.refuseUnknown()
    await this.staged.foresee(...terms)
  }

  openBase(subject: string, image: ImageId): Promise<string | undefined> {
    return this.work.track(subject, 'writing', (onProgress) => this.bases.open(image, true, onProgress))
  }

  async completeBases(subject: string, images: readonly ImageId[]): Promise<void> {
    for (const image of images)
      await this.work.track(subject, 'writing', (onProgress) => this.bases.complete(image, onProgress))
    await syncFolder(join(this.folder, 'bases'))
  }

  /**
   * Returns, by slot, the socket that serves each disk's base while its file is incomplete. A socket would hide a
   * frozen overlay, so a disk with layers waits for the file.
   */
  sockets(disks: readonly Disk[]): Promise<(string | undefined)[]> {
    const sockets = disks.map(async (disk) => {
      const image = sharedBaseOf(disk)
      if (image !== undefined && disk.layers !== undefined) await this.bases.complete(image, () => {})
      return image && this.bases.open(image)
    })
    return Promise.all(sockets)
  }

  /** Keeps the base files of these images until the result is disposed of. */
  async expect(images: readonly ImageId[]): Promise<AsyncDisposable> {
    // The expected base files are registered while no other change of the disk folder runs, because a merge may be
    // taking over one of them.
    await this.inTurn(async () => this.#expected.add(images))
    return {
      [Symbol.asyncDispose]: async () => {
        this.#expected.delete(images)
        for (const image of images) await this.inTurn(() => this.#deleteUnusedBase(image))
      },
    }
  }

  async deleteUnusedBases(disks: readonly Disk[]): Promise<void> {
    for (const disk of disks) await this.#deleteUnusedBase(baseOf(disk) ?? disk.image)
  }

  async #deleteUnusedBase(image: ImageId): Promise<void> {
    if (!this.isUsed(image)) await this.bases.delete(image)
  }

  /**
   * Returns whether an overlay may be based on the image.
   * @param except The disks to ignore.
   */
  isUsed(image: ImageId, except: readonly Disk[] = []): boolean {
    return this.hasUnreadable || this.id.isUnknown || this.usedBases(except).includes(image)
  }

  usedBases(except: readonly Disk[] = []): ImageId[] {
    const bases = this.#allDisks().flatMap((disk) => (except.includes(disk) ? [] : (baseOf(disk) ?? [])))
    return [...bases, ...this.staged.bases(), ...[...this.#expected].flat()]
  }

  /**
   * Returns the bases on which new disks with this image may start. A guest's QEMU can read all of its base, so these
   * are only named images, and the bases of the VM itself and of the VMs from which the image was taken.
   */
  #relatedBases(name: string, image: ImageId): ImageId[] {
    const { named = [], vms = [] } = this.held.sourcesOf(image) ?? {}
    const related = new Set([vmOf(name), ...vms])
    const sets = KINDS.flatMap((kind) => [...this[kind]]).filter(([each]) => related.has(vmOf(each)))
    const bases = sets.flatMap(([, disks]) => disks.flatMap((disk) => baseOf(disk) ?? []))
    return [...bases, ...this.staged.bases(name), ...named]
  }

  /** Whether this folder has the VM's disks, its synchronous copy or a kept copy. */
  hasAnyOf(vm: VmId): boolean {
    return KINDS.some((kind) => this[kind].keys().some((name) => vmOf(name) === vm))
  }

  neededImages(): ImageId[] {
    return [...neededBy(this.#allDisks()), ...this.staged.bases()]
  }

  #allDisks(): Disk[] {
    return KINDS.flatMap((kind) => [...this[kind].values()].flat())
  }
}

/** Returns the VM of a set of disks. The name of a copy begins with the VM's id, which has no dot. */
export const vmOf = (name: string): VmId => name.split('.')[0] as VmId

/**
 * Runs a merge step with exclusive use of a running guest's disks, if there is a guest. A move or shutdown that is
 * requested meanwhile waits.
 */
async function withGuest(
  guest: RunningGuest | undefined,
  work: (writer: Writer | undefined) => Promise<void>,
): Promise<void> {
  if (guest === undefined) return work(undefined)
  const ended = Promise.withResolvers<void>()
  const ends = [guest.use('a merge of its disks'), guest.yields(() => ended.promise), ended.resolve]
  try {
    await (guest.whileSteady?.(() => work(guest)) ?? work(guest))
  } finally {
    for (const end of ends) end()
  }
}
