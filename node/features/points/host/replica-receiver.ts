/**
 * Implements the holder's half of replication: it downloads the points that hosts offer, and stores them as replicas.
 *
 *   offer ─▶ check ─▶ download, as a move does ─▶ extend the life of the newest replica ─▶ sync the record ─▶ answer `stored`
 *
 * An offer may have a step with deltas in place of images (delta-chains.ts). If the step does not begin at a complete
 * replica, the answer says which step this peer needs.
 *
 * Invariant: the VM's site is not trusted with points that are already stored. No offer changes a stored point or
 * shortens its life.
 */
import { imagesOf } from '../../../../protocols/disk-state.ts'
import { compareEpochs, compareHomes, printEpoch } from '../../../../protocols/epoch.ts'
import type { Failure } from '../../../../protocols/errors.ts'
import type { ImageId, VmId } from '../../../../protocols/ids.ts'
import { REPLICA_ANSWER_MS, REPLICAS_KEPT_MAX, SITE_VMS_MAX } from '../../../../protocols/limits.ts'
import { must, refuseIf } from '../../../../protocols/outcome.ts'
import { type Point, type Step, type VmSettings } from '../../../../protocols/points.ts'
import { type Branch, cancellable, type Routine, type Runner, spawn, waitFor } from '../../../base/routine.ts'
import type { Agreement } from '../../../cluster/agreement/agreement.ts'
import type { Events } from '../../../base/events/event-log.ts'
import { deltasOf } from '../../../drivers/disks.ts'
import type { Pull } from '../../images/store/downloads.ts'
import { isWholeImage } from '../../images/store/stored-chunks.ts'
import type { Answer, Params } from '../../../rpc/operations.ts'
import { homeOf } from '../../../state/mesh.ts'
import { isWitness } from '../../../state/site.ts'
import { peerOf } from '../../../../protocols/raft/member.ts'
import { FollowedWork } from '../../../toolkit/followed-work.ts'
import { lifetimeMs } from '../../../vm/protection/protection.ts'
import type { CapturerPorts } from './capturer.ts'
import { chainsAfter, hasRoomForStep, imagesToFetch } from './delta-chains.ts'
import type { Resolver } from './resolver.ts'
import { extendedKeepMs, lastStored } from './expiry.ts'
import { type Holding, type Holdings, imagesIn } from './holdings.ts'

export type ReceiverPorts = Pick<
  CapturerPorts,
  'chunks' | 'clock' | 'drivers' | 'isDamaged' | 'manifests' | 'mayUseDeltas' | 'use'
> & {
  readonly events: Events
  readonly runner: Runner
  readonly agreement: Pick<Agreement, 'mesh' | 'site'>
  readonly pull: Pull
  readonly discard: (images: readonly ImageId[]) => void
}

type Offer = Params<'replica.offer'>
/** A check that runs after the download and before the point's record is written. */
type Check = () => Routine
/**
 * The download of one replica. A failed download is kept until the VM's host offers the recovery point again, so that
 * the offering host receives the error.
 */
type Arrival = {
  readonly point: Point
  readonly cancellation: AbortController
  readonly work: Branch<boolean>
}

/** The value that stands for an unlimited lifetime in a record. */
const KEEP_MS_MAX = 2 ** 50
/** The most images of unfinished downloads that are tracked for one VM. Further images stay until `image prune`. */
const ABANDONED_MAX = 64
/**
 * The interval at which the chunks of the newest replica are looked up. Downloading a delta would not reveal that the
 * disk has lost earlier chunks.
 */
const CHECK_MS = 15 * 60_000
const REPAIRS = { waitMs: REPLICA_ANSWER_MS, freshMs: 0, idleMs: CHECK_MS, max: SITE_VMS_MAX }

export class ReplicaReceiver {
  readonly #ports: ReceiverPorts
  readonly #holdings: Holdings
  readonly #arrivals = new Map<VmId, Arrival>()
  /**
   * The images of each VM's unfinished replica downloads. The VM's next recovery point shares most of their chunks, so
   * they are kept until that point is stored.
   */
  readonly #abandoned = new Map<VmId, ImageId[]>()
  readonly #repairs: FollowedWork<true>
  readonly #resolver: Resolver
  /** The time at which the chunks of each VM's newest replica were last looked up, on the clock of `uptimeMs`. */
  readonly #checkedMs = new Map<VmId, number>()

  constructor(ports: ReceiverPorts, holdings: Holdings, resolver: Resolver) {
    this.#resolver = resolver
    this.#repairs = new FollowedWork(ports.clock, ports.runner, REPAIRS)
    this.#ports = ports
    this.#holdings = holdings
  }

