/**
 * `vm restore`: a VM goes back to a recovery point, on its host.
 *
 *   download the point ─▶ commit `vm-restore` ─▶ the host ends the guest, sets its disks aside, and makes new ones (node/reconcile/plan.ts)
 *                                             ─▶ the disks that were set aside become a snapshot (node/features/points/host/kept-points.ts)
 *
 * Invariant: the guest runs until all of the point is on its host. After the commit nothing depends on the job.
 */
import { compareEpochs, type Epoch } from '../../../protocols/epoch.ts'
import type { PeerId, VmId } from '../../../protocols/ids.ts'
import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import {
  attachedTo,
  lineageAfter,
  type Origin,
  type Point,
  withoutMemory,
} from '../../../protocols/points.ts'
import { until } from '../../base/tasks.ts'
import { whyNotResumed } from '../moves/host/live-checks.ts'
import type { JobView } from '../../rpc/views.ts'
import { restoredSpec } from '../../vm/changed-spec.ts'
import { specOf, writeSpec } from '../../vm/stored-spec.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { atHost } from '../../toolkit/old/forwarding.ts'
import { choose, findPointsCb } from './catalog.ts'
import {
  cancelled,
  describePoint,
  fetchPoint,
  notStarted,
  type PointJob,
  runJob,
  whyUnsupported,
} from './point-jobs.ts'
import { POINTS } from '../../../protocols/features.ts'
import { isRemoved } from '../../state/mesh.ts'
import { silentIn } from '../../state/recovery.ts'
import type { SiteVm } from '../../state/site.ts'
import { retryOutdated } from '../../state/basis.ts'
import { transition } from '../../state/site-commands/transitions.ts'
import { withCurrent } from '../../toolkit/old/logs.ts'
import { unknownFolderFailure } from '../../vm/disks-folder.ts'

/** Each step of a start has a shorter deadline. Storing the earlier disks takes as long as they have changed. */
const FINISH_MS = 24 * 3_600_000

export const RESTORE = {
  'vm.restore'(context, call) {
    const { done, params } = call
    atHost(context, call, ({ id, name }) => {
      const refused = context.agreement.site.lacks(POINTS) ?? moving(context, id, name)
      if (refused !== undefined) return done(failed(refused))
      findPointsCb(context, id, false, (found) => {
        const chosen = found.ok ? choose(found.value, params) : found
        if (!chosen.ok) return done(chosen)
        runJob(context, { kind: 'restore', subject: name }, done, (job) =>
          fetchPoint(context, job, chosen.value, (point) =>
            point.ok
              ? commit(context, job, params.memory ? point.value : withoutMemory(point.value))
              : job.end(point),
          ),
        )
      })
    })
  },
} satisfies HandlersCb

/** Without the point's memory, which fits only the VM that it is of. */
export const originOf = (id: string, point: Point): Origin => ({
  id,
  lineage: lineageAfter(point),
  ...attachedTo(withoutMemory(point)),
})

type PointStep = { vm: VmId; epoch: Epoch; origin: Origin } & (
  | { kind: 'vm-restore' }
  | { kind: 'vm-failover'; host: PeerId }
)

/** Gives the VM the disks and hardware of the point. If its spec changes meanwhile, the entry is made again, so that both count. */
export function proposePoint(context: Context, point: Point, step: PointStep, done: Done<unknown>): void {
  const { agreement } = context
  const { disks, name, revision } = point
  const folder = context.ports.drivers.disks.unknownFolder?.()
  if (folder !== undefined) return done(failed(unknownFolderFailure(folder)))
  retryOutdated(done, (ended) => {
    const read = agreement.site.state.vms[step.vm]
    if (read === undefined) return ended(failed({ code: 'NOT_FOUND', what: 'vm', name }))
    const spec = writeSpec(restoredSpec(specOf(read), specOf(point)))
    agreement.proposeSite(
      transition(agreement.site, { ...step, spec, disks }, { read, revision }),
      (outcome) => {
        if (outcome.ok || outcome.failure.code !== 'STALE') ended(outcome)
        else withCurrent(context, ['site'], () => ended(outcome))
      },
    )
  })
}

function moving({ moves }: Context, vm: VmId, name: string) {
  const m = moves.activeMove(vm)
  return m === undefined ? undefined : ({ code: 'BUSY', vm: name, by: `move ${m}` } as const)
}

