/**
 * Handles `vm restore`, which returns a VM to a recovery point. Runs on the VM's host.
 *
 *   download the point ─▶ commit `vm-restore` ─▶ the host ends the guest, sets its disks aside, and makes new ones (node/reconcile/plan.ts)
 *                                             ─▶ the disks that were set aside become a snapshot (node/features/points/host/kept-points.ts)
 *
 * Invariant: the guest runs until all of the point is on its host. After the commit nothing depends on the job.
 */
import assert from 'node:assert/strict'
import { compareEpochs, type Epoch } from '../../../protocols/epoch.ts'
import type { Failure } from '../../../protocols/errors.ts'
import type { PeerId, VmId } from '../../../protocols/ids.ts'
import { must, refuse, refuseIf } from '../../../protocols/outcome.ts'
import {
  attachedTo,
  lineageAfter,
  type Origin,
  type Point,
  withoutMemory,
} from '../../../protocols/points.ts'
import { attempt, poll, type Routine } from '../../base/routine.ts'
import { isRemoved } from '../../state/mesh.ts'
import { silentIn } from '../../state/recovery.ts'
import { transition } from '../../state/site-commands/transitions.ts'
import type { SiteVm } from '../../state/site.ts'
import { atHost } from '../../toolkit/forwarding.ts'
import { type Job, type JobResult, startJob } from '../../toolkit/jobs/runner.ts'
import { proposeSite, retryOutdated, tryToCatchUp } from '../../toolkit/logs.ts'
import { restoredSpec } from '../../vm/spec/changed-spec.ts'
import { unknownFolderFailure } from '../../vm/disks-folder.ts'
import { specOf, writeSpec } from '../../vm/spec/stored-spec.ts'
import { whyNotResumed } from '../moves/host/live-checks.ts'
import { findPoint } from './catalog.ts'
import {
  deletedSince,
  describePoint,
  fetchPoint,
  notStarted,
  recordProposal,
  whyUnsupported,
} from './point-jobs.ts'
import type { Context, Handlers } from './context.ts'
import { whyNotWholePoint } from '../../rpc/exact-names.ts'

/**
 * The timeout for the part of a restore after the commit. Each step of a start has a shorter deadline, but the time to
 * store the earlier disks depends on how much they have changed.
 */
const FINISH_MS = 24 * 3_600_000

export const RESTORE = {
  *'vm.restore'(context, call) {
    const vm = yield* atHost(context, call)
    refuseIf(whyBusy(context, vm))
    const found = yield* findPoint(context, vm.id, call.params)
    refuseIf(whyNotWholePoint(call.params.point, found))
    return yield* startJob(context, { kind: 'restore', subject: vm.name }, function* (job) {
      const point = yield* fetchPoint(context, job, found)
      return yield* restore(context, job, call.params.memory ? point : withoutMemory(point))
    })
  },
} satisfies Handlers

function* restore(context: Context, job: Job, point: Point): Routine<JobResult> {
  job.endIfCancelled(`the restore of ${point.name}`)
  const { epoch, id: vm, name } = restorableVm(context, point)
  const origin = { ...originOf(job.id, point), ...(point.memory && { memory: point.memory }) }
  job.phase('starting')
  using _replacement = context.points.capturer.noteReplacement(vm, epoch)
  yield* proposePoint(context, job, point, { kind: 'vm-restore', vm, epoch, origin })
  context.vms.resetFailures(vm)
  context.ports.events.record('vm-restored', { vm, name, point: point.snapshot ?? point.id, job: job.id })
  const result = yield* poll(FINISH_MS, () => resultOf(context, job, point, epoch))
  return result ?? refuse({ code: 'TIMEOUT', what: `the restore of ${name}`, afterMs: FINISH_MS })
}

/**
 * Returns the VM if it can still be restored. It is read again, because it may have moved or changed during the
 * download.
 */
function restorableVm(context: Context, point: Point): SiteVm {
  const { agreement, config, vms } = context
  const vm = agreement.site.state.vms[point.vm]
  if (vm?.host !== config.identity.peer)
    refuse({ code: 'ILLEGAL_STATE', vm: point.name, state: 'gone from this host', wanted: 'restored' })
  // A recovered log may still name this host, although the VM has moved to a host that has not reported since the
  // recovery. Removed hosts are ignored, because they never report.
  const isPassedOn = vms.hasGivenUp(vm.id, vm.epoch) || vms.promisedTo(vm.id) !== undefined
  if (isPassedOn && silentIn(agreement.site.state).some((host) => !isRemoved(agreement.mesh.state, host))) {
    const why = `this host has passed ${vm.name} on, and a host that has not reported since a recovery may run it`
    refuse({ code: 'USAGE', why, next: `godwit vm restore ${vm.name} --as NAME` })
  }
  refuseIf(whyUnsupported(point) ?? whyBusy(context, vm) ?? whyMemoryNotLoaded(context, point, vm))
  return vm
}