  /**
   * Downloads a recovery point that a VM's host offers as a replica, and answers within REPLICA_ANSWER_MS whether it is
   * stored. The host repeats its offer until the point is stored.
   */
  *offer(offer: Offer, check: Check): Routine<Answer<'replica.offer'>> {
    const { point, step, vm } = offer
    const held = this.#holdings.of(vm).find((each) => each.point.id === point.id)
    if (held?.role === 'replica') return yield* this.#confirm(offer, held.point)
    refuseIf(held === undefined ? this.#refusal(offer) : invalid('a point of another peer'))
    const known = this.#arrivals.get(vm)
    if (known?.point.id !== point.id && known !== undefined && isRunning(known)) {
      // The download of the earlier replica is cancelled, and only the next offer from the VM's host starts the new
      // download. So two recovery points of a VM are never being stored at once.
      known.cancellation.abort()
      return { isStored: false }
    }
    if (known?.point.id !== point.id && step !== undefined) {
      const from = this.#continuable(offer)?.id
      // After an interrupted download this peer asks for full images. A download of images can resume, whereas a
      // download of joined deltas would start from the beginning.
      const mayJoin = from !== undefined && !this.#abandoned.has(vm)
      if (from !== step.after) return { isStored: false, refusesStep: mayJoin ? { from } : {} }
    }
    const arrival = known?.point.id === point.id ? known : yield* this.#begin(offer, check)
    const outcome = yield* arrival.work.outcomeWithin(REPLICA_ANSWER_MS)
    if (outcome === undefined) return { isStored: false }
    if (this.#arrivals.get(vm) === arrival) this.#arrivals.delete(vm)
    return must(outcome) ? { isStored: true } : { isStored: false, refusesStep: {} }
  }

  /** Returns why the settings that a peer sends for a VM are refused. An invented epoch would void all later settings. */
  refusalOfSettings(vm: VmId, told: VmSettings): Failure | undefined {
    if (told.vm !== vm)
      return { code: 'FRAME_INVALID', at: 'replica.settings', expected: 'settings of that VM' }
    if (!this.#isAheadOfLogs(told)) return undefined
    return {
      code: 'STALE',
      what: `the epoch of ${vm}`,
      expected: 'one that a log has',
      found: printEpoch(told.epoch),
    }
  }

  #isAheadOfLogs({ epoch, vm }: Pick<Point, 'epoch' | 'vm'>): boolean {
    const { mesh, site } = this.#ports.agreement
    const placed = site.state.vms[vm]?.epoch
    if (placed !== undefined && compareEpochs(epoch, placed) > 0) return true
    return compareHomes(epoch, homeOf(mesh.state, vm).epoch) > 0
  }

  /** Answers the repeated offer of a stored replica. Chunks that the store has lost are downloaded again first. */
  *#confirm({ host }: Offer, point: Point): Routine<Answer<'replica.offer'>> {
    const { isDamaged, pull } = this.#ports
    const isWhole = !imagesIn(point).some(isDamaged) && (yield* this.#isWhole(point))
    if (isWhole) return { isStored: true }
    const images = imagesToFetch(point, undefined)
    const isStored = yield* this.#repairs.follow(point.vm, point.id, function* (signal) {
      yield* cancellable(signal, (done) =>
        pull({ images, holders: [host], lane: 'replica', purpose: 'replicas' }, () => {}, done),
      )
      return true
    })
    return { isStored: isStored === true }
  }

