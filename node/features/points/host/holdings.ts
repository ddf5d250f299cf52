/**
 * Stores the recovery points that this peer holds, as one record each. Their images count as referenced, so `Retention`
 * keeps them.
 *
 * Invariants: a point is listed only once its record is synced, and its caller has synced its images before. Its images
 * are protected from the call of `add` until its record is deleted. Ages are counted by the time for which this peer
 * has run, so a jump of the clock changes no age, and a peer that was off keeps its points longer.
 */
import type { Clock } from '../../../../protocols/clock.ts'
import { codec } from '../../../../protocols/codec.ts'
import type { ImageId, VmId } from '../../../../protocols/ids.ts'
import { type Done, ok } from '../../../../protocols/outcome.ts'
import { compareEpochs, type Epoch } from '../../../../protocols/epoch.ts'
import { comparePoints, lineageAfter, type Point, pointPlace } from '../../../../protocols/points.ts'
import { type Of, record } from '../../../../protocols/shape.ts'
import { key } from '../../../../storage/keyspace.ts'
import type { Op, Store } from '../../../../storage/store.ts'
import type { Reference } from '../../images/store/references.ts'
import { isAutomatic } from './automatic-points.ts'
import { HeldPoints, type Holding, holdingRecord, imagesIn, milliseconds } from './held-points.ts'

export { type Holding, imagesIn }

const UPTIME = key('pointTime')
const uptimeRecord = codec('uptime', record({ ms: milliseconds }))

/** The sequence number and the ancestors (lineage) from which a VM's next recovery point continues. */
type Last = Of<typeof pointPlace>
const lastRecord = codec('last point', pointPlace)

const putOf = (holding: Holding): Op => ({
  kind: 'put',
  key: key('point', holding.point.vm, holding.point.id),
  value: holdingRecord.encode(holding),
})

type Ports = {
  readonly clock: Clock
  readonly store: Store
  /** The records of this peer's recovery points, if they were read while the store was opened. */
  readonly heldPoints?: HeldPoints | undefined
  /** Deletes these images unless something else refers to them. */
  readonly discard: (images: readonly ImageId[]) => void
}

export class Holdings {
  readonly #ports: Ports
  readonly #held: HeldPoints
  /** The recovery points whose record is being written or deleted. */
  readonly #inProgress = new Set<Point>()
  /**
   * The number and ancestors of each VM's newest deleted recovery point. Other peers may still hold that point, so its
   * number is not used again.
   */
  readonly #deleted = new Map<VmId, Last>()
  readonly #zeroMs: number

  constructor(ports: Ports) {
    this.#ports = ports
    this.#held = ports.heldPoints ?? new HeldPoints()
    for (const [, value] of ports.store.recovered(key('point'))) this.#held.recover(value)
    for (const [, value] of ports.store.recovered(key('lastPoint'))) {
      const last = lastRecord.decode(value)
      this.#deleted.set(last.vm, last)
    }
    const saved = ports.store.recovered(UPTIME).map(([, value]) => uptimeRecord.decode(value).ms)
    this.#zeroMs = ports.clock.nowMs() - Math.max(this.#held.lastStoredMs, ...saved)
  }

  /** Returns the total time for which this peer has run while it held recovery points, across restarts. */
  uptimeMs(): number {
    return Math.round(this.#ports.clock.nowMs() - this.#zeroMs)
  }

  /**
   * Writes this peer's total uptime, by which recovery points age, without a sync. If the write is lost, the points are
   * only kept longer.
   */
  saveUptime(): void {
    const value = uptimeRecord.encode({ ms: this.uptimeMs() })
    this.#ports.store.write([{ kind: 'put', key: UPTIME, value }], false, () => {})
  }

  vms(): VmId[] {
    return this.#held.vms()
  }

  /** Returns the recovery points of a VM, the oldest first. */
  of(vm: VmId): readonly Holding[] {
    return this.#held.of(vm)
  }

  /** Returns the number and the lineage for the next recovery point of a VM in this ownership epoch. */
  nextPlace(vm: VmId, epoch: Epoch): Pick<Point, 'lineage' | 'number'> {
    const before = this.of(vm).findLast(({ point }) => compareEpochs(point.epoch, epoch) === 0)?.point
    const deleted = this.#deleted.get(vm)
    const isLater =
      deleted && compareEpochs(deleted.epoch, epoch) === 0 && deleted.number > (before?.number ?? 0)
    if (isLater) return { lineage: deleted.lineage, number: deleted.number + 1 }
    return { lineage: lineageAfter(before), number: (before?.number ?? 0) + 1 }
  }

  /** Forgets the sequence numbers of deleted recovery points for VMs that have left this host. */
  forgetDeleted(isGone: (vm: VmId) => boolean): void {
    for (const vm of this.#deleted.keys().filter(isGone)) {
      this.#deleted.delete(vm)
      this.#ports.store.write([{ kind: 'del', key: key('lastPoint', vm) }], false, () => {})
    }
  }

  /**
   * Sets the lifetime of an automatic point to 0, because the export, backup or copy that it was made for has ended
   * (automatic-points.ts). If the write is lost, the point only stays longer.
   */
  spend({ id, vm }: Pick<Point, 'id' | 'vm'>): void {
    const holding = this.find({ id, vm })
    // A recovery point with an operation in progress is skipped, because a point that is being deleted must not be
    // written again.
    if (holding === undefined || this.#inProgress.has(holding.point)) return
    if (isAutomatic(holding)) this.add({ ...holding, keepMs: 0 }, () => {})
  }

  has(vm: VmId, id: string): boolean {
    return this.of(vm).some((each) => each.point.id === id)
  }

  find({ id, vm }: Pick<Point, 'id' | 'vm'>): Holding | undefined {
    return this.of(vm).findLast(({ point }) => point.id === id)
  }

  /**
   * Replaces the recovery points of a VM with another representation of the same content, and deletes the images that
   * they do not need any more. The ages of the points do not change.
   */
  rewrite(vm: VmId, change: (point: Point, ageMs: number) => Point, done: Done<void>): void {
    const busy = new Set([...this.#inProgress].map(({ id }) => id))
    // Recovery points with an operation in progress are skipped, because a point that is being deleted must not be
    // written again.
    const free = this.of(vm).filter(({ point }) => !busy.has(point.id))
    const changed = free.map(({ point, storedMs }) => change(point, this.uptimeMs() - storedMs))
    const before = free.filter(({ point }, at) => changed[at] !== point)
    const after = free.flatMap((holding, at) =>
      changed[at] === holding.point ? [] : { ...holding, point: changed[at] as Point },
    )
    if (after.length === 0) return done(ok(undefined))
    const points = after.map(({ point }) => point)
    this.#write(points, after.map(putOf), (outcome) => {
      if (outcome.ok) {
        for (const holding of after) this.#held.put(holding)
        this.#ports.discard(before.flatMap(({ point }) => imagesIn(point)))
      }
      done(outcome)
    })
  }

  /**
   * Stores a recovery point. It replaces an earlier record of the same point, except that only a replica can replace a
   * replica.
   */
  add(terms: Omit<Holding, 'storedMs'>, done: Done<void>): void {
    const holding = { ...terms, storedMs: this.uptimeMs() }
    const { id, vm } = holding.point
    const isReplica = this.of(vm).some((each) => each.point.id === id && each.role === 'replica')
    if (isReplica && terms.role !== 'replica') return done(ok(undefined))
    this.#write([holding.point], [putOf(holding)], (outcome) => {
      if (outcome.ok) this.#held.put(holding)
      done(outcome)
    })
  }

