/**
 * Receives the only copy of an image or recovery point from a host of this site that is leaving (hand-over.ts).
 *
 * Invariant: a drained host confirms nothing, so two hosts that leave together do not count on each other.
 */
import { compareHomes } from '../../../protocols/epoch.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { REPLICAS_KEPT_MAX } from '../../../protocols/limits.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { type Branch, cancellable, poll, type Routine, spawn, waitFor } from '../../base/routine.ts'
import { deltasOf } from '../../drivers/disks.ts'
import type { Params } from '../../rpc/operations.ts'
import { homeOf, refusesVms } from '../../state/mesh.ts'
import { sleepStateOf, whyResting } from '../../state/sleep.ts'
import { memory } from '../../toolkit/feature.ts'
import { tryToCatchUp } from '../../toolkit/logs.ts'
import { imagesToFetch } from '../points/host/delta-chains.ts'
import { imagesIn } from '../points/host/holdings.ts'
import type { Context } from './context.ts'

type Offer = Params<'sleep.inherit'>

/** The time that a request waits for the download before it is answered. It is well within the request's timeout. */
const ANSWER_MS = 1_000

type Arrival = { readonly id: string; readonly cancellation: AbortController; readonly work: Branch<void> }

/**
 * The downloads in progress, keyed by the leaving host. A host offers one sole copy (an image or recovery point that no
 * other host has) at a time.
 */
const arrivalsAt = memory(() => new Map<PeerId, Arrival>())

/**
 * Downloads the only copy of an image or recovery point, which a leaving host offers. That host repeats its offer until
 * the answer is `isStored`. The download continues between the requests.
 */
export function* takeSoleCopy(context: Context, offer: Offer): Routine<{ isStored: boolean }> {
  const { agreement, config, points } = context
  const { peer: self } = config.identity
  const { from, what } = offer
  // This peer catches up with the mesh's log, because it may not have applied the entry that drains the sender yet.
  if (!isLeaving(context, from)) yield* tryToCatchUp(context, 'mesh')
  const away = refusesVms(agreement.mesh.state, self) || whyResting(agreement.site.state, self)
  if (away) refuse({ code: 'USAGE', why: `it ${away}` })
  if ('point' in what && points.holdings.has(what.point.vm, what.point.id)) return { isStored: true }
  checkOffer(context, offer)
  const id = 'point' in what ? what.point.id : what.image
  const arrivals = arrivalsAt(context)
  let arrival = arrivals.get(from)
  if (arrival?.id !== id) {
    arrival?.cancellation.abort()
    const cancellation = new AbortController()
    arrival = { id, cancellation, work: yield* spawn(download(context, offer, cancellation.signal)) }
    arrivals.set(from, arrival)
  }
  const outcome = yield* poll(ANSWER_MS, () => arrival.work.outcome)
  if (outcome === undefined) return { isStored: false }
  if (arrivals.get(from) === arrival) arrivals.delete(from)
  return outcome.ok ? { isStored: true } : refuse(outcome.failure)
}

const isLeaving = ({ agreement: { mesh, site } }: Context, host: PeerId): boolean =>
  sleepStateOf(site.state, host) === 'leaving' || mesh.state.peers[host]?.draining === true

function checkOffer(context: Context, { from, what }: Offer): void {
  const { mesh, site } = context.agreement
  if (!isLeaving(context, from))
    refuse({ code: 'STALE', what: 'the host', expected: 'leaving', found: sleepStateOf(site.state, from) })
  if (!('point' in what)) return
  const { epoch, name, vm } = what.point
  if (compareHomes(epoch, homeOf(mesh.state, vm).epoch) > 0)
    refuse({
      code: 'STALE',
      what: `the epoch of ${name}`,
      expected: 'one that a log has',
      found: 'a later one',
    })
  if (context.points.holdings.of(vm).length >= REPLICAS_KEPT_MAX)
    refuse({ code: 'PEER_BUSY', peer: 'the heir', what: `points of ${name}` })
}

function* download(
  { points: { holdings }, ports, pull, retention }: Context,
  { from, what }: Offer,
  signal: AbortSignal,
): Routine {
  function* pullImages(images: Parameters<typeof pull>[0]['images']): Routine {
    yield* cancellable(signal, (done) => pull({ images, holders: [from] }, () => {}, done))
  }
  if (!('point' in what)) return yield* pullImages([what])
  const { keepMs, point, role } = what
  using _use = retention.use(...imagesIn(point))
  yield* pullImages(imagesToFetch(point, holdings.of(point.vm).at(-1)?.point))
  for (const [slot, { bytes }] of point.disks.entries()) {
    // Only the last delta in each disk's chain of deltas is checked. Earlier deltas arrived with earlier recovery
    // points, or are checked when the recovery point's deltas are hashed into whole images.
    const delta = point.chains?.[slot]?.at(-1)
    if (delta !== undefined)
      yield* waitFor((done) => deltasOf(ports.drivers.disks).accept(delta, bytes, done))
  }
  if (holdings.has(point.vm, point.id)) return
  yield* waitFor((done) => holdings.add({ point, role, ...(keepMs !== undefined && { keepMs }) }, done))
}
