/**
 * Receives the only copy of an image or recovery point from a host of this site that is leaving (hand-over.ts).
 *
 * Invariants: a drained host confirms nothing, so two hosts that leave together do not count on each other. A
 * confirmation comes from a look at the store that ends during the request, because a copy may be pruned or damaged at
 * any time after its download.
 */
import { compareHomes } from '../../../protocols/epoch.ts'
import type { ImageId, PeerId } from '../../../protocols/ids.ts'
import { REPLICAS_KEPT_MAX, SITE_PEERS_MAX } from '../../../protocols/limits.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { cancellable, type Routine, waitFor } from '../../base/routine.ts'
import { deltasOf } from '../../drivers/disks.ts'
import type { Params } from '../../rpc/operations.ts'
import { homeOf, refusesVms } from '../../state/mesh.ts'
import { sleepStateOf, whyResting } from '../../state/sleep.ts'
import { memory } from '../../toolkit/feature.ts'
import { FollowedWork } from '../../toolkit/followed-work.ts'
import { tryToCatchUp } from '../../toolkit/logs.ts'
import { imagesToFetch } from '../points/host/delta-chains.ts'
import { imagesIn } from '../points/host/holdings.ts'
import type { Context } from './context.ts'

type Offer = Params<'sleep.inherit'>

/**
 * The downloads in progress, keyed by the leaving host. A host offers one sole copy (an image or recovery point that no
 * other host has) at a time.
 */
const arrivalsAt = memory(
  ({ bugs, ports }: Context) =>
    new FollowedWork<true>(ports.clock, bugs.runner('the download of a sole copy'), {
      waitMs: 1_000,
      freshMs: 0,
      idleMs: 60_000,
      max: SITE_PEERS_MAX,
    }),
)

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
  if (!('point' in what && points.holdings.has(what.point.vm, what.point.id))) checkOffer(context, offer)
  const id = 'point' in what ? what.point.id : what.image
  const isStored = yield* arrivalsAt(context).follow(from, id, function* (signal) {
    const images = yield* download(context, offer, signal)
    if (yield* context.retention.remoteCopies.holdsAll(images)) return true
    return refuse({ code: 'USAGE', why: 'its copy is incomplete or is being deleted' })
  })
  return { isStored: isStored === true }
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

/** Downloads what the store lacks of an offer, and returns the images that make up this host's copy. */
function* download(
  { points: { holdings }, ports, pull, retention }: Context,
  { from, what }: Offer,
  signal: AbortSignal,
): Routine<ImageId[]> {
  function* pullImages(images: Parameters<typeof pull>[0]['images']): Routine {
    yield* cancellable(signal, (done) => pull({ images, holders: [from] }, () => {}, done))
  }
  if (!('point' in what)) {
    yield* pullImages([what])
    return [what.image]
  }
  const { keepMs, point, role } = what
  // This host may hold the point in another form, with or without deltas. That form is the one to check and repair.
  const storedImages = (): ImageId[] => imagesIn(holdings.find(point)?.point ?? point)
  const held = holdings.find(point)
  if (held !== undefined) {
    yield* pullImages(imagesToFetch(held.point, undefined))
    return storedImages()
  }
  using _use = retention.use(...imagesIn(point))
  yield* pullImages(imagesToFetch(point, holdings.of(point.vm).at(-1)?.point))
  for (const [slot, { bytes }] of point.disks.entries()) {
    // Only the last delta in each disk's chain of deltas is checked. Earlier deltas arrived with earlier recovery
    // points, or are checked when the recovery point's deltas are hashed into whole images.
    const delta = point.chains?.[slot]?.at(-1)
    if (delta !== undefined)
      yield* waitFor((done) => deltasOf(ports.drivers.disks).accept(delta, bytes, done))
  }
  if (!holdings.has(point.vm, point.id))
    yield* waitFor((done) => holdings.add({ point, role, ...(keepMs !== undefined && { keepMs }) }, done))
  return storedImages()
}
