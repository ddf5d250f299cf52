/**
 * Resolves points that have deltas: it computes the images of their disks, when somebody needs them or delta-chains.ts says so.
 *
 *   point with chains ──hash the chunks that its deltas touch──▶ images ──sync the records──▶ the point has them, and later chains begin there
 *
 * Invariant: an image with damaged blocks is handed out, because an export can save the rest of it, but it is not recorded. The chain
 * stays, and gives the right image once other peers have supplied its chunks.
 */
import { type DiskImage, imagesOf } from '../../../../protocols/disk-state.ts'
import type { ImageId } from '../../../../protocols/ids.ts'
import { must, refuse } from '../../../../protocols/outcome.ts'
import { type Point, withoutDeltas } from '../../../../protocols/points.ts'
import { attempt, type Branch, type Routine, sleep, spawn, waitFor } from '../../../base/routine.ts'
import type { Resolved } from '../../../drivers/disks.ts'
import type { Loop } from '../../../toolkit/loops.ts'
import type { CapturerPorts } from './capturer.ts'
import { chainOf, dueToResolve, shortened } from './delta-chains.ts'
import { type Holdings, imagesIn } from './holdings.ts'

type Ports = Pick<CapturerPorts, 'drivers' | 'isDamaged' | 'manifests' | 'use'>

/** Each takes some tens of MiB, and all of them share the cores. */
const AT_ONCE = 2
const TURN_MS = 250

export const POINT_RESOLVING: Loop<{ points: { holdings: Holdings; resolver: Resolver } }> = {
  name: 'point-resolving',
  on: 'every-peer',
  outlastsRemoval: true,
  due: ({ points }) => points.holdings.vmsWithChains().length > 0,
  delayMs: 5_000,
  retryMs: 300_000,
  run: ({ points }) => points.resolver.resolveDue(),
}

export class Resolver {
  readonly #ports: Ports
  readonly #holdings: Holdings
  /** By the id of the point. */
  readonly #running = new Map<string, Branch<Point>>()

  constructor(ports: Ports, holdings: Holdings) {
    this.#ports = ports
    this.#holdings = holdings
  }

  /** Returns the point with the images of its disks. That can take minutes. */
  *resolve(point: Point): Routine<Point> {
    for (;;) {
      const resolved = yield* this.resolveWithin(point, 60_000)
      if (resolved !== undefined) return resolved
    }
  }

  /** Returns undefined if the point is not resolved in time. The work goes on, and a further call waits for it. */
  *resolveWithin(asked: Point, limitMs: number): Routine<Point | undefined> {
    const point = this.#holdings.find(asked)?.point ?? asked
    if (point.chains === undefined) return withoutDeltas(point)
    let work = this.#running.get(point.id)
    if (work === undefined || work.outcome !== undefined) {
      for (const [id, { outcome }] of this.#running) if (outcome !== undefined) this.#running.delete(id)
      if (this.#running.size >= AT_ONCE) return void (yield* sleep(TURN_MS))
      work = yield* spawn(this.#resolve(point))
      this.#running.set(point.id, work)
    }
    const outcome = yield* work.outcomeWithin(limitMs)
    return outcome && must(outcome)
  }

  /** Resolves the newest point of a VM, so that a download of its disks finds the chunks that this peer has. It never fails. */
  *resolveNewest(vm: string): Routine<Point | undefined> {
    const point = this.#holdings.of(vm).at(-1)?.point
    if (point?.chains === undefined || this.#isDamaged(point)) return point
    const resolved = yield* attempt(this.resolve(point))
    return resolved.ok ? resolved.value : point
  }

  /** Resolves at most one point of each VM, because that shortens the chains of later points. A failure does not hold up other VMs. */
  *resolveDue(): Routine {
    const holdings = this.#holdings
    const outcomes = []
    for (const vm of holdings.vmsWithChains()) {
      const point = dueToResolve(holdings.of(vm), holdings.uptimeMs()).find((each) => !this.#isDamaged(each))
      if (point !== undefined) outcomes.push(yield* attempt(this.resolve(point)))
    }
    for (const outcome of outcomes) must(outcome)
  }

  #isDamaged(point: Point): boolean {
    return imagesIn(point).some(this.#ports.isDamaged)
  }

  *#resolve(point: Point): Routine<Point> {
    const { drivers, manifests, use } = this.#ports
    const deltas = drivers.disks.deltas ?? refuse({ code: 'UNSUPPORTED', what: 'deltas with this driver' })
    using uses = new DisposableStack()
    const keep = (images: readonly ImageId[]): void => void uses.use(use(...images))
    keep(imagesIn(point))
    const images: DiskImage[] = []
    let isDamaged = false
    for (const [slot, disk] of point.disks.entries()) {
      const chain = chainOf(point, slot)
      const made =
        chain.length > 1
          ? yield* waitFor<Resolved>((done) => deltas.resolve(chain, disk.bytes, done))
          : undefined
      keep(imagesOf(made ? [made] : []))
      images.push({ image: made?.image ?? disk.image, bytes: disk.bytes })
      isDamaged ||= made?.isDamaged === true
    }
    // An image has no reference in the moment in which it is made, so `image prune` may have deleted it.
    if (!images.every(({ image }) => manifests.has(image)))
      refuse({ code: 'BUSY', vm: point.name, by: 'the deletion of unused images' })
    const shorten = (each: Point): Point => shortened(each, point, images)
    if (!isDamaged) yield* waitFor((done) => this.#holdings.rewrite(point.vm, shorten, done))
    return withoutDeltas(shorten(point))
  }
}
