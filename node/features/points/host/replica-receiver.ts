/**
 * The holder's half of replication: it downloads the points that hosts offer, and stores them as replicas.
 *
 *   offer ─▶ check ─▶ download, as a move does ─▶ extend the life of the newest replica ─▶ sync the record ─▶ answer `stored`
 *
 * Invariant: the VM's site is not trusted with the past. No offer changes a stored point or shortens its life.
 */
import type { Clock } from '../../../../protocols/clock.ts'
import { compareEpochs, compareHomes, printEpoch } from '../../../../protocols/epoch.ts'
import type { Failure } from '../../../../protocols/errors.ts'
import type { ImageId, VmId } from '../../../../protocols/ids.ts'
import { REPLICA_ANSWER_MS, REPLICA_DOWNLOADS_MAX, REPLICAS_KEPT_MAX } from '../../../../protocols/limits.ts'
import { type Done, failed, ok, type Outcome } from '../../../../protocols/outcome.ts'
import { contentOf, type Point } from '../../../../protocols/points.ts'
import { type Routine, type Runner, waitFor } from '../../../base/routine.ts'
import type { Agreement } from '../../../cluster/agreement/agreement.ts'
import { Tasks } from '../../../base/tasks.ts'
import type { Events } from '../../../base/events/event-log.ts'
import type { Pull } from '../../images/store/downloads.ts'
import type { Params } from '../../../rpc/operations.ts'
import { homeOf } from '../../../state/mesh.ts'
import { isWitness } from '../../../state/site.ts'
import { peerOf } from '../../../../protocols/raft/member.ts'
import { lifetimeMs } from '../../../vm/protection.ts'
import { extendedKeepMs, lastStored } from './expiry.ts'
import { type Holding, type Holdings, imagesIn } from './holdings.ts'

export type ReceiverPorts = {
  readonly clock: Clock
  readonly runner: Runner
  readonly events: Events
  readonly agreement: Pick<Agreement, 'mesh' | 'site'>
  readonly pull: Pull
  use(image: ImageId): { release(): void }
  readonly discard: (images: readonly ImageId[]) => void
}

type Offer = Params<'replica.offer'>
type Answer = Done<{ isStored: boolean }>
type Arrival = {
  readonly point: Point
  /** The offer that waits for its answer. */
  answer: Answer | undefined
  /** For the next offer, if none was waiting. */
  failure?: Failure
  cancel(): void
}

/** Stands for "for ever" in a record. */
const KEEP_MS_MAX = 2 ** 50
/** Of one VM. Further images of unfinished downloads stay until `image prune`. */
const ABANDONED_MAX = 64

export class ReplicaReceiver {
  readonly #ports: ReceiverPorts
  readonly #holdings: Holdings
  readonly #tasks: Tasks
  readonly #arrivals = new Map<VmId, Arrival>()
  /** Images of unfinished downloads. The next point has most of their chunks, so they stay until it is stored. */
  readonly #abandoned = new Map<VmId, ImageId[]>()

  constructor(ports: ReceiverPorts, holdings: Holdings) {
    this.#ports = ports
    this.#holdings = holdings
    this.#tasks = new Tasks(ports.clock)
  }

  stop(): void {
    this.#tasks.stop()
  }

