/**
 * Runs the background work on this host's disks: merging overlays, letting the store refer to bases, and moving disks
 * to another pool.
 */
import { join } from 'node:path'
import { failureOf } from '../../../../../protocols/errors.ts'
import type { ImageId, VmId } from '../../../../../protocols/ids.ts'
import type { Orphan } from '../../../../../storage/files/in-place/held-files.ts'
import { exists } from '../../../../../storage/files/system/durable.ts'
import { ALWAYS_THERE } from '../../../../../storage/files/system/mount.ts'
import { turnsByKey, within } from '../../../common/waits.ts'
import { baseName, baseOf } from '../files/layers.ts'
import type { DiskFolders } from './folders.ts'
import type { Inventory } from './inventory.ts'
import { rejoinNames } from './rejoin.ts'
import { basesIn, checkPoolChange } from './pool-change.ts'

/** The timeout for the free space check that decides whether an overlay must be merged into its base file urgently. */
const ROOM_ANSWER_MS = 250
/** The most copies of a VM's bases before a restart. Only a host that is short of room merges again meanwhile. */
const COPIES_MAX = 3

type PoolChange = {
  readonly vm: VmId
  readonly from: Inventory
  readonly to: Inventory
  /** The images of the VM's bases. */
  readonly images: readonly ImageId[]
  /** Changes with the destination, and with each merge. */
  readonly key: string
}

export class Background {
  readonly #folders: DiskFolders
  readonly #settle: (vm: VmId) => Promise<void>
  /** The bases that have been prepared in a VM's destination pool while its guest still runs. */
  readonly #ready = new Map<VmId, { readonly key: string; readonly bases: AsyncDisposable }>()
  readonly #preparing = turnsByKey<VmId>()

  /** The available disk folders and the orphaned base files at the last check, joined into one string to detect changes. */
  #seen = ''
  #askingForRoom: Promise<boolean[]> | undefined

  /** @param settle Brings the disks of a VM whose guest is off into the pool of its spec. */
  constructor(folders: DiskFolders, settle: (vm: VmId) => Promise<void>) {
    this.#folders = folders
    this.#settle = settle
  }

  async mergeNext(vms: readonly VmId[], leaving: readonly VmId[]): Promise<boolean> {
    // The overlays of VMs that wait for a change of pool are merged only if space is short, because a merge outdates
    // the base that is ready in the destination pool.
    const waiting = new Set([...leaving, ...this.#ready.keys()])
    const merged = await this.#inEach((here) => {
      const own = vms.filter((vm) => here.vms.has(vm)).map((vm) => here.setOf('vms', vm))
      const copies = [...here.copies.keys()].map((name) => here.setOf('copies', name))
      return here.upkeep.mergeNext([...own, ...copies], waiting, () => this.#isAnyShort())
    })
    return merged.includes(true)
  }

  /**
   * Returns whether any folder is short of space. Only one query runs at a time, because each query of a hung pool
   * blocks a thread. Until the pool answers, space counts as short.
   */
  #isAnyShort(): Promise<boolean> {
    const isShort = (here: Inventory): Promise<boolean> => {
      const kinds = ['vms', 'copies'] as const
      return here.upkeep.isShortOfRoom(
        kinds.flatMap((kind) => [...here[kind].keys()].map((name) => here.setOf(kind, name))),
      )
    }
    const asking = (this.#askingForRoom ??= this.#inEach(isShort).finally(
      () => (this.#askingForRoom = undefined),
    ))
    return within('a look at the room', ROOM_ANSWER_MS, () => asking).then(
      (answers) => answers.includes(true),
      () => true,
    )
  }

