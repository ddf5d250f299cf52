/**
 * `vm failover`: brings the VM of a lost host back from a recovery point, as failover-plan.ts has decided. The job runs on the peer that
 * gets the VM.
 *
 *   takeover   download the point ─▶ commit `vm-failover` ─▶ this host makes the disks, and starts the guest (node/reconcile/plan.ts)
 *   of a copy  its standby takes the VM by force (node/features/failover/pairing/standby.ts)
 *   fork       download the point ─▶ create a VM from it (copy.ts)
 *
 * Invariant: the old grant ends only by an entry in the log of its site. Nothing on the lost host is deleted.
 */
import { PAIRS, POINTS } from '../../../protocols/features.ts'
import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import type { Point } from '../../../protocols/points.ts'
import type { Copy } from '../../drivers/pairing.ts'
import { forkedSpec } from '../points/host/forked-spec.ts'
import type { JobView } from '../../rpc/views.ts'
import { homeOf } from '../../state/mesh.ts'
import type { SiteVm } from '../../state/site.ts'
import { specOf } from '../../vm/stored-spec.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { SETTLE_MS } from '../../toolkit/old/forwarding.ts'
import { uniqueNameOf } from '../../toolkit/lookup.ts'
import { cancelForLostSourceCb } from '../moves/lost-source.ts'
import { withCurrent } from '../../toolkit/old/logs.ts'
import { isLostAtHost } from '../vms/list.ts'
import { checkNoTwinRuns } from '../../toolkit/old/resolver.ts'
import { choose, findPointsCb } from '../points/catalog.ts'
import { createFrom, whyNotNamed } from '../points/copy.ts'
import { hostAnswers, planFailover } from './failover-plan.ts'
import {
  cancelled,
  describePoint,
  fetchPoint,
  type PointJob,
  runJob,
  startHere,
  untilStarted,
  whyUnsupported,
} from '../points/point-jobs.ts'
import { originOf, proposePoint } from '../points/restore.ts'
import { isBySite, tiesOf } from '../../state/ties.ts'

export const FAILOVER = {
  'vm.failover'(context, { params, done }) {
    planFailover(context, params, (planned) => {
      if (!planned.ok) return done(planned)
      const { as, host, mode, name, point, recoversAt, site, start, toId } = planned.value
      if (mode === 'takeover' && !params.force)
        return done(failed({ code: 'FAILOVER_UNSAFE', vm: `${site}/${name}`, host }))
      const order = { name: point.vm, point: point.id, start, ...(mode === 'fork' && { fork: as }) }
      const run: Done<unknown> = (ready) =>
        ready.ok ? context.rpc.call(toId, 'failover.run', order, done, { timeoutMs: SETTLE_MS }) : done(ready)
      if (recoversAt === undefined) return run(ok(undefined))
      context.rpc.call(recoversAt, 'failover.recover', { name: point.vm }, run, { timeoutMs: SETTLE_MS })
    })
  },

  'failover.run'(context, { params: { fork, name, point, start }, done }) {
    const refused = context.agreement.site.lacks(POINTS) ?? (fork && whyNotNamed(context, fork))
    if (refused) return done(failed(refused))
    const copy = context.pairs.copies.of(name)
    if (copy?.id === point && fork === undefined)
      return runJob(context, { kind: 'failover', subject: copy.point.name }, done, (job) =>
        withLostVm(context, job, copy.point, (vm) => takeCopy(context, job, vm, copy)),
      )
    findPointsCb(context, name, false, (found) => {
      const chosen = found.ok ? choose(found.value, { point }) : found
      if (!chosen.ok) return done(chosen)
      runJob(context, { kind: 'failover', subject: chosen.value.name }, done, (job) =>
        fetchPoint(context, job, chosen.value, (fetched) => {
          if (!fetched.ok) return job.end(fetched)
          // Another command may have brought it back during the download.
          checkNoTwinRuns(
            context,
            { id: name, name: fetched.value.name, epoch: fetched.value.epoch },
            (alone) => {
              if (!alone.ok) return job.end(alone)
              if (fork === undefined)
                withLostVm(context, job, fetched.value, (vm) => takeOver(context, job, vm, fetched.value))
              else makeFork(context, job, fetched.value, { as: fork, start })
            },
          )
        }),
      )
    })
  },
} satisfies HandlersCb

