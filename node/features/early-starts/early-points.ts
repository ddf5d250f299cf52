/** The steps by which a failover or a recovery of a site starts a VM before its recovery point has arrived. */
import type { PeerId, VmId } from '../../../protocols/ids.ts'
import { contentOf, type Point } from '../../../protocols/points.ts'
import type { Routine } from '../../base/routine.ts'
import type { Job, JobResult } from '../../toolkit/jobs/runner.ts'
import { describeIncomplete } from '../../vm/incomplete.ts'
import { type Found, otherHolders } from '../points/catalog.ts'
import { fetchPoint, pullImages, pullPoint, resolvePoint, usePoint } from '../points/point-jobs.ts'
import { beginEarly } from './begin.ts'
import type { Context } from './context.ts'

/**
 * A recovery point from which disks can be made. `early` is set if its disks may still be on their way, and `notEarly`
 * says why they were awaited although an early start was asked for.
 */
export type Fetched = Point & { readonly early?: true; readonly notEarly?: string }

/** Downloads a recovery point. For an early start, it leaves the download of the disks running. */
export function* fetchForStart(
  context: Context,
  job: Job,
  found: Found,
  early: boolean | undefined,
): Routine<Fetched> {
  if (early !== true) return yield* fetchPoint(context, job, found)
  const point = yield* resolvePoint(context, job, found)
  const holders = otherHolders(context, found)
  usePoint(context, job, point)
  job.phase('pulling')
  const why = yield* beginEarly(context, point, holders, job.signal)
  if (why !== undefined) {
    yield* pullPoint(context, job, point, holders)
    return { ...point, notEarly: why }
  }
  const rest = contentOf(point.disks, point).filter(({ image }) => !context.retention.incomplete.has(image))
  yield* pullImages(context, job, rest, holders)
  return { ...point, early: true }
}

/** Returns the fields of a job's result that say how complete a VM of this host is, or why it did not start early. */
export function completeness({ vms }: Context, vm: VmId, { notEarly }: Fetched): JobResult {
  if (notEarly !== undefined) return { notEarly }
  const mark = vms.view(vm)?.incomplete
  return mark === undefined
    ? {}
    : { incomplete: `${describeIncomplete(mark)}; no protection until it is complete` }
}

/** Returns the size of a point's disks if they would have to come to a site from other sites, as a field of a plan. */
export function fromAfar(
  { agreement: { mesh } }: Context,
  site: string | undefined,
  holders: readonly PeerId[],
  bytes: number,
): { remoteBytes?: number } {
  return holders.some((peer) => mesh.state.peers[peer]?.site === site) ? {} : { remoteBytes: bytes }
}
