/**
 * Resolves points that have deltas: it computes the images of their disks, when a caller needs them or delta-chains.ts
 * finds a point due.
 *
 *   point with chains ──hash the chunks that its deltas touch──▶ images ──sync the records──▶ the point has them, and later chains begin there
 *
 * Invariant: an image with damaged blocks is handed out, because an export can save the rest of it, but it is not
 * recorded. The chain stays, and gives the right image once other peers have supplied its chunks.
 */
import type { DiskImage, DiskState } from '../../../../protocols/disk-state.ts'
import type { VmId } from '../../../../protocols/ids.ts'
import { must, refuse } from '../../../../protocols/outcome.ts'
import { type Point, withoutDeltas } from '../../../../protocols/points.ts'
import { attempt, type Branch, type Routine, sleep, spawn, waitFor } from '../../../base/routine.ts'
import { deltasOf, type Resolved } from '../../../drivers/disks.ts'
import type { Loop } from '../../../toolkit/loops.ts'
import type { CapturerPorts } from './capturer.ts'
import { chainOf, dueToResolve, mayResolveSlowly, rebased } from './delta-chains.ts'
import { type Holdings, imagesIn } from './holdings.ts'

type Ports = Pick<CapturerPorts, 'clock' | 'discard' | 'drivers' | 'isDamaged' | 'manifests' | 'use'>

/** A recovery point with the full images of its disks. `isDamaged` is true if this peer has lost blocks of those images. */
export type ResolvedPoint = { readonly point: Point; readonly isDamaged: boolean }

/**
 * The concurrency limit for each priority. Computing a recovery point's images from its deltas takes tens of MiB. The
 * lower limits for moves and background work leave a slot for a takeover.
 */
const AT_ONCE = { urgent: 3, move: 2, background: 1 }
type Priority = keyof typeof AT_ONCE
const TURN_MS = 250
const WAIT_MS = 60_000
/**
 * The time for which background work skips a recovery point whose images could not be computed from its deltas, or that
 * has turned out to be damaged.
 */
const RETRY_MS = 300_000
/**
 * The time for which an image that was computed from deltas, and that no recovery point has recorded, is kept for the
 * caller that has asked for it.
 */
const UNRECORDED_MS = 3_600_000

export const POINT_RESOLVING: Loop<{ points: { holdings: Holdings; resolver: Resolver } }> = {
  name: 'point-resolving',
  on: 'every-peer',
  outlastsRemoval: true,
  due: ({ points }) => points.holdings.vmsWithChains(),
  delayMs: 5_000,
  run: ({ points }, vm) => points.resolver.resolveDue(vm),
}

export class Resolver {
  readonly #ports: Ports
  readonly #holdings: Holdings
  /** The running computations of whole images from deltas, keyed by the id of their recovery point. */
  readonly #running = new Map<string, Branch<ResolvedPoint>>()
  /** The ids of the recovery points whose deltas could not be hashed into intact images within the last RETRY_MS. */
  readonly #failed = new Set<string>()
  /**
   * Whether the running hashing of deltas into whole images may yield to guests, because no caller has asked for a
   * recovery point since `resolveDue` started the hashing.
   */
  #isUnasked = false

  constructor(ports: Ports, holdings: Holdings) {
    this.#ports = ports
    this.#holdings = holdings
  }

  /**
   * Returns the recovery point with whole images of its disks, computed from its deltas. Hashing the disks can take
   * minutes.
   */
  *resolve(point: Point, priority: Priority = 'urgent'): Routine<ResolvedPoint> {
    for (;;) {
      const resolved = yield* this.resolveWithin(point, WAIT_MS, priority)
      if (resolved !== undefined) return resolved
    }
  }

