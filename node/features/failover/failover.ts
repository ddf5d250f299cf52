/**
 * Implements `vm failover`, which brings the VM of a lost host back from a recovery point, as failover-plan.ts has
 * decided. The job runs on the peer that gets the VM.
 *
 *   takeover   download the point ─▶ commit `vm-failover` ─▶ this host makes the disks, and starts the guest (node/reconcile/plan.ts)
 *   standby    the standby takes the VM by force, from its standby copy (node/features/failover/pairing/standby.ts)
 *   recovery   another site takes the VM from its silent site, as in `site recover` (lost-site/single-vm.ts)
 *   fork       download the point ─▶ create a VM from it (node/features/points/copy.ts)
 *
 * Invariant: the old grant ends only by an entry in the log of its site or of the mesh. Nothing on the lost host is
 * deleted.
 */
import { must, refuse, refuseIf } from '../../../protocols/outcome.ts'
import type { Point } from '../../../protocols/points.ts'
import { type Routine, waitFor } from '../../base/routine.ts'
import type { Copy } from '../../drivers/pairing.ts'
import { homeOf } from '../../state/mesh.ts'
import type { SiteVm } from '../../state/site.ts'
import { isBySite, tiesOf } from '../../state/ties.ts'
import { ask } from '../../toolkit/ask.ts'
import { SETTLE_MS } from '../../toolkit/forwarding.ts'
import { type Job, type JobResult, startJob } from '../../toolkit/jobs/runner.ts'
import { tryToCatchUp } from '../../toolkit/logs.ts'
import { findPeer, uniqueNameOf } from '../../toolkit/lookup.ts'
import { claimMachine } from '../../toolkit/machine-claims.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { cancelForLostSource } from '../vms/lost-source.ts'
import { completeness, fetchForStart } from '../early-starts/early-points.ts'
import { findPoint } from '../points/catalog.ts'
import { createFrom, whyNotNamed } from '../points/copy.ts'
import { forkedSpec } from '../points/host/forked-spec.ts'
import {
  deletedSince,
  describePoint,
  startedHere,
  untilStarted,
  whyUnsupported,
} from '../points/point-jobs.ts'
import { originOf, proposePoint } from '../points/restore.ts'
import { isLostAtHost } from '../vms/list.ts'
import { hostAnswers, planFailover } from './failover-plan.ts'
import { recoverSingleVm } from './lost-site/single-vm.ts'
import type { Context, Handlers } from './context.ts'

export const FAILOVER = {
  *'vm.failover'(context, { params }) {
    const plan = yield* planFailover(context, params)
    const { as, host, leavesSite, mode, name, point, recoversAt, site, start, toId } = plan
    if (mode === 'takeover' && !params.force) {
      const vm = `${site}/${name}`
      // Without a majority --force would be refused too, so the advice must not name it.
      if (plan.lacksMajority === true)
        refuse({ code: 'FAILOVER_NO_MAJORITY', vm, site, to: must(findPeer(context, toId)).site })
      refuse({ code: 'FAILOVER_UNSAFE', vm, host: host || 'its host' })
    }
    if (recoversAt !== undefined)
      yield* ask(context, recoversAt, 'failover.recover', { name: point.vm }, { timeoutMs: SETTLE_MS })
    const order = {
      name: point.vm,
      point: point.id,
      start,
      early: params.early,
      ...(mode === 'fork' && { fork: as }),
      ...(leavesSite && { from: leavesSite }),
    }
    return yield* ask(context, toId, 'failover.run', order, { timeoutMs: SETTLE_MS })
  },

  *'failover.run'(context, { params }) {
    const { early, fork, from, name: id, start } = params
    if (from !== undefined) return yield* recoverSingleVm(context, params, from)
    if (fork) refuseIf(whyNotNamed(context, fork))
    const copy = context.pairs.copies.of(id)
    if (copy?.id === params.point && fork === undefined)
      return yield* startJob(context, { kind: 'failover', subject: copy.point.name }, (job) =>
        takeStandbyCopy(context, job, copy),
      )
    const found = yield* findPoint(context, id, params)
    return yield* startJob(context, { kind: 'failover', subject: found.name }, function* (job) {
      const point = yield* fetchForStart(context, job, found, early)
      // Another command may have brought the VM back during the download.
      yield* claimMachine(context, job, {
        id,
        name: point.name,
        epoch: point.epoch,
        getsNewId: fork !== undefined,
      })
      if (fork === undefined) return yield* takeOver(context, job, point)
      return yield* makeFork(context, job, point, fork, start)
    })
  },
} satisfies Handlers

