/**
 * Provides the steps that the jobs on recovery points share: capturing a point, downloading it, and waiting for a VM to
 * start.
 */
import type { DownloadRequest } from '../../../migration/swarm/download-requests.ts'
import { type DiskState, imagesOf } from '../../../protocols/disk-state.ts'
import { type DiskWork, hasAdvanced } from '../../../protocols/disk-work.ts'
import { type Failure, failureOf } from '../../../protocols/errors.ts'
import type { PeerId, VmId } from '../../../protocols/ids.ts'
import { type Done, failed, must, ok, refuse } from '../../../protocols/outcome.ts'
import { attachedTo, contentOf, type Point } from '../../../protocols/points.ts'
import { DEFAULT_POOL } from '../../../protocols/pools.ts'
import { attempt, cancellable, every, poll, type Routine, sleep } from '../../base/routine.ts'
import type { Proposal } from '../../reconcile/pending-work.ts'
import type { Params } from '../../rpc/operations.ts'
import { ask } from '../../toolkit/ask.ts'
import { SETTLE_MS } from '../../toolkit/forwarding.ts'
import type { Job, JobResult } from '../../toolkit/jobs/runner.ts'
import { uniqueNameOf } from '../../toolkit/lookup.ts'
import { isContainer } from '../../vm/runtimes.ts'
import type { VmSpec } from '../../vm/spec/spec.ts'
import { specOf, unsupportedIn } from '../../vm/spec/stored-spec.ts'
import { isFull } from '../images/store/quota.ts'
import { showVm } from '../vms/list.ts'
import { damagedPoint, type Found, otherHolders, readPoint } from './catalog.ts'
import type { Order } from './host/capturer.ts'
import { imagesToFetch } from './host/delta-chains.ts'
import { imagesIn } from './host/holdings.ts'
import type { ResolvedPoint } from './host/resolver.ts'
import type { Context } from './context.ts'

/**
 * The longest wait for busy disks while the work that holds them makes no progress. A start, a shutdown or the cutover
 * of a move takes less.
 */
const BUSY_MS = 30 * 60_000
const AGAIN_MS = 250
const WORK_LOOK_MS = 1_000
/**
 * The timeout for a VM's start while its host reports no work on the VM. Each step of a start has a shorter deadline,
 * which counts from its last progress.
 */
const START_MS = 40 * SETTLE_MS

type Named = { readonly id: VmId; readonly name: string }
type Lane = DownloadRequest['lane']

/**
 * Returns the phase that a capture's job shows. Waiting gets its own phase, because a guest that ignores its power
 * button delays a capture for minutes.
 */
export const capturePhase = (state: string | undefined): string =>
  state === 'starting' || state === 'stopping' ? `waiting while the VM is ${state}` : 'capturing'

/** Makes a recovery point of a VM of this host, as soon as nothing else works on its disks. */
export function* captureSoon(
  { points, ports, retention, vms }: Context,
  job: Job | undefined,
  vm: VmId,
  order: Order,
): Routine<Point> {
  let progressMs = ports.clock.nowMs()
  let seen: DiskWork | undefined
  using _looks = yield* every(WORK_LOOK_MS, () => {
    const work = ports.drivers.workOn(vm)
    if (hasAdvanced(seen, work)) progressMs = ports.clock.nowMs()
    seen = work
    job?.progress({ phase: capturePhase(vms.view(vm)?.state), step: work ?? null })
  })
  const grant = vms.grantOf(vm)
  const terms = grant === undefined ? order : withFreeze(order, specOf(grant))
  job?.phase('capturing')
  for (;;) {
    job?.endIfCancelled('the recovery point')
    const made = yield* attempt(points.capturer.capture(vm, terms))
    if (made.ok) return made.value
    if (made.failure.code === 'NOT_GRANTED' && grant !== undefined) {
      const by = 'a move or deletion, which has taken it from its host meanwhile'
      refuse({ code: 'BUSY', vm: grant.name, by })
    }
    const pool = ports.drivers.poolOf(vm) ?? DEFAULT_POOL
    if (made.failure.code === 'DISK_FULL' && (yield* retention.deletedRoom.giveUpOldest(pool))) continue
    if (made.failure.code !== 'BUSY' || ports.clock.nowMs() >= progressMs + BUSY_MS) refuse(made.failure)
    yield* sleep(AGAIN_MS)
  }
}

