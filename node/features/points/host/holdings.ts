/**
 * The recovery points that this peer holds: one record each in the store. Their images are references of retention.
 *
 * Invariants: a point is listed only once its record is synced, and its caller has synced its images before. Its images are protected from
 * the call of `add` until its record is deleted. Ages are counted by the time for which this peer has run, so a jump of the clock
 * changes none, and a peer that was off keeps its points longer.
 */
import type { Clock } from '../../../../protocols/clock.ts'
import { codec } from '../../../../protocols/codec.ts'
import { imagesOf } from '../../../../protocols/disk-state.ts'
import type { ImageId, VmId } from '../../../../protocols/ids.ts'
import { type Done, ok } from '../../../../protocols/outcome.ts'
import { comparePoints, contentOf, point, type Point } from '../../../../protocols/points.ts'
import { boolean, integer, type Of, oneOf, optional, record, text } from '../../../../protocols/shape.ts'
import { key } from '../../../../storage/keyspace.ts'
import type { Op, Store } from '../../../../storage/store.ts'
import type { Reference } from '../../images/store/references.ts'

const milliseconds = integer(0, 2 ** 52)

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
const holdingRecord = codec('point', holdingShape)

const UPTIME = key('pointTime')
const uptimeRecord = codec('uptime', record({ ms: milliseconds }))

type Ports = {
  readonly clock: Clock
  readonly store: Store
  /** Deletes these images unless something else refers to them. */
  readonly discard: (images: readonly ImageId[]) => void
}

export class Holdings {
  readonly #ports: Ports
  /** The oldest first. */
  readonly #byVm = new Map<VmId, Holding[]>()
  /** Points whose record is being written or deleted. */
  readonly #inProgress = new Set<Point>()
  readonly #zeroMs: number

  constructor(ports: Ports) {
    this.#ports = ports
    const found = ports.store.recovered(key('point')).map(([, value]) => holdingRecord.decode(value))
    for (const [vm, all] of Map.groupBy(found, (each) => each.point.vm)) this.#byVm.set(vm, all.sort(inOrder))
    const saved = ports.store.recovered(UPTIME).map(([, value]) => uptimeRecord.decode(value).ms)
    const uptimeMs = found.reduce((most, { storedMs }) => Math.max(most, storedMs), saved[0] ?? 0)
    this.#zeroMs = ports.clock.nowMs() - uptimeMs
  }

  /** For how long this peer has run while it held points. */
  uptimeMs(): number {
    return Math.round(this.#ports.clock.nowMs() - this.#zeroMs)
  }

  /** If that is lost, points only stay longer. */
  saveUptime(): void {
    const value = uptimeRecord.encode({ ms: this.uptimeMs() })
    this.#ports.store.write([{ kind: 'put', key: UPTIME, value }], false, () => {})
  }

  vms(): VmId[] {
    return [...this.#byVm.keys()]
  }

  /** The oldest first. */
  of(vm: VmId): readonly Holding[] {
    return this.#byVm.get(vm) ?? []
  }

  has(vm: VmId, id: string): boolean {
    return this.of(vm).some((each) => each.point.id === id)
  }

  /** Replaces a holding of the same point, but a replica only by a replica. */
  add(terms: Omit<Holding, 'storedMs'>, done: Done<void>): void {
    const holding = { ...terms, storedMs: this.uptimeMs() }
    const { id, vm } = holding.point
    const isReplica = this.of(vm).some((each) => each.point.id === id && each.role === 'replica')
    if (isReplica && terms.role !== 'replica') return done(ok(undefined))
    const op: Op = { kind: 'put', key: key('point', vm, id), value: holdingRecord.encode(holding) }
    this.#write([holding.point], [op], (outcome) => {
      if (outcome.ok) this.#set(vm, [...this.of(vm).filter((each) => each.point.id !== id), holding])
      done(outcome)
    })
  }

  /** Deletes points of one VM, and the images that only they have used. */
  remove(vm: VmId, points: readonly Point[], done: Done<void>): void {
    const ids = new Set(points.map(({ id }) => id))
    const ops = [...ids].map((id): Op => ({ kind: 'del', key: key('point', vm, id) }))
    this.#write(points, ops, (outcome) => {
      if (outcome.ok) {
        this.#set(
          vm,
          this.of(vm).filter((each) => !ids.has(each.point.id)),
        )
        this.#ports.discard(points.flatMap(imagesIn))
      }
      done(outcome)
    })
  }

  /** Those of role `kept`. */
  ofCopies(): Holding[] {
    return [...this.#byVm.values()].flatMap((all) => all.filter(({ copy }) => copy !== undefined))
  }

  /** The point of a kept copy counts as a part of it, so that the deletion of the copy frees both. */
  references(copies: readonly string[]): Reference[] {
    const all: Pick<Holding, 'copy' | 'point'>[] = [...this.#byVm.values()].flat()
    return [...all, ...[...this.#inProgress].map((each) => ({ point: each, copy: undefined }))].flatMap(
      ({ copy, point: each }): Reference[] => {
        if (copy === undefined) return [{ kind: 'point', name: each.name, images: imagesIn(each) }]
        return copies.includes(copy) ? [{ kind: 'kept', name: each.vm, images: imagesIn(each) }] : []
      },
    )
  }

  #write(points: readonly Point[], ops: readonly Op[], done: Done<void>): void {
    for (const each of points) this.#inProgress.add(each)
    this.#ports.store.write(ops, true, (outcome) => {
      for (const each of points) this.#inProgress.delete(each)
      done(outcome)
    })
  }

  #set(vm: VmId, holdings: Holding[]): void {
    if (holdings.length === 0) this.#byVm.delete(vm)
    else this.#byVm.set(vm, holdings.sort(inOrder))
  }
}

export const imagesIn = (each: Point): ImageId[] => imagesOf(contentOf(each.disks, each))

const inOrder = (a: Holding, b: Holding): number => comparePoints(a.point, b.point)
