/**
 * Handles `vm copy` and `vm restore --as`, which create a new VM from a recovery point. The new VM shares the point's
 * images, and is placed on the peer that has them if it fits there. That peer is the original VM's host, or the peer at
 * which the command is typed if the VM is gone or its host is unreachable.
 */
import type { VmId } from '../../../protocols/ids.ts'
import { refuse, refuseIf } from '../../../protocols/outcome.ts'
import type { Point } from '../../../protocols/points.ts'
import type { Routine } from '../../base/routine.ts'
import type { Params } from '../../rpc/operations.ts'
import { withBar } from '../../state/bars.ts'
import type { SiteVm } from '../../state/site.ts'
import { askHere } from '../../toolkit/ask.ts'
import { atHost, passTo, SETTLE_MS, withParams } from '../../toolkit/forwarding.ts'
import { type Job, type JobResult, startJob } from '../../toolkit/jobs/runner.ts'
import { findVm, uniqueNameOf } from '../../toolkit/lookup.ts'
import { copiedSpec } from '../../vm/spec/copied-spec.ts'
import { vmName, type VmSpec } from '../../vm/spec/spec.ts'
import { specOf, writeSpec } from '../../vm/spec/stored-spec.ts'
import { withWake } from '../placement/sleep-placement.ts'
import { showVm } from '../vms/list.ts'
import { findPoint } from './catalog.ts'
import {
  captureSoon,
  describePoint,
  fetchPoint,
  notStarted,
  recordProposal,
  untilStarted,
} from './point-jobs.ts'
import { originOf } from './restore.ts'
import type { Context, Handlers } from './context.ts'

/** The time for which the recovery point of a clone is kept. Afterwards the clone's own reference keeps the images. */
const SOURCE_KEEP_MS = 3_600_000

export const COPY = {
  *'vm.copy'(context, call) {
    const { hops, params } = call
    if (params.point === undefined && params.atMs === undefined) {
      const { id, name } = yield* atHost(context, call)
      const order = { cause: 'copy', keepMs: SOURCE_KEEP_MS } as const
      return yield* startClone(context, name, params, (job) => captureSoon(context, job, id, order))
    }
    const vm = findVm(context, params.name)
    if (vm.ok && context.observation.liveness.reaches(vm.value.host) && hops === 0)
      return yield* passTo(context, vm.value.host, withParams(call, { name: vm.value.id }), SETTLE_MS)
    const found = yield* findPoint(context, params.name, params)
    return yield* startClone(context, found.name, params, (job) => fetchPoint(context, job, found))
  },
} satisfies Handlers

type NewVm = Pick<Params<'vm.copy'>, 'as' | 'isolated' | 'start'> & {
  /** The VM goes to this host if it fits there. The default is this peer. */
  readonly host?: string
  /** Whether the new VM is a twin, which has the same machine identity as the point's VM. */
  readonly isTwin?: boolean
  /** Whether the VM belongs to a drill, and is deleted when the job has released it or has ended. */
  readonly isDrill?: boolean
  readonly replaces?: string
} & Pick<Params<'vm.create-from'>, 'addresses' | 'isParked'>

function* startClone(
  context: Context,
  subject: string,
  clone: NewVm,
  getPoint: (job: Job) => Routine<Point>,
): Routine<{ job: string }> {
  refuseIf(whyNotNamed(context, clone.as))
  return yield* startJob(context, { kind: 'copy', subject }, function* (job) {
    const point = yield* getPoint(job)
    const created = yield* createFrom(context, job, point, clone)
    // The recovery point that was cloned is released only once the clone has its disks. A stopped clone may not have
    // downloaded them yet.
    const hasDisks =
      context.agreement.site.state.vms[created.id]?.wanted === 'running' ||
      context.vms.hasGrantedDisks(created.id)
    if (point.cause === 'copy' && hasDisks) context.points.holdings.spend(point)
    return created
  })
}

export function whyNotNamed({ agreement }: Context, name: string) {
  const [issue] = vmName.safeParse(name).error?.issues ?? []
  if (issue !== undefined) return { code: 'USAGE', why: `${name}: ${issue.message}` } as const
  const isTaken = Object.values(agreement.site.state.vms).some((vm) => vm.name === name)
  return isTaken ? ({ code: 'NAME_TAKEN', what: 'vm', name } as const) : undefined
}

/**
 * Creates a VM from a recovery point. Returns once the new VM runs, or once it exists if it is not to start. Its host
 * downloads the missing data of the point.
 */
export function* createFrom(
  context: Context,
  job: Job,
  point: Point,
  { addresses, as, host, isDrill, isolated, isParked, isTwin = false, start, replaces }: NewVm,
  written = copiedSpec(specOf(point), as, isolated),
): Routine<JobResult & { id: string; on: string }> {
  job.endIfCancelled(`the copy of ${point.name}`)
  const spec = isTwin ? withBar(context.agreement.mesh.state, point.vm, written) : written
  const { userData, ...origin } = { ...originOf(job.id, point), lineage: [] }
  const terms = {
    spec: writeSpec(spec),
    ...(replaces && { replaces }),
    ...(addresses?.length && { addresses }),
    ...(isParked && { isParked }),
    disks: point.disks,
    host: host ?? context.config.identity.peer,
    start: start && spec.barred === undefined,
    origin: {
      ...origin,
      ...(spec.cloudInit && userData && { userData }),
      ...(isDrill && { isDrill }),
    },
  }
  job.phase('starting')
  yield* recordProposal(context, job, isDrill ? 'drill' : 'disks', as, point)
  const purpose = isTwin ? { twinOf: point.vm } : isDrill && { isDrill }
  const { id } = yield* withWake(context, () => askHere(context, 'vm.create-from', { ...terms, ...purpose }))
  const vm = yield* untilCreated(context, id, as)
  const on = uniqueNameOf(context, vm.host)
  const { barred } = spec
  const renamed = renamedVolumes(spec, specOf(vm)).join('; ')
  return { ...describePoint(point), copy: as, id, on, ...(renamed && { renamed }), ...(barred && { barred }) }
}

function untilCreated(context: Context, id: VmId, name: string): Routine<SiteVm> {
  let isSeen = false
  return untilStarted(context, { id, name }, () => {
    const vm = context.agreement.site.state.vms[id]
    if (vm === undefined) return isSeen ? refuse({ code: 'NOT_FOUND', what: 'vm', name }) : undefined
    isSeen = true
    const { incomplete, state, why } = showVm(context, vm)
    if (state === 'failed') refuse(notStarted(name, why))
    const hasStarted = state === 'running' || (state === 'paused' && incomplete !== undefined)
    return vm.wanted === 'running' && !hasStarted ? undefined : vm
  })
}

/** Describes the volumes that the site's log has renamed because their names were taken. */
const renamedVolumes = (asked: VmSpec, created: VmSpec): string[] =>
  asked.disks.flatMap(({ volume }, at) => {
    const given = created.disks[at]?.volume
    if (volume === undefined || volume === given) return []
    return `volume ${volume} is ${given ?? 'an ordinary disk'} now, because the site has another ${volume}`
  })