/**
 * Decides whether the guest is frozen for a capture. A container is frozen unless the operator says otherwise, because
 * that needs no agent, and its unsynced files would be missing without it.
 */
function withFreeze(order: Order, spec: VmSpec): Order {
  const { moment = isContainer(spec) ? { freeze: true } : undefined } = order
  if (moment === undefined) return order
  return { ...order, moment: spec.freeze === false ? { ...moment, freeze: false } : moment }
}

/** Downloads all images of a recovery point to this peer, where they stay until the job ends. */
export function* fetchPoint(context: Context, job: Job, found: Found): Routine<Point> {
  const point = yield* resolvePoint(context, job, found)
  yield* pullPoint(context, job, point, otherHolders(context, found))
  return point
}

/**
 * Returns a recovery point with the full images of its disks. The peers that hold it are asked one after the other,
 * because each would have to hash the disks. If they lack the space for that, this peer computes the images from the
 * point's deltas.
 * @param evenDamaged Whether to accept images with damaged blocks if no holder has the point intact.
 */
export function* resolvePoint(context: Context, job: Job, found: Found, evenDamaged = false): Routine<Point> {
  if (!found.holders.some(({ hasChains }) => hasChains)) return yield* readPoint(context, found)
  job.phase('hashing')
  const { peer: self } = context.config.identity
  const rank = ({ hasChains, peer }: Found['holders'][number]): number =>
    Number(peer !== self && hasChains === true)
  const holders = found.holders.toSorted((a, b) => rank(a) - rank(b))
  const named = { name: found.vm, id: found.id }
  const questions: Question[] = holders.map(({ peer }) => ({ peer, params: named }))
  let failure: Failure | undefined
  let fullHolder: PeerId | undefined
  for (const { params, peer } of questions) {
    const read = yield* attempt(askUntilResolved(context, job, { params, peer }))
    if (read.ok) return read.value
    if (isFull(read.failure)) fullHolder = peer
    if (failure?.code !== 'DISK_DAMAGED') failure = read.failure
    if (evenDamaged && read.failure.code === 'DISK_DAMAGED' && params === named)
      questions.push({ peer, params: { ...named, evenDamaged } })
  }
  job.endIfCancelled('the hashing of the recovery point')
  if (fullHolder === undefined || holders.some(({ peer }) => peer === self)) return refuse(failure as Failure)
  const { isDamaged, point } = yield* resolveHere(context, job, found, fullHolder)
  return isDamaged && !evenDamaged ? refuse(damagedPoint(point)) : point
}

/**
 * Downloads a recovery point's chains of deltas and computes its disk images from them on this peer, because the peer
 * that holds the point has no space to do that.
 */
function* resolveHere(context: Context, job: Job, found: Found, holder: PeerId): Routine<ResolvedPoint> {
  const stored = yield* ask(context, holder, 'point.read', { name: found.vm, id: found.id, asStored: true })
  const images = imagesToFetch(stored, undefined)
  usePoint(context, job, stored)
  // The downloaded base images and deltas are deleted when the job has ended, unless something else refers to them.
  using chains = new DisposableStack()
  chains.defer(() => context.retention.discard(imagesIn(stored)))
  yield* pullImages(context, job, images, otherHolders(context, found))
  job.phase('hashing')
  for (;;) {
    job.endIfCancelled('the hashing of the recovery point')
    const resolved = yield* context.points.resolver.resolveWithin(stored, WORK_LOOK_MS)
    if (resolved !== undefined) return resolved
  }
}

type Question = { readonly peer: PeerId; readonly params: Params<'point.read'> }

function* askUntilResolved(context: Context, job: Job, { params, peer }: Question): Routine<Point> {
  for (;;) {
    job.endIfCancelled('the hashing of the recovery point')
    const read = yield* attempt(ask(context, peer, 'point.read', params))
    if (read.ok || read.failure.code !== 'BUSY') return must(read)
  }
}

/** Downloads the images of a recovery point. They stay until the job ends. */
export function* pullPoint(
  context: Context,
  job: Job,
  point: Point,
  holders: PeerId[],
  lane?: Lane,
): Routine {
  job.endIfCancelled('the download of the recovery point')
  usePoint(context, job, point)
  const images = contentOf(point.disks, point)
  const pulled = yield* attempt(pullImages(context, job, images, holders, lane))
  const failure = pulled.ok ? undefined : pulled.failure
  if (failure?.code === 'NO_SOURCE' && context.retention.damage.images.has(failure.image))
    refuse(damagedPoint(point))
  must(pulled)
}