  /** Answers once the point is stored, or after REPLICA_ANSWER_MS. The host repeats its offer until then. */
  offer(offer: Offer, done: Answer): void {
    const { point, vm } = offer
    const held = this.#holdings.of(vm).find((each) => each.point.id === point.id)
    if (held?.role === 'replica') return done(ok({ isStored: true }))
    const refused = held === undefined ? this.#refusal(offer) : invalid('a point of another peer')
    if (refused !== undefined) return done(failed(refused))
    const known = this.#arrivals.get(vm)
    if (known?.failure !== undefined) this.#arrivals.delete(vm)
    if (known?.point.id === point.id)
      return known.failure === undefined ? this.#wait(known, done) : done(failed(known.failure))
    if (known !== undefined && known.failure === undefined) {
      // The next offer finds it ended, so two points of a VM are never stored at once.
      known.cancel()
      return done(ok({ isStored: false }))
    }
    const running = [...this.#arrivals.values()].filter(({ failure }) => failure === undefined)
    if (running.length >= REPLICA_DOWNLOADS_MAX)
      return done(failed({ code: 'PEER_BUSY', peer: 'the holder', what: 'replicas in transfer' }))
    this.#download(offer, done)
  }

  /** A refusal for a log that is behind on this peer ends when it has caught up. */
  #refusal({ point, vm }: Offer): Failure | undefined {
    const { mesh, site } = this.#ports.agreement
    if (point.vm !== vm || point.snapshot !== undefined) return invalid('a scheduled point of that VM')
    if (isWitness(site.state.hosts[peerOf(site.member)]))
      return {
        code: 'USAGE',
        why: 'a witness holds no replica',
        next: 'godwit vm protect VM --replica PEER, with a host',
      }
    const stale = (expected: string): Failure => ({
      code: 'STALE',
      what: `the epoch of ${point.name}`,
      expected,
      found: printEpoch(point.epoch),
    })
    const [home, placed] = [homeOf(mesh.state, vm).epoch, site.state.vms[vm]?.epoch]
    if (compareHomes(point.epoch, home) > 0 || (placed && compareEpochs(point.epoch, placed) > 0))
      return stale('one that a log has')
    const replicas = this.#replicasOf(vm)
    const newest = [replicas.at(-1)?.point, this.#arrivals.get(vm)?.point].find(
      (each) => each && compareEpochs(each.epoch, point.epoch) > 0,
    )
    if (newest !== undefined) return stale(`${printEpoch(newest.epoch)} as in its newest replica`)
    if (replicas.length < REPLICAS_KEPT_MAX) return undefined
    return { code: 'PEER_BUSY', peer: 'the holder', what: `replicas of ${point.name}` }
  }

  #wait(arrival: Arrival, done: Answer): void {
    arrival.answer?.(ok({ isStored: false }))
    arrival.answer = done
    this.#tasks.after(REPLICA_ANSWER_MS, () => {
      if (arrival.answer !== done) return
      arrival.answer = undefined
      done(ok({ isStored: false }))
    })
  }

  #download(offer: Offer, done: Answer): void {
    const { host, point, vm } = offer
    const arrival: Arrival = { point, answer: undefined, cancel: () => {} }
    this.#arrivals.set(vm, arrival)
    this.#wait(arrival, done)
    const uses = imagesIn(point).map((image) => this.#ports.use(image))
    const end = (outcome: Outcome<unknown>): void => {
      for (const each of uses) each.release()
      const abandoned = this.#abandoned.get(vm) ?? []
      if (outcome.ok) {
        this.#abandoned.delete(vm)
        if (abandoned.length > 0) this.#ports.discard(abandoned)
      } else this.#abandoned.set(vm, [...new Set([...abandoned, ...imagesIn(point)])].slice(-ABANDONED_MAX))
      const { answer } = arrival
      arrival.answer = undefined
      if (!outcome.ok && answer === undefined) arrival.failure = outcome.failure
      else this.#arrivals.delete(vm)
      answer?.(outcome.ok ? ok({ isStored: true }) : outcome)
    }
    const earlier = this.#holdings.of(vm).at(-1)?.point.disks ?? []
    const disks = point.disks.map((disk, at) => ({ ...disk, like: earlier[at]?.image }))
    const download = this.#ports.pull(
      { images: contentOf(disks, point), holders: [host], purpose: 'replicas' },
      () => {},
      this.#tasks.guard((pulled) => {
        arrival.cancel = () => {}
        if (pulled.ok) this.#ports.runner.run(this.#store(offer), end)
        else end(pulled)
      }),
    )
    arrival.cancel = () => download.cancel()
  }

  *#store({ everyMs, keep, point, vm }: Offer): Routine {
    const holdings = this.#holdings
    const before = lastStored(this.#replicasOf(vm))
    const keepMs = Math.min(KEEP_MS_MAX, lifetimeMs(keep, point.atMs, before?.point.atMs, everyMs))
    const longerMs = before && extendedKeepMs(before, holdings.uptimeMs())
    if (before !== undefined && longerMs !== undefined)
      yield* waitFor((done) => holdings.add({ point: before.point, role: 'replica', keepMs: longerMs }, done))
    yield* waitFor((done) => holdings.add({ point, role: 'replica', keepMs }, done))
    if (before === undefined) this.#ports.events.record('replica-stored', { vm, name: point.name })
  }

  #replicasOf(vm: VmId): Holding[] {
    return this.#holdings.of(vm).filter(({ role }) => role === 'replica')
  }
}

const invalid = (expected: string): Failure => ({
  code: 'FRAME_INVALID',
  at: 'replica.offer.point',
  expected,
})