function whyBusy({ moves }: Context, { id, name }: SiteVm): Failure | undefined {
  const moveId = moves.activeMove(id)
  return moveId === undefined ? undefined : { code: 'BUSY', vm: name, by: `move ${moveId}` }
}

function whyMemoryNotLoaded({ ports }: Context, point: Point, vm: SiteVm): Failure | undefined {
  const { engine, id, memory, snapshot = id } = point
  if (memory === undefined || engine === undefined) return undefined
  const why =
    (specOf(vm).devices ?? specOf(vm).mounts)
      ? 'the VM has got devices or folders since'
      : whyNotResumed(engine, ports.drivers.of(vm.id).transfer?.platform(specOf(point).arch))
  if (why === '') return undefined
  const next = `godwit vm snapshot restore ${vm.name} ${snapshot} --no-memory`
  return { code: 'USAGE', why: `the host of ${vm.name} cannot load the memory of ${snapshot}: ${why}`, next }
}

/**
 * Builds a VM's `origin`, which tells its host to make the disks from a recovery point. It leaves out the point's
 * memory, which fits only the VM that it was saved from.
 */
export function originOf(id: string, point: Point & Pick<Origin, 'early'>): Origin {
  // The disks of a point with chains name its last deltas, from which a guest would boot as if they were its disks.
  assert(point.chains === undefined, 'a point is resolved before disks are made from it')
  return {
    id,
    ...(point.early && { early: true }),
    lineage: lineageAfter(point),
    ...attachedTo(withoutMemory(point)),
  }
}

type PointStep = { vm: VmId; epoch: Epoch; origin: Origin } & (
  | { kind: 'vm-restore' }
  | { kind: 'vm-failover'; host: PeerId }
)

/**
 * Commits the log entry that gives a VM the disks and hardware of a recovery point. If the VM's spec changes meanwhile,
 * the entry is rebuilt, so that neither change is lost.
 */
export function* proposePoint(context: Context, job: Job, point: Point, step: PointStep): Routine {
  const { agreement } = context
  const { disks, name, revision } = point
  const folder = context.ports.drivers.disks.unknownFolder?.()
  if (folder !== undefined) refuse(unknownFolderFailure(folder))
  yield* recordProposal(context, job, 'disks', name, point)
  yield* retryOutdated(function* () {
    const read = agreement.site.state.vms[step.vm] ?? refuse({ code: 'NOT_FOUND', what: 'vm', name })
    const spec = writeSpec(restoredSpec(specOf(read), specOf(point)))
    const command = transition(agreement.site, { ...step, spec, disks }, { read, revision })
    const outcome = yield* attempt(proposeSite(context, command))
    if (!outcome.ok && outcome.failure.code === 'STALE') yield* tryToCatchUp(context, 'site')
    return must(outcome)
  })
}

/**
 * Returns the result of a restore. Returns `undefined` until the VM is in its desired state and its earlier disks have
 * become a recovery point.
 * @param replaced The VM's epoch before the restore.
 */
function resultOf(
  { agreement, points, vms }: Context,
  job: Job,
  point: Point,
  replaced: Epoch,
): JobResult | undefined {
  const { name, vm } = point
  const record = agreement.site.state.vms[vm] ?? refuse(deletedSince(name))
  const grant = vms.grantOf(vm)
  const view = vms.view(vm)
  if (grant === undefined || compareEpochs(grant.epoch, replaced) <= 0) return undefined
  if (view?.state === 'failed') refuse(notStarted(record.name, view.why))
  if (!vms.isAsGranted(vm)) return undefined
  const conversion = points.kept.conversionOf(vm)
  job.phase('storing the earlier state')
  if (conversion === 'running') return undefined
  const snapshot = points.holdings
    .of(vm)
    .findLast((each) => each.point.cause === 'replaced' && compareEpochs(each.point.epoch, replaced) === 0)
    ?.point.snapshot
  const before = conversion === undefined ? snapshot : `a kept copy, because ${conversion.why}`
  return {
    ...describePoint(point),
    ...(point.memory && { memory: record.wanted === 'running' ? 'resumed' : 'resumed at its next start' }),
    ...(before && { before }),
  }
}
