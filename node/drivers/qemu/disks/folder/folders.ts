/**
 * The folders of disks of this host: that in its data folder, and one in each pool (../../../common/pools.ts). The disks of a VM are all in
 * one of them.
 *
 * Invariant: a pool's record names disks before they are made there. While it is away, their VM gets no others on this host.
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
  /** The pool that a VM's spec names. */
  wishOf: (vm: VmId) => string | undefined = () => undefined
  /** Called when a pool that was away at the start has been read. */
  onLoaded = async (): Promise<void> => {}
  /** By folder, the disks that are being made there. */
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

  /** Those that can be used now. */
  present(): Inventory[] {
    return this.all.filter(({ id, pool }) => !id.isUnknown && pool?.isAway !== true)
  }

  holding(kind: Kind, name: string): Inventory | undefined {
    return this.all.find((here) => here[kind].has(name))
  }

  /** A pool that is away, and has disks or a copy of the VM. */
  awayFor(vm: VmId): Pool | undefined {
    const isOfVm = (path: string): boolean => path === `vms/${vm}` || path.startsWith(`copies/${vm}.`)
    return this.all.find(({ pool }) => pool?.isAway === true && pool.contents.some(isOfVm))?.pool
  }

  /** The data folder stands in for a pool that this host lacks. */
  named(name: string | undefined): Inventory {
    return (
      this.all.find(({ pool }) => pool !== undefined && pool.name === name && pool.state() !== undefined) ??
      this.main
    )
  }

  /** Where the VM's disks belong. */
  wished(vm: VmId): Inventory {
    return this.named(this.wishOf(vm))
  }

  /** Runs `work` on the folder that has these disks, or else on that of the data folder. @throws GodwitError IO when their pool is away. */
  async in<T>(kind: Kind, name: string, work: (here: Inventory) => Promise<T>): Promise<T> {
    if (kind !== 'kept') this.awayFor(name.split('.')[0] ?? '')?.refuseAway()
    return this.on(this.holding(kind, name) ?? this.main, work)
  }

  /** As `in`, for work that may make these disks in that folder. */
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

  /** Runs `work` on that folder. */
  on<T>(here: Inventory, work: (here: Inventory) => Promise<T>): Promise<T> {
    return (here.pool ?? ALWAYS_THERE).guard(async () => {
      try {
        return await work(here)
      } finally {
        // A record that names too much only stops a VM while the pool is away.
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