  /** Deletes recovery points of one VM, and the images that only they have used. */
  remove(vm: VmId, points: readonly Point[], done: Done<void>): void {
    const ids = new Set(points.map(({ id }) => id))
    const ops = [...ids].map((id): Op => ({ kind: 'del', key: key('point', vm, id) }))
    const newest = this.of(vm).findLast(({ role }) => role === 'own')?.point
    const known = this.#deleted.get(vm)
    if (
      newest !== undefined &&
      ids.has(newest.id) &&
      (known === undefined || comparePoints(known, newest) < 0)
    ) {
      const last = { vm, epoch: newest.epoch, number: newest.number, lineage: newest.lineage }
      this.#deleted.set(vm, last)
      ops.push({ kind: 'put', key: key('lastPoint', vm), value: lastRecord.encode(last) })
    }
    this.#write(points, ops, (outcome) => {
      if (outcome.ok) {
        // The recovery points are looked up again, because a point may have been rewritten since the caller has read
        // it.
        const held = this.of(vm).flatMap(({ point }) => (ids.has(point.id) ? [point] : []))
        this.#held.delete(vm, ids)
        this.#ports.discard([...points, ...held].flatMap(imagesIn))
      }
      done(outcome)
    })
  }

  /**
   * Returns the recovery points that were made of kept copies (disks that stayed here after their VM left). They have
   * the role `kept`.
   */
  ofCopies(): Holding[] {
    return [...this.#held.ofCopies]
  }

  snapshots(): Holding[] {
    return [...this.#held.snapshots]
  }

  vmsWithChains(): VmId[] {
    return [...new Set([...this.#held.withChains].map(({ point }) => point.vm))]
  }

  /**
   * Returns the names of the VMs whose recovery points use this image, not counting the points of disks that were kept
   * after their VM left.
   */
  usersOf(image: ImageId): string[] {
    return this.#held.usersOf(image)
  }

  /**
   * Describes the recovery points that use an image, by snapshot name or by time. It reads all points of the VMs
   * concerned.
   */
  describeUsers(image: ImageId): string[] {
    const names = this.usersOf(image)
    return this.vms()
      .filter((vm) => this.of(vm).some(({ point }) => names.includes(point.name)))
      .flatMap((vm) => this.of(vm).filter(({ point }) => imagesIn(point).includes(image)))
      .map(({ point: { atMs, name, snapshot } }) =>
        snapshot === undefined
          ? `the point of ${name} of ${new Date(atMs).toISOString()}`
          : `snapshot ${snapshot} of ${name}`,
      )
  }

  /**
   * Returns the image references that `usersOf` does not cover, and those of each VM's newest recovery point. The point
   * of a kept copy (disks that stayed here after their VM left) counts as part of that copy, so that deleting the copy
   * frees both.
   */
  references(copies: readonly string[]): Reference[] {
    const newest = this.vms().flatMap(
      (vm) => this.of(vm).findLast(({ copy }) => copy === undefined)?.point ?? [],
    )
    const kept = this.ofCopies().filter(({ copy = '' }) => copies.includes(copy))
    return [
      ...[...newest, ...this.#inProgress].map((each): Reference => ({
        kind: 'point',
        name: each.name,
        images: imagesIn(each),
      })),
      ...kept.map(({ point }): Reference => ({ kind: 'kept', name: point.vm, images: imagesIn(point) })),
    ]
  }

  #write(points: readonly Point[], ops: readonly Op[], done: Done<void>): void {
    for (const each of points) this.#inProgress.add(each)
    this.#ports.store.write(ops, true, (outcome) => {
      for (const each of points) this.#inProgress.delete(each)
      done(outcome)
    })
  }
}
