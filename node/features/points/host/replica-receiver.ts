/**
 * The holder's half of replication: it downloads the points that hosts offer, and stores them as replicas.
 *
 *   offer ─▶ check ─▶ download, as a move does ─▶ extend the life of the newest replica ─▶ sync the record ─▶ answer `stored`
 *
 * Invariant: the VM's site is not trusted with the past. No offer changes a stored point or shortens its life.
 */
import { compareEpochs, compareHomes, printEpoch } from '../../../../protocols/epoch.ts'
import type { Failure } from '../../../../protocols/errors.ts'
import type { ImageId, VmId } from '../../../../protocols/ids.ts'
import { REPLICA_ANSWER_MS, REPLICAS_KEPT_MAX } from '../../../../protocols/limits.ts'
import { must, refuseIf } from '../../../../protocols/outcome.ts'
import { contentOf, type Point } from '../../../../protocols/points.ts'
import { type Branch, cancellable, type Routine, spawn, waitFor } from '../../../base/routine.ts'
import type { Agreement } from '../../../cluster/agreement/agreement.ts'
import type { Events } from '../../../base/events/event-log.ts'
import type { Pull } from '../../images/store/downloads.ts'
import type { Params } from '../../../rpc/operations.ts'
import { homeOf } from '../../../state/mesh.ts'
import { isWitness } from '../../../state/site.ts'
import { peerOf } from '../../../../protocols/raft/member.ts'
import { lifetimeMs } from '../../../vm/protection.ts'
import type { CapturerPorts } from './capturer.ts'
import { extendedKeepMs, lastStored } from './expiry.ts'
import { type Holding, type Holdings, imagesIn } from './holdings.ts'

export type ReceiverPorts = Pick<CapturerPorts, 'use'> & {
  readonly events: Events
  readonly agreement: Pick<Agreement, 'mesh' | 'site'>
  readonly pull: Pull
  readonly discard: (images: readonly ImageId[]) => void
}

type Offer = Params<'replica.offer'>
/** Runs between the download and the record. */
type Check = () => Routine
/** One that has failed stays until an offer has got its failure. */
type Arrival = { readonly point: Point; readonly cancellation: AbortController; readonly work: Branch<void> }

/** Stands for "for ever" in a record. */
const KEEP_MS_MAX = 2 ** 50
/** Of one VM. Further images of unfinished downloads stay until `image prune`. */
const ABANDONED_MAX = 64

export class ReplicaReceiver {
  readonly #ports: ReceiverPorts
  readonly #holdings: Holdings
  readonly #arrivals = new Map<VmId, Arrival>()
  /** Images of unfinished downloads. The next point has most of their chunks, so they stay until it is stored. */
  readonly #abandoned = new Map<VmId, ImageId[]>()

  constructor(ports: ReceiverPorts, holdings: Holdings) {
    this.#ports = ports
    this.#holdings = holdings
  }

  /** Returns whether the point is stored, after REPLICA_ANSWER_MS at the latest. The host repeats its offer until it is. */
  *offer(offer: Offer, check: Check): Routine<boolean> {
    const { point, vm } = offer
    const held = this.#holdings.of(vm).find((each) => each.point.id === point.id)
    if (held?.role === 'replica') return true
    refuseIf(held === undefined ? this.#refusal(offer) : invalid('a point of another peer'))
    const known = this.#arrivals.get(vm)
    if (known?.point.id !== point.id && known !== undefined && isRunning(known)) {
      // The next offer finds it ended, so two points of a VM are never stored at once.
      known.cancellation.abort()
      return false
    }
    const arrival = known?.point.id === point.id ? known : yield* this.#begin(offer, check)
    const outcome = yield* arrival.work.outcomeWithin(REPLICA_ANSWER_MS)
    if (outcome === undefined) return false
    if (this.#arrivals.get(vm) === arrival) this.#arrivals.delete(vm)
    must(outcome)
    return true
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

  *#receive(offer: Offer, check: Check, { signal }: AbortController): Routine {
    const { host, point, vm } = offer
    const { discard, pull, use } = this.#ports
    const earlier = this.#holdings.of(vm).at(-1)?.point.disks ?? []
    const disks = point.disks.map((disk, at) => ({ ...disk, like: earlier[at]?.image }))
    const lane = earlier.length === 0 ? 'first-copy' : 'replica'
    const wanted = { images: contentOf(disks, point), holders: [host], lane, purpose: 'replicas' } as const
    const abandoned = this.#abandoned.get(vm) ?? []
    this.#abandoned.set(vm, [...new Set([...abandoned, ...imagesIn(point)])].slice(-ABANDONED_MAX))
    using _use = use(...imagesIn(point))
    yield* cancellable(signal, (done) => pull(wanted, () => {}, done))
    yield* check()
    yield* this.#store(offer)
    this.#arrivals.delete(vm)
    this.#abandoned.delete(vm)
    if (abandoned.length > 0) discard(abandoned)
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
