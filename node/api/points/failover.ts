/**
 * `vm failover`: brings the VM of a lost host back from a recovery point, as failover-plan.ts has decided. The job runs on the peer that
 * gets the VM.
 *
 *   takeover   download the point ─▶ commit `vm-failover` ─▶ this host makes the disks, and starts the guest (node/reconcile/plan.ts)
 *   fork       download the point ─▶ create a VM from it (copy.ts)
 *
 * Invariant: the old grant ends only by an entry in the log of its site. Nothing on the lost host is deleted.
 */
import { PAIRS, POINTS } from '../../../protocols/features.ts'
import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import type { Point } from '../../../protocols/points.ts'
import { until } from '../../base/tasks.ts'
import { forkedSpec } from '../../points/forked-spec.ts'
import type { JobView } from '../../rpc/views.ts'
import { homeOf } from '../../state/mesh.ts'
import { restoredSpec } from '../../vm/changed-spec.ts'
import { specOf, unsupportedIn, writeSpec } from '../../vm/stored-spec.ts'
import type { Context, Handlers } from '../context.ts'
import { SETTLE_MS } from '../forwarding.ts'
import { uniqueNameOf } from '../lookup.ts'
import { withCurrent } from '../raft-handlers.ts'
import { isHostLost } from '../vms/list.ts'
import { choose, findPoints } from './catalog.ts'
import { createFrom, whyNotNamed } from './copy.ts'
import { hostAnswers, planFailover } from './failover-plan.ts'
import { cancelled, describePoint, fetchPoint, type PointJob, runJob } from './point-jobs.ts'
import { originOf } from './restore.ts'

/** Each step of a start has a shorter deadline. */
const START_MS = 40 * SETTLE_MS

export const FAILOVER = {
  'vm.failover'(context, { params, done }) {
    planFailover(context, params, (planned) => {
      if (!planned.ok) return done(planned)
      const { as, host, mode, name, point, site, start, toId } = planned.value
      if (mode === 'takeover' && !params.force)
        return done(failed({ code: 'FAILOVER_UNSAFE', vm: `${site}/${name}`, host }))
      const order = { name: point.vm, point: point.id, start, ...(mode === 'fork' && { fork: as }) }
      context.rpc.call(toId, 'failover.run', order, done, { timeoutMs: SETTLE_MS })
    })
  },

  'failover.run'(context, { params: { fork, name, point, start }, done }) {
    const refused = context.agreement.site.lacks(POINTS) ?? (fork && whyNotNamed(context, fork))
    if (refused) return done(failed(refused))
    findPoints(context, name, false, (found) => {
      const chosen = found.ok ? choose(found.value, { point }) : found
      if (!chosen.ok) return done(chosen)
      runJob(context, { kind: 'failover', subject: chosen.value.name }, done, (job) =>
        fetchPoint(context, job, chosen.value, (fetched) => {
          if (!fetched.ok) return job.end(fetched)
          if (fork === undefined) withCurrent(context, ['site'], () => takeOver(context, job, fetched.value))
          else makeFork(context, job, fetched.value, { as: fork, start })
        }),
      )
    })
  },
} satisfies Handlers

function takeOver(context: Context, job: PointJob, point: Point): void {
  const { agreement, config, ports, vms } = context
  const { peer: self, site } = config.identity
  const vm = agreement.site.state.vms[point.vm]
  if (job.isCancelled()) return job.end(cancelled(`the failover of ${point.name}`))
  if (vm === undefined || homeOf(agreement.mesh.state, vm.id).site !== site)
    return job.end(
      failed({ code: 'ILLEGAL_STATE', vm: point.name, state: 'gone from this site', wanted: 'taken over' }),
    )
  // It may have come back during the download, or another failover was faster.
  if (!isHostLost(context, vm.host)) return job.end(failed(hostAnswers(context, vm.name, vm.host)))
  const [unknown] = unsupportedIn(point)
  if (unknown !== undefined)
    return job.end(failed({ code: 'UNSUPPORTED', what: `${unknown} in the spec of the point` }))
  const { epoch, id, name } = vm
  const from = uniqueNameOf(context, vm.host)
  const spec = writeSpec(restoredSpec(specOf(vm), specOf(point)))
  const takeover = {
    from,
    how: 'point',
    atMs: Math.round(ports.clock.wallMs()),
    stateMs: point.atMs,
  } as const
  const origin = { ...originOf(job.id, point), ...(agreement.site.level >= PAIRS && { takeover }) }
  const terms = { vm: id, epoch, host: self, spec, disks: point.disks, origin }
  job.phase('starting')
  agreement.proposeSite({ kind: 'vm-failover', ...terms }, (outcome) => {
    if (!outcome.ok) return job.end(outcome)
    ports.events.record('vm-taken-over', { vm: id, name, from, point: point.id, job: job.id })
    const look = (): Outcome<JobView['result']> | undefined => {
      const view = vms.view(id)
      if (agreement.site.state.vms[id] === undefined) return failed({ code: 'NOT_FOUND', what: 'vm', name })
      if (vms.grantOf(id)?.origin?.id !== job.id) return undefined
      if (view?.state === 'failed') return failed({ code: 'HYPERVISOR', vm: name, why: view.why })
      return vms.isAsGranted(id)
        ? ok({ ...describePoint(point), id, on: uniqueNameOf(context, self) })
        : undefined
    }
    const next = `godwit vm show ${name}`
    const late = failed({ code: 'TIMEOUT', what: `the start of ${name}`, afterMs: START_MS, next })
    until(ports.clock, START_MS, look, (result) => job.end(result ?? late))
  })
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
    job.end(ok({ ...result, fork: `${context.config.identity.siteName}/${as}` }))
  }
  createFrom(
    context,
    { ...job, end },
    point,
    { as, isolated: false, start },
    forkedSpec(point.vm, specOf(point), as, names),
  )
}