function takeOver(context: Context, job: PointJob, vm: SiteVm, point: Point): void {
  const { agreement, config, ports } = context
  const { epoch, id, name } = vm
  const from = uniqueNameOf(context, vm.host)
  const takeover = {
    from,
    how: 'point',
    atMs: Math.round(ports.clock.wallMs()),
    stateMs: point.atMs,
  } as const
  const origin = { ...originOf(job.id, point), ...(agreement.site.level >= PAIRS && { takeover }) }
  const terms = { vm: id, epoch, host: config.identity.peer, origin }
  job.phase('starting')
  proposePoint(context, point, { kind: 'vm-failover', ...terms }, (outcome) => {
    if (!outcome.ok) return job.end(outcome)
    ports.events.record('vm-taken-over', { vm: id, name, from, point: point.id, job: job.id })
    untilTaken(context, job, vm, job.id, describePoint(point))
  })
}

function takeCopy(context: Context, job: PointJob, vm: SiteVm, { atMs, id, point }: Copy): void {
  job.phase('starting')
  context.pairs.standby.takeByForce(point.vm, (outcome) => {
    if (!outcome.ok) return job.end(outcome)
    untilTaken(context, job, vm, id, { point: id, time: new Date(atMs).toISOString() })
  })
}

/** Calls `take` once no other site can take the VM any more, or ends the job. */
function withLostVm(context: Context, job: PointJob, point: Point, take: (vm: SiteVm) => void): void {
  withCurrent(context, ['site'], () => {
    const found = lostVm(context, job, point)
    if (!found.ok) return job.end(found)
    cancelForLostSourceCb(context, found.value, (freed) => {
      const still = freed.ok ? lostVm(context, job, point) : freed
      return still.ok ? take(still.value) : job.end(still)
    })
  })
}

/** The VM of the point, if it may still be taken over. */
function lostVm(context: Context, job: PointJob, point: Point): Outcome<SiteVm> {
  const { agreement, config } = context
  const vm = agreement.site.state.vms[point.vm]
  if (job.isCancelled()) return cancelled(`the failover of ${point.name}`)
  if (vm === undefined || homeOf(agreement.mesh.state, vm.id).site !== config.identity.site)
    return failed({
      code: 'ILLEGAL_STATE',
      vm: point.name,
      state: 'gone from this site',
      wanted: 'taken over',
    })
  // It may have come back during the download, or another failover was faster.
  if (!isLostAtHost(context, vm)) return failed(hostAnswers(context, vm.name, vm.host))
  const refused = whyUnsupported(point)
  return refused === undefined ? ok(vm) : failed(refused)
}

/** Ends the job once the VM is here as its grant with that origin wants it. */
function untilTaken(
  context: Context,
  job: PointJob,
  vm: SiteVm,
  origin: string,
  result: JobView['result'],
): void {
  untilStarted(context, job, vm.name, () =>
    context.agreement.site.state.vms[vm.id] === undefined
      ? failed({ code: 'NOT_FOUND', what: 'vm', name: vm.name })
      : startHere(context, vm, origin, result),
  )
}

function makeFork(
  context: Context,
  job: PointJob,
  point: Point,
  { as, start }: { readonly as: string; readonly start: boolean },
): void {
  const names = Object.values(context.agreement.site.state.vms).map(({ name }) => name)
  const end: Done<JobView['result']> = (outcome) => {
    if (!outcome.ok) return job.end(outcome)
    const { copy: _, ...result } = outcome.value
    context.ports.events.record('vm-forked', {
      vm: String(result['id']),
      name: as,
      of: point.vm,
      job: job.id,
    })
    const without = specOf(point)
      .devices?.map((name) => `its device ${name}`)
      .join(', ')
    job.end(ok({ ...result, ...(without && { without }), fork: `${context.config.identity.siteName}/${as}` }))
  }
  const isTied = tiesOf(point).some(isBySite) && context.agreement.site.state.vms[point.vm] === undefined
  createFrom(
    context,
    { ...job, end },
    point,
    { as, isolated: false, isTwin: true, start, ...(isTied && { replaces: point.vm }) },
    forkedSpec(point.vm, specOf(point), as, names),
  )
}