function whyNotLoaded(
  { ports }: Context,
  { engine, id, memory, snapshot = id, spec, vm }: Point,
  record: SiteVm,
) {
  const { name } = record
  if (memory === undefined || engine === undefined) return undefined
  const why = specOf(record).devices
    ? 'the VM has got devices since'
    : whyNotResumed(engine, ports.drivers.of(vm).transfer?.platform(specOf({ spec }).arch))
  const next = `godwit vm snapshot restore ${name} ${snapshot} --no-memory`
  return why === ''
    ? undefined
    : ({
        code: 'USAGE',
        why: `the host of ${name} cannot load the memory of ${snapshot}: ${why}`,
        next,
      } as const)
}

function commit(context: Context, job: PointJob, point: Point): void {
  const { agreement, config, ports, vms } = context
  const vm = agreement.site.state.vms[point.vm]
  if (job.isCancelled()) return job.end(cancelled(`the restore of ${point.name}`))
  if (vm?.host !== config.identity.peer)
    return job.end(
      failed({ code: 'ILLEGAL_STATE', vm: point.name, state: 'gone from this host', wanted: 'restored' }),
    )
  // A recovered log may still name this host, although it has given the VM to one that is silent since. One that was removed never reports.
  const isPassedOn = vms.hasGivenUp(vm.id, vm.epoch) || vms.promisedTo(vm.id) !== undefined
  if (isPassedOn && silentIn(agreement.site.state).some((host) => !isRemoved(agreement.mesh.state, host))) {
    const why = `this host has passed ${vm.name} on, and a host that has not reported since a recovery may run it`
    return job.end(failed({ code: 'USAGE', why, next: `godwit vm restore ${vm.name} --as NAME` }))
  }
  const refused = whyUnsupported(point) ?? moving(context, vm.id, vm.name) ?? whyNotLoaded(context, point, vm)
  if (refused !== undefined) return job.end(failed(refused))
  const terms = {
    vm: vm.id,
    epoch: vm.epoch,
    origin: { ...originOf(job.id, point), ...(point.memory && { memory: point.memory }) },
  }
  job.phase('starting')
  proposePoint(context, point, { kind: 'vm-restore', ...terms }, (outcome) => {
    if (!outcome.ok) return job.end(outcome)
    vms.resetFailures(vm.id)
    ports.events.record('vm-restored', {
      vm: vm.id,
      name: vm.name,
      point: point.snapshot ?? point.id,
      job: job.id,
    })
    const late = failed({ code: 'TIMEOUT', what: `the restore of ${vm.name}`, afterMs: FINISH_MS })
    const look = (): Outcome<JobView['result']> | undefined => resultOf(context, job, point, terms.epoch)
    until(ports.clock, FINISH_MS, look, (result) => job.end(result ?? late))
  })
}

/** Undefined until the guest runs, if it is to, and the earlier state is a point. @param replaced The epoch before the restore. */
function resultOf(
  { agreement, points, vms }: Context,
  job: PointJob,
  point: Point,
  replaced: Epoch,
): Outcome<JobView['result']> | undefined {
  const { name, vm } = point
  const [record, grant, view] = [agreement.site.state.vms[vm], vms.grantOf(vm), vms.view(vm)]
  if (record === undefined) return failed({ code: 'NOT_FOUND', what: 'vm', name })
  if (grant === undefined || compareEpochs(grant.epoch, replaced) <= 0) return undefined
  if (view?.state === 'failed') return failed(notStarted(record.name, view.why))
  if (!vms.isAsGranted(vm)) return undefined
  points.kept.update()
  const conversion = points.kept.conversionOf(vm)
  job.phase('storing the earlier state')
  if (conversion === 'running') return undefined
  const snapshot = points.holdings
    .of(vm)
    .findLast((each) => each.point.cause === 'replaced' && compareEpochs(each.point.epoch, replaced) === 0)
    ?.point.snapshot
  const before = conversion === undefined ? snapshot : `a kept copy, because ${conversion.why}`
  return ok({
    ...describePoint(point),
    ...(point.memory && { memory: record.wanted === 'running' ? 'resumed' : 'resumed at its next start' }),
    ...(before && { before }),
  })
}
