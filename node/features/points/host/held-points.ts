/**
 * Indexes the recovery points of holdings.ts in memory. A central site may hold 300,000 points, so no query reads all
 * of them, and the points of a VM share equal field values.
 */
import { codec } from '../../../../protocols/codec.ts'
import { imagesOf } from '../../../../protocols/disk-state.ts'
import type { ImageId, VmId } from '../../../../protocols/ids.ts'
import { comparePoints, contentOf, point, type Point } from '../../../../protocols/points.ts'
import { boolean, integer, type Of, oneOf, optional, record, text } from '../../../../protocols/shape.ts'

export const milliseconds = integer(0, 2 ** 52)

const holdingShape = record({
  point,
  /**
   * The reason why this peer holds the recovery point. An `own` point was made by the VM's host, and is deleted with
   * the VM. A `kept` point ends with the disks that stayed on this host after the VM left, which `copy` names. For
   * `replica`, see replica-receiver.ts.
   */
  role: oneOf('own', 'replica', 'kept'),
  /** The time at which the recovery point was stored, on the clock of `Holdings.uptimeMs`. */
  storedMs: milliseconds,
  /** The recovery point's lifetime. Without it, the point is kept until an operator deletes it. */
  keepMs: optional(milliseconds),
  copy: optional(text(256)),
  /**
   * Whether those of the recovery point's volumes that a recovered log had lost have been registered again
   * by a release up to 0.3.0. Later releases keep that in node/features/volumes/salvage-marks.ts.
   */
  isSalvaged: optional(boolean),
})
export type Holding = Of<typeof holdingShape>
export const holdingRecord = codec('point', holdingShape)

export class HeldPoints {
  /** The newest `storedMs` among the records of recovery points that were loaded from the store. */
  lastStoredMs = 0
  /** The recovery points made of kept copies, the disks that stay on a host after their VM has left. */
  readonly ofCopies = new Set<Holding>()
  readonly snapshots = new Set<Holding>()
  readonly withChains = new Set<Holding>()
  /** The recovery points of each VM, the oldest first. Every change makes a new array. */
  readonly #byVm = new Map<VmId, Holding[]>()
  /**
   * The reference counts of each image by VM name, not counting the recovery points of disks that were kept after their
   * VM left. Most images belong to a single recovery point, and then only the VM's name is stored.
   */
  readonly #users = new Map<ImageId, string | Map<string, number>>()

  /** Loads one record from the store. Call it only before the first query. */
  recover(value: Uint8Array): void {
    const holding = this.#admit(holdingRecord.decode(value))
    const all = this.#byVm.get(holding.point.vm) ?? []
    all.splice(placeOf(holding, all), 0, holding)
    this.#byVm.set(holding.point.vm, all)
    this.lastStoredMs = Math.max(this.lastStoredMs, holding.storedMs)
  }

  vms(): VmId[] {
    return [...this.#byVm.keys()]
  }

  of(vm: VmId): readonly Holding[] {
    return this.#byVm.get(vm) ?? []
  }

  /** Returns the names of the VMs whose recovery points use this image. */
  usersOf(image: ImageId): string[] {
    const users = this.#users.get(image)
    return typeof users === 'string' ? [users] : [...(users?.keys() ?? [])]
  }

  /** Adds a recovery point, and replaces an earlier record of the same point. */
  put(added: Holding): void {
    const { id, vm } = added.point
    const holding = this.#admit(added)
    const others = this.#release(vm, new Set([id]))
    this.#byVm.set(holding.point.vm, others.toSpliced(placeOf(holding, others), 0, holding))
  }

  delete(vm: VmId, ids: ReadonlySet<string>): void {
    const others = this.#release(vm, ids)
    if (others.length === 0) this.#byVm.delete(vm)
    else this.#byVm.set(vm, others)
  }

  #admit(added: Holding): Holding {
    const last = this.of(added.point.vm).at(-1)
    const role = last?.role === added.role ? last.role : added.role
    const holding = { ...added, role, point: sharing(added.point, last?.point) }
    if (holding.copy !== undefined) this.ofCopies.add(holding)
    if (holding.point.snapshot !== undefined) this.snapshots.add(holding)
    if (holding.point.chains !== undefined) this.withChains.add(holding)
    this.#count(holding, 1)
    return holding
  }

  /** Removes the given recovery points from the in-memory indexes, and returns the VM's remaining points. */
  #release(vm: VmId, ids: ReadonlySet<string>): Holding[] {
    for (const holding of this.of(vm).filter((each) => ids.has(each.point.id))) {
      this.ofCopies.delete(holding)
      this.snapshots.delete(holding)
      this.withChains.delete(holding)
      this.#count(holding, -1)
    }
    return this.of(vm).filter((each) => !ids.has(each.point.id))
  }

  #count({ copy, point: counted }: Holding, change: 1 | -1): void {
    const { name } = counted
    for (const image of copy === undefined ? imagesIn(counted) : []) {
      const users = this.#users.get(image)
      if (users === undefined) {
        this.#users.set(image, name)
        continue
      }
      const counts = typeof users === 'string' ? new Map([[users, 1]]) : users
      counts.set(name, (counts.get(name) ?? 0) + change)
      if (counts.get(name) === 0) counts.delete(name)
      if (counts.size === 0) this.#users.delete(image)
      else this.#users.set(image, counts)
    }
  }
}

export const imagesIn = (each: Point): ImageId[] => imagesOf(contentOf(each.disks, each))

const placeOf = (holding: Holding, all: readonly Holding[]): number =>
  all.findLastIndex((each) => comparePoints(each.point, holding.point) <= 0) + 1

/**
 * Returns a copy of a recovery point that shares its equal field values with `like`. A field that differs is copied,
 * because a decoded string keeps its whole message in memory.
 */
function sharing(original: Point, like: Point | undefined): Point {
  const shared: Record<string, unknown> = { ...original }
  for (const [field, value] of Object.entries(original)) {
    const other: unknown = like?.[field as keyof Point]
    const isEqual =
      value === other || (typeof value === 'object' && JSON.stringify(value) === JSON.stringify(other))
    if (value !== undefined) shared[field] = isEqual ? other : JSON.parse(JSON.stringify(value))
  }
  if (original.chains !== undefined && like?.chains !== undefined) {
    const known = new Map(like.chains.flat().map((link) => [link.image, link]))
    shared['chains'] = (shared as Point).chains?.map((chain) =>
      chain.map((link) => known.get(link.image) ?? link),
    )
  }
  return shared as Point
}