/** Downloads images of a recovery point that the caller protects from deletion with `usePoint`. */
export function* pullImages(
  context: Context,
  job: Job,
  images: DiskState,
  holders: PeerId[],
  lane?: Lane,
): Routine {
  yield* cancellable(job.signal, (done) =>
    context.pull(
      { images, onWait: job.onWait, holders, lane, purpose: 'replicas' },
      (cost) => job.progress({ ...cost, phase: 'pulling' }),
      done,
    ),
  )
}

/** Protects the images of a recovery point from deletion until the job ends. */
export function usePoint(context: Context, job: Job, point: Point): void {
  const use = context.retention.use(...imagesIn(point))
  job.atEnd(() => use.release())
}

/**
 * Records that the job is about to propose a recovery point's disks for the VM `name`. The log entry may be committed
 * after the job or this process has ended, and the point may be deleted meanwhile, so the record keeps the images.
 */
export function* recordProposal(
  context: Context,
  job: Job,
  kind: Proposal['kind'],
  name: string,
  point: Point,
): Routine {
  const images = imagesOf(contentOf(point.disks, attachedTo(point)))
  job.atEnd(() => context.vms.pendingWork.release(job.id))
  yield* context.vms.pendingWork.beginProposal({ kind, origin: job.id, name, images })
}

/**
 * Runs a step of a job for which something outside the job waits. `listener` gets the step's outcome, even if a bug
 * ends the step.
 */
export function* reportingTo<T>(listener: Done<T>, step: Routine<T>): Routine<T> {
  let result: T
  try {
    result = yield* step
  } catch (error) {
    listener(failed(failureOf(error)))
    throw error
  }
  listener(ok(result))
  return result
}

/** Refuses a recovery point whose spec has a key that this version does not know. */
export function whyUnsupported(point: Point, kind: 'backup' | 'point' = 'point'): Failure | undefined {
  const [key] = unsupportedIn(point)
  return key === undefined ? undefined : { code: 'UNSUPPORTED', what: `${key} in the spec of the ${kind}` }
}

/**
 * Polls `look` until it returns a result. `look` returns `undefined` while the VM is starting, and throws if the start
 * has failed.
 */
export function* untilStarted<T>(
  context: Context,
  { id, name }: Named,
  look: () => T | undefined,
): Routine<T> {
  const isInProgress = (): boolean => {
    const vm = context.agreement.site.state.vms[id]
    const view = vm && showVm(context, vm)
    return (view?.state === 'fetching' || view?.state === 'starting') && !view.slow && !view.stale
  }
  let started = yield* poll(START_MS, look)
  while (started === undefined && isInProgress()) started = yield* poll(START_MS, look)
  const next = `godwit vm show ${name}`
  return started ?? refuse({ code: 'TIMEOUT', what: `the start of ${name}`, afterMs: START_MS, next })
}

/**
 * Returns a job's result once a VM has started on this host, and its grant names `origin` as the origin of its disks.
 * It serves as `look` for `untilStarted`.
 */
export function startedHere(context: Context, { id, name }: Named, origin: string): JobResult | undefined {
  const { config, vms } = context
  if (vms.grantOf(id)?.origin?.id !== origin) return undefined
  const view = vms.view(id)
  if (view?.state === 'failed') refuse(notStarted(name, view.why))
  return vms.isAsGranted(id) ? { id, on: uniqueNameOf(context, config.identity.peer) } : undefined
}

/**
 * Builds the failure of a start after a restore. The text says that the restore stands, so that an operator does not
 * think that the VM is unchanged.
 */
export const notStarted = (vm: string, why: string): Failure => ({
  code: 'HYPERVISOR',
  vm,
  why: `${why}; the change stands, and its next start is from the recovery point`,
})

/**
 * Builds the failure for a VM that was deleted after its restore. NOT_FOUND would suggest that nothing has changed, but
 * the VM's restored volumes outlive it.
 */
export const deletedSince = (vm: string): Failure => ({
  code: 'HYPERVISOR',
  vm,
  why: 'it was deleted after it had gone back to the recovery point, so its volumes may have gone back too: `godwit volume list`',
})

/** Returns the fields that describe a point in the result of a job. */
export const describePoint = ({ atMs, id, snapshot }: Point): JobResult => ({
  point: id,
  ...(snapshot && { snapshot }),
  time: new Date(atMs).toISOString(),
})