  async holdBases(): Promise<void> {
    const orphans = await this.#folders.main.stores.chunks.files.orphans()
    await this.#noticeChanges(orphans)
    await this.#inEach(async (here) => {
      for (const { disks, folder } of here.held.isInPlace ? here.allSets() : [])
        for (const [slot, disk] of disks().slice().entries()) {
          const image = baseOf(disk)
          const path = join(folder, baseName(slot, disk))
          const isBase = (): boolean =>
            disks()[slot]?.image === disk.image && disks()[slot]?.layers === disk.layers
          if (image !== undefined && here.held.isDue(path) && (await exists(path)))
            await here.held.hold(image, path, isBase)
        }
    })
    // Files that no disk uses any more are freed after the disks' base files are indexed, so that the chunk store can
    // refer to a base for their chunks instead of copying them.
    await this.#inEach((here) => here.held.freeOrphans(orphans))
  }

  /**
   * Has the chunk store index all bases (backing files of disks) again when a storage pool appears or disappears, or
   * when the store holds a file that no disk uses. Any base of this host may have the chunks that were stored there.
   * Such orphaned files also reveal a folder that was copied without its hard links.
   */
  async #noticeChanges(orphans: readonly Orphan[]): Promise<void> {
    const folders = this.#folders
    const seen = [
      ...folders.present().map(({ folder }) => folder),
      ...orphans.flatMap(({ number, under }) => (under === undefined ? number : [])),
    ].join()
    if (seen === this.#seen) return
    this.#seen = seen
    for (const { held } of folders.all) held.lookAgain()
    await this.#inEach(rejoinNames)
  }

  async changePools(vms: readonly VmId[]): Promise<void> {
    const changes = vms.flatMap((vm) => this.#changeOf(vm) ?? [])
    for (const [vm, { key }] of this.#ready)
      if (!changes.some((each) => each.vm === vm && each.key === key)) this.#release(vm)
    await oneByOne(changes, async ({ from, vm }) => {
      await this.#prepare(this.#changeOf(vm))
      if ((await from.runningGuest?.(vm)) !== undefined) return
      await this.#settle(vm).catch((error: unknown) => {
        if (failureOf(error).code !== 'ILLEGAL_STATE') throw error
      })
    })
  }

  /** Brings the bases of a VM into the pool of its spec. A merge changes a base, so the copy is repeated after one. */
  async copyAhead(vm: VmId): Promise<void> {
    for (let left = COPIES_MAX; left > 0; left--) {
      const from = this.#changeOf(vm)?.from
      if (from === undefined) return
      await (from.pool ?? ALWAYS_THERE).guard(() => from.upkeep.finishMerges(from.setOf('vms', vm)))
      const change = this.#changeOf(vm)
      const prepared = this.#prepare(change)
      await prepared.catch(() => {})
      if (this.#changeOf(vm)?.key === change?.key) return prepared
    }
  }

  #changeOf(vm: VmId): PoolChange | undefined {
    const folders = this.#folders
    const from = folders.present().find((here) => here.vms.has(vm))
    const to = folders.present().find((here) => here === folders.wished(vm))
    if (from === undefined || to === undefined || from === to) return undefined
    const images = basesIn(from, vm)
    return { vm, from, to, images, key: `${to.folder} ${images.join()}` }
  }

  /** Writes a VM's bases into its destination pool, and keeps them there. */
  #prepare(change: PoolChange | undefined): Promise<void> {
    if (change === undefined) return Promise.resolve()
    const { from, images, key, to, vm } = change
    const write = async (): Promise<void> => {
      await checkPoolChange(from, to, vm, vm)
      if (this.#ready.get(vm)?.key !== key) {
        this.#release(vm)
        this.#ready.set(vm, { key, bases: await to.expect(images) })
      }
      await to.completeBases(vm, images)
    }
    return this.#preparing(vm, () => (to.pool ?? ALWAYS_THERE).guard(write))
  }

  #release(vm: VmId): void {
    // The release of the prepared base files is not awaited, because their storage pool may hang.
    void Promise.resolve(this.#ready.get(vm)?.bases[Symbol.asyncDispose]()).catch(() => {})
    this.#ready.delete(vm)
  }

  #inEach<T>(work: (here: Inventory) => Promise<T>): Promise<T[]> {
    return oneByOne(this.#folders.present(), (here) => (here.pool ?? ALWAYS_THERE).guard(() => work(here)))
  }
}

/** Runs `work` on each item in sequence. A failure does not stop the remaining items, and is thrown at the end. */
async function oneByOne<I, T>(items: readonly I[], work: (item: I) => Promise<T>): Promise<T[]> {
  const results: Promise<T>[] = []
  for (const item of items) {
    results.push(work(item))
    await results.at(-1)?.catch(() => {})
  }
  return Promise.all(results)
}
