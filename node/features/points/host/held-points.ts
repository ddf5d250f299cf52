/**
 * The points of holdings.ts in memory. An office may hold 300,000, so no question here reads all of them, and the points of a VM share the
 * fields that are equal.
 */
import { codec } from '../../../../protocols/codec.ts'
import { imagesOf } from '../../../../protocols/disk-state.ts'
import type { ImageId, VmId } from '../../../../protocols/ids.ts'
import { comparePoints, contentOf, point, type Point } from '../../../../protocols/points.ts'
import { boolean, integer, type Of, oneOf, optional, record, text } from '../../../../protocols/shape.ts'

export const milliseconds = integer(0, 2 ** 52)

const holdingShape = record({
  point,
  /** `own`: the VM's host has made it. It is deleted with the VM. `kept`: it ends with the kept copy named `copy`. `replica`: see replica-receiver.ts. */
  role: oneOf('own', 'replica', 'kept'),
  /** By `uptimeMs`. */
  storedMs: milliseconds,
  /** Absent: until an operator deletes it. */
  keepMs: optional(milliseconds),
  copy: optional(text(256)),
  /** The volumes in it that a recovered log had lost were given back (node/features/volumes/host-volumes.ts). */
  isSalvaged: optional(boolean),
})
export type Holding = Of<typeof holdingShape>
export const holdingRecord = codec('point', holdingShape)

export class HeldPoints {
  /** The newest `storedMs` that was recovered. */
  lastStoredMs = 0
  /** The points of kept copies. */
  readonly ofCopies = new Set<Holding>()
  readonly snapshots = new Set<Holding>()
  readonly withChains = new Set<Holding>()
  /** The oldest first. A change makes a new array. */
  readonly #byVm = new Map<VmId, Holding[]>()
  /** How many points of each VM name have the image, without those of kept copies. Most images have one, and then only that name. */
  readonly #users = new Map<ImageId, string | Map<string, number>>()

  /** Adds a record of the store, before anything is read. */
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

  /** The names of the VMs whose points have this image. */
  usersOf(image: ImageId): string[] {
    const users = this.#users.get(image)
    return typeof users === 'string' ? [users] : [...(users?.keys() ?? [])]
  }

  /** Replaces a holding of the same point. */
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

  /** @returns The other holdings of the VM. */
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

/** An equal point. A field that differs from `like` is copied, because a decoded string keeps all of its message in memory. */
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