function* takeOver(context: Context, job: Job, point: Point): Routine<JobResult> {
  const { config, ports } = context
  const vm = yield* secureLostVm(context, job, point)
  const { epoch, id, name } = vm
  const from = uniqueNameOf(context, vm.host)
  const takeover = {
    from,
    how: 'point',
    atMs: Math.round(ports.clock.wallMs()),
    stateMs: point.atMs,
  } as const
  const origin = { ...originOf(job.id, point), takeover }
  const terms = { vm: id, epoch, host: config.identity.peer, origin }
  job.phase('starting')
  yield* proposePoint(context, job, point, { kind: 'vm-failover', ...terms })
  ports.events.record('vm-taken-over', { vm: id, name, from, point: point.id, job: job.id })
  return {
    ...describePoint(point),
    ...(yield* untilTaken(context, vm, job.id)),
    ...completeness(context, id, point),
  }
}

function* takeStandbyCopy(context: Context, job: Job, copy: Copy): Routine<JobResult> {
  yield* claimMachine(context, job, { id: copy.point.vm, name: copy.point.name })
  const vm = yield* secureLostVm(context, job, copy.point)
  const { atMs, id } = copy
  job.phase('starting')
  yield* waitFor((done) => context.pairs.standby.takeByForce(vm.id, done))
  return { point: id, time: new Date(atMs).toISOString(), ...(yield* untilTaken(context, vm, id)) }
}

/** Cancels any move that the lost host has begun, so that no other site can take the VM, and returns the VM. */
function* secureLostVm(context: Context, job: Job, point: Point): Routine<SiteVm> {
  yield* tryToCatchUp(context, 'site')
  yield* cancelForLostSource(context, lostVm(context, job, point))
  return lostVm(context, job, point)
}

/** Returns the VM of a recovery point, or throws if that VM may not be taken over any more. */
function lostVm(context: Context, job: Job, point: Point): SiteVm {
  const { agreement, config } = context
  job.endIfCancelled(`the failover of ${point.name}`)
  const vm = agreement.site.state.vms[point.vm]
  if (vm === undefined || homeOf(agreement.mesh.state, vm.id).site !== config.identity.site)
    refuse({ code: 'ILLEGAL_STATE', vm: point.name, state: 'gone from this site', wanted: 'taken over' })
  // The VM's host may have returned during the download, or another failover may have been faster.
  if (!isLostAtHost(context, vm)) refuse(hostAnswers(context, vm.name, vm.host))
  refuseIf(whyUnsupported(point))
  return vm
}

/**
 * Waits until the VM has reached its wanted state on this host, under the grant from the failover that `origin`
 * identifies.
 */
const untilTaken = (context: Context, vm: SiteVm, origin: string): Routine<JobResult> =>
  untilStarted(context, vm, () =>
    context.agreement.site.state.vms[vm.id] === undefined
      ? refuse(deletedSince(vm.name))
      : startedHere(context, vm, origin),
  )

function* makeFork(context: Context, job: Job, point: Point, as: string, start: boolean): Routine<JobResult> {
  const { agreement, config, ports } = context
  const names = Object.values(agreement.site.state.vms).map(({ name }) => name)
  const isTied = tiesOf(point).some(isBySite) && agreement.site.state.vms[point.vm] === undefined
  const twin = { as, isolated: false, isTwin: true, start, ...(isTied && { replaces: point.vm }) }
  const spec = forkedSpec(point.vm, specOf(point), as, names)
  const { copy: _, ...created } = yield* createFrom(context, job, point, twin, spec)
  ports.events.record('vm-forked', { vm: created.id, name: as, of: point.vm, job: job.id })
  const without = specOf(point)
    .devices?.map((name) => `its device ${name}`)
    .join(', ')
  return {
    ...created,
    ...(without && { without }),
    fork: `${config.identity.siteName}/${as}`,
    ...completeness(context, created.id, point),
  }
}