  /** Returns the newest replica, if the offered deltas could be applied on top of it. */
  #continuable({ point, step, vm }: Offer): Point | undefined {
    const { isDamaged, mayUseDeltas } = this.#ports
    const before = this.#replicasOf(vm).at(-1)?.point
    if (before === undefined || !mayUseDeltas() || compareEpochs(before.epoch, point.epoch) !== 0)
      return undefined
    const fits = step?.deltas.every(({ slot }) => before.disks[slot]?.bytes === point.disks[slot]?.bytes)
    return fits && hasRoomForStep(before) && !imagesIn(before).some(isDamaged) ? before : undefined
  }

  /**
   * Returns why a recovery point that a host offers as a replica is refused. A refusal that is caused by this peer's
   * stale log ends once the log has caught up.
   */
  #refusal({ point, step, vm }: Offer): Failure | undefined {
    const { site } = this.#ports.agreement
    if (point.vm !== vm || point.snapshot !== undefined) return invalid('a scheduled point of that VM')
    const isNamed = ({ image, slot }: Step['deltas'][number]): boolean => point.disks[slot]?.image === image
    if (
      (point.chains ?? point.step) !== undefined ||
      step?.deltas.every(isNamed) === false ||
      step?.deltas.length === 0
    )
      return invalid('a point without chains that names the deltas of its step')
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
    if (this.#isAheadOfLogs(point)) return stale('one that a log has')
    const replicas = this.#replicasOf(vm)
    const newest = [replicas.at(-1)?.point, this.#arrivals.get(vm)?.point].find(
      (each) => each && compareEpochs(each.epoch, point.epoch) > 0,
    )
    if (newest !== undefined) return stale(`${printEpoch(newest.epoch)} as in its newest replica`)
    if (replicas.length < REPLICAS_KEPT_MAX) return undefined
    return { code: 'PEER_BUSY', peer: 'the holder', what: `replicas of ${point.name}` }
  }

  *#begin(offer: Offer, check: Check): Routine<Arrival> {
    const cancellation = new AbortController()
    const arrival = {
      point: offer.point,
      cancellation,
      work: yield* spawn(this.#receive(offer, check, cancellation)),
    }
    this.#arrivals.set(offer.vm, arrival)
    return arrival
  }

  /**
   * Downloads an offered recovery point and stores it as a replica.
   * @returns False if the point consists of deltas, and the replica that they build on has turned out to be incomplete.
   */
  *#receive(offer: Offer, check: Check, { signal }: AbortController): Routine<boolean> {
    const { host, point, step, vm } = offer
    const { discard, pull, use } = this.#ports
    const before = step && this.#continuable(offer)
    using _use = use(...imagesIn(point), ...(before === undefined ? [] : imagesIn(before)))
    if (step !== undefined && !(before?.id === step.after && (yield* this.#isWhole(before)))) return false
    const lane = this.#holdings.of(vm).length === 0 ? 'first-copy' : 'replica'
    const images = imagesToFetch({ ...point, ...(step && { step }) }, yield* this.#earlierPoint(offer))
    const abandoned = this.#abandoned.get(vm) ?? []
    this.#abandoned.set(vm, [...new Set([...abandoned, ...imagesIn(point)])].slice(-ABANDONED_MAX))
    yield* cancellable(signal, (done) =>
      pull({ images, holders: [host], lane, purpose: 'replicas' }, () => {}, done),
    )
    yield* check()
    yield* step === undefined ? this.#store(offer) : this.#storeStep(offer, step, before as Point)
    this.#arrivals.delete(vm)
    this.#abandoned.delete(vm)
    if (abandoned.length > 0) discard(abandoned)
    return true
  }

  *#isWhole(point: Point): Routine<boolean> {
    const nowMs = this.#holdings.uptimeMs()
    for (const [vm, checkedMs] of this.#checkedMs)
      if (nowMs - checkedMs > CHECK_MS) this.#checkedMs.delete(vm)
    if (this.#checkedMs.has(point.vm)) return true
    for (const image of imagesIn(point)) if (!(yield* isWholeImage(this.#ports, image))) return false
    this.#checkedMs.set(point.vm, nowMs)
    return true
  }

  /**
   * Returns the VM's newest recovery point on this peer. That point is first hashed into whole images if it has deltas
   * for a disk that the VM's host offers as an image, so that only the differences are downloaded.
   */
  *#earlierPoint({ step, vm }: Offer): Routine<Point | undefined> {
    const newest = this.#holdings.of(vm).at(-1)?.point
    const hasDelta = (slot: number): boolean => step?.deltas.some((each) => each.slot === slot) === true
    const needsImages = newest?.chains?.some(({ length }, slot) => length > 0 && !hasDelta(slot))
    return needsImages ? yield* this.#resolver.resolveNewest(vm, 'background') : newest
  }

  *#storeStep(offer: Offer, step: Step, before: Point): Routine {
    const { point } = offer
    const deltas = deltasOf(this.#ports.drivers.disks)
    for (const delta of step.deltas)
      yield* waitFor((done) => deltas.accept(delta, point.disks[delta.slot]?.bytes ?? 0, done))
    // The previous replica is looked up again, because its deltas may have been hashed into whole images meanwhile.
    const chains = chainsAfter(this.#holdings.find(before)?.point ?? before, point.disks, step)
    using _use = this.#ports.use(...imagesOf(chains.flat()))
    yield* this.#store({ ...offer, point: { ...point, chains } })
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

const isRunning = ({ work }: Arrival): boolean => work.outcome === undefined

const invalid = (expected: string): Failure => ({
  code: 'FRAME_INVALID',
  at: 'replica.offer.point',
  expected,
})
