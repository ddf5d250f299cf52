/**
 * Manages this host's disk folders: one in the data folder, and one in each pool (../../../common/pools.ts). All disks
 * of a VM are in the same folder.
 *
 * Invariant: a pool's record names disks before they are created there. While the pool is unavailable, their VM gets no
 * other disks on this host.
 */
import { join } from 'node:path'
import type { VmId } from '../../../../../protocols/ids.ts'
import { ALWAYS_THERE } from '../../../../../storage/files/system/mount.ts'
import type { Pool } from '../../../common/pools.ts'
import type { ImagesByOwner, StoreAccess } from '../../../disks.ts'
import type { MergeReserve } from '../merging/reserve.ts'
import { type FolderOptions, Inventory, type Kind, KINDS } from './inventory.ts'

export type FoldersOptions = Omit<FolderOptions, 'pool'> & { readonly pools?: readonly Pool[] }

export class DiskFolders {
  readonly main: Inventory
  readonly all: readonly Inventory[]
  /** Returns the name of the pool in a VM's spec. */
  wishOf: (vm: VmId) => string | undefined = () => undefined
  /** The callback for when a pool that was unavailable at startup has been loaded. */
  onLoaded = async (): Promise<void> => {}
  /** The disks that are being created, each with its disk folder. */
  readonly #making = new Set<{ readonly here: Inventory; readonly path: string }>()

  constructor({ pools = [], ...options }: FoldersOptions) {
    const storeReserves = (): MergeReserve[] =>
      this.present().flatMap(({ pool, reserve }) =>
        pool === undefined || pool.state()?.hasChunks ? reserve : [],
      )
    this.main = new Inventory(options, storeReserves)
    const inPools = pools.map(
      (pool) => new Inventory({ ...options, pool, folder: join(pool.folder, 'disks') }, storeReserves),
    )
    this.all = [this.main, ...inPools]
    if (inPools.length > 0)
      for (const here of this.all) here.held.imagesByOwner = (access) => this.#imagesByOwner(here, access)
  }

  #imagesByOwner(here: Inventory, access: StoreAccess): ImagesByOwner {
    // A VM that is still arriving belongs to the folder in which its disks will be made.
    const isOwn = (vm: VmId): boolean =>
      here.hasAnyOf(vm) || (this.wished(vm) === here && !this.all.some((each) => each.hasAnyOf(vm)))
    const { others, own } = access.imagesByOwner(isOwn)
    const elsewhere = this.all.flatMap((each) => (each === here ? [] : each.neededImages()))
    return { own: [...own, ...here.neededImages()], others: [...others, ...elsewhere] }
  }

  async load(): Promise<void> {
    await this.main.load()
    const loads = this.all.map(async (here) =>
      here.pool?.open(async () => {
        await here.load()
        await this.#record(here)
        await this.onLoaded()
      }),
    )
    await Promise.all(loads)
  }

  /** Returns the disk folders that are currently usable. */
  present(): Inventory[] {
    return this.all.filter(({ id, pool }) => !id.isUnknown && pool?.isAway !== true)
  }

  holding(kind: Kind, name: string): Inventory | undefined {
    return this.all.find((here) => here[kind].has(name))
  }

  /** Returns an unavailable pool that has the VM's disks or a synchronous copy of them. */
  awayFor(vm: VmId): Pool | undefined {
    const isOfVm = (path: string): boolean => path === `vms/${vm}` || path.startsWith(`copies/${vm}.`)
    return this.all.find(({ pool }) => pool?.isAway === true && pool.contents.some(isOfVm))?.pool
  }

  /** Returns the disk folder of the named pool. If this host lacks the pool, the disk folder in the data folder is used. */
  named(name: string | undefined): Inventory {
    return (
      this.all.find(({ pool }) => pool !== undefined && pool.name === name && pool.state() !== undefined) ??
      this.main
    )
  }

  /** Returns the folder in which the VM's disks belong according to its spec. */
  wished(vm: VmId): Inventory {
    return this.named(this.wishOf(vm))
  }

  /**
   * Runs `work` on the folder that has the named disks, or on the main disk folder if no folder has them.
   * @throws GodwitError IO when their pool is unavailable.
   */
  async in<T>(kind: Kind, name: string, work: (here: Inventory) => Promise<T>): Promise<T> {
    if (kind !== 'kept') this.awayFor(name.split('.')[0] ?? '')?.refuseAway()
    return this.on(this.holding(kind, name) ?? this.main, work)
  }

  /**
   * Runs `work` that may create the named disks in the folder `here`. The disks are added to the pool's record first.
   * Throws as `in` does.
   */
  async making<T>(
    here: Inventory,
    kind: Kind,
    name: string,
    work: (here: Inventory) => Promise<T>,
  ): Promise<T> {
    this.awayFor(name.split('.')[0] ?? '')?.refuseAway()
    return this.on(here, async () => {
      const making = { here, path: `${kind}/${name}` }
      this.#making.add(making)
      try {
        await this.#record(here)
        return await work(here)
      } finally {
        this.#making.delete(making)
      }
    })
  }

  /** Runs `work` on the folder `here`, then updates the record of its pool's contents. */
  on<T>(here: Inventory, work: (here: Inventory) => Promise<T>): Promise<T> {
    return (here.pool ?? ALWAYS_THERE).guard(async () => {
      try {
        return await work(here)
      } finally {
        // A failure to update the record of the pool's disks is ignored. A record that names too many disks only keeps
        // a VM from starting while the pool is unavailable.
        await this.#record(here).catch(() => {})
      }
    })
  }

  async #record(here: Inventory): Promise<void> {
    const making = [...this.#making].flatMap((each) => (each.here === here ? each.path : []))
    await here.pool?.record([
      ...KINDS.flatMap((kind) => [...here[kind].keys()].map((name) => `${kind}/${name}`)),
      ...making,
      ...(here.stores.chunks.files.hasAnyIn(here.held.folder) ? ['held'] : []),
    ])
  }
}