  /**
   * Hashes a recovery point's deltas into whole images, or returns `undefined` if that takes longer than `limitMs`. The
   * work continues, and a further call waits for it.
   */
  *resolveWithin(
    asked: Point,
    limitMs: number,
    priority: Priority = 'urgent',
  ): Routine<ResolvedPoint | undefined> {
    const point = this.#holdings.find(asked)?.point ?? asked
    if (point.chains === undefined) return { point: withoutDeltas(point), isDamaged: false }
    this.#isUnasked = false
    if (this.#countRunning() >= AT_ONCE[priority] && !this.#running.has(point.id)) {
      yield* sleep(TURN_MS)
      return undefined
    }
    const work = this.#running.get(point.id) ?? (yield* this.#begin(point))
    const outcome = yield* work.outcomeWithin(limitMs)
    return outcome && must(outcome)
  }

  /**
   * Computes the disk images of a VM's newest recovery point from its deltas, so that a download of the VM's disks
   * finds the chunks that this peer has. It never fails.
   */
  *resolveNewest(vm: VmId, priority: Priority = 'move'): Routine<Point | undefined> {
    const point = this.#holdings.of(vm).at(-1)?.point
    if (point?.chains === undefined || !this.#isPromising(point)) return point
    const resolved = yield* attempt(this.resolve(point, priority))
    return resolved.ok ? resolved.value.point : point
  }

  /**
   * Computes full images from the deltas of the VM's oldest recovery point that is due for that. One point per call is
   * enough, because its images shorten the delta chains of later points.
   */
  *resolveDue(vm: VmId): Routine {
    const due = dueToResolve(this.#holdings.of(vm), this.#holdings.uptimeMs())
    const point = due.find((each) => this.#isPromising(each))
    if (point === undefined) return
    if (this.#countRunning() > 0) {
      this.#isUnasked &&= this.#mayBeSlow(point)
      return
    }
    this.#isUnasked = true
    const work = yield* this.#begin(point)
    yield* work.join()
  }

  *#begin(point: Point): Routine<Branch<ResolvedPoint>> {
    const work = yield* spawn(this.#resolve(point))
    this.#running.set(point.id, work)
    return work
  }

  #mayBeSlow(point: Point): boolean {
    return mayResolveSlowly(point, this.#holdings.of(point.vm), this.#holdings.uptimeMs())
  }

  #isPromising(point: Point): boolean {
    return !this.#failed.has(point.id) && !imagesIn(point).some(this.#ports.isDamaged)
  }

  #countRunning(): number {
    for (const [id, { outcome }] of this.#running) if (outcome !== undefined) this.#running.delete(id)
    return this.#running.size
  }

  *#resolve(point: Point): Routine<ResolvedPoint> {
    const { clock, manifests, use } = this.#ports
    using _use = use(...imagesIn(point))
    let isRecorded = false
    try {
      const made: Resolved[] = []
      for (const [slot, disk] of point.disks.entries())
        made.push(yield* this.#imageOf(point, chainOf(point, slot), disk))
      // An image has no reference in the moment in which it is made, so `image prune` may have deleted it.
      if (!made.every(({ image }) => manifests.has(image)))
        refuse({ code: 'BUSY', vm: point.name, by: 'the deletion of unused images' })
      const images = made.map(({ bytes, image }) => ({ image, bytes }))
      const rebase = (each: Point): Point => rebased(each, point, images)
      const isDamaged = made.some((each) => each.isDamaged)
      if (!isDamaged) yield* waitFor((done) => this.#holdings.rewrite(point.vm, rebase, done))
      isRecorded = !isDamaged
      return { point: withoutDeltas(rebase(point)), isDamaged }
    } finally {
      if (!isRecorded) {
        this.#failed.add(point.id)
        clock.after(RETRY_MS, () => this.#failed.delete(point.id))
      }
    }
  }

  *#imageOf(point: Point, chain: DiskState, disk: DiskImage): Routine<Resolved> {
    const { clock, discard, drivers } = this.#ports
    if (chain.length === 1) return { ...disk, isDamaged: false }
    const deltas = deltasOf(drivers.disks)
    const isUrgent = (): boolean => !this.#isUnasked || !this.#mayBeSlow(point)
    const made = yield* waitFor<Resolved>((done) =>
      deltas.resolve(point.vm, chain, disk.bytes, isUrgent, done),
    )
    clock.after(UNRECORDED_MS, () => discard([made.image]))
    return made
  }
}
