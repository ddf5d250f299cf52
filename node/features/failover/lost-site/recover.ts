/**
 * `site recover`: brings the VMs of a lost site back as plan.ts has decided. A job in the site that gets them takes one after the other,
 * each by a job on its new host:
 *
 *   download the point ─▶ commit `vm-recover` in the mesh's log ─▶ the host makes the disks, and starts the guest (node/features/moves/host/homes.ts)
 *
 * Invariant: that entry is the only change, and all else follows from it. So a repeated command goes on with the VMs that lack it.
 */
import { PAIRS } from '../../../../protocols/features.ts'
import { giveUpSite, invite } from '../../../toolkit/old/invitations.ts'
import { type Done, failed, ok } from '../../../../protocols/outcome.ts'
import type { Point } from '../../../../protocols/points.ts'
import { oneByOne } from '../../../base/tasks.ts'
import type { CallOfCb, Params } from '../../../rpc/operations.ts'
import { siteNamed } from '../../../state/mesh.ts'
import { specOf } from '../../../vm/stored-spec.ts'
import type { Context, HandlersCb } from '../../../toolkit/context.ts'
import { connectedOf, findTarget, uniqueNameOf, hostAsleep } from '../../../toolkit/lookup.ts'
import { awaitJob } from '../../../toolkit/old/remote-job.ts'
import { checkNoTwinRuns } from '../../../toolkit/old/resolver.ts'
import { choose, findPointsCb } from '../../points/catalog.ts'
import {
  cancelled,
  describePoint,
  fetchPoint,
  type PointJob,
  runJob,
  startHere,
  untilStarted,
} from '../../points/point-jobs.ts'
import { originOf } from '../../points/restore.ts'
import { drillSite } from './drill.ts'
import { type Order, type Plan, planRecovery, type Step } from './plan.ts'
import { Report } from './report.ts'
import { isResting } from '../../../state/sleep.ts'

/** For a plan, which waits for peers that do not answer. */
const PLAN_MS = 60_000

export const SITE_RECOVERY = {
  'site.recover.plan'(context, call) {
    atTarget(context, call, (order) =>
      planRecovery(context, order, (plan) => call.done(plan.ok ? ok(plan.value.view) : plan)),
    )
  },

  'site.recover'(context, call) {
    const { agreement, jobs } = context
    const { done, params } = call
    atTarget(context, call, (order) =>
      planRecovery(context, order, (plan) => {
        if (!plan.ok) return done(plan)
        const { drill, site } = order
        const unsafe = { code: 'RECOVERY_UNSAFE', site: site.name, to: plan.value.view.to } as const
        const refused =
          plan.value.first ??
          (drill ? undefined : agreement.mesh.lacks(PAIRS)) ??
          agreement.site.lacks(PAIRS) ??
          (drill || params.force ? undefined : unsafe)
        if (refused !== undefined) return done(failed(refused))
        if (plan.value.view.vms.length === 0)
          return done(failed({ code: 'NOT_FOUND', what: 'VM or replica of site', name: site.name }))
        const asleep = plan.value.steps.find(({ vm }) => isResting(agreement.site.state, vm.toId))?.vm
        if (asleep !== undefined) return done(failed(hostAsleep(context, asleep.toId, asleep.name)))
        const kind = drill ? 'site-drill' : 'site-recover'
        const running = jobs
          .list()
          .find(
            (job) =>
              job.kind === kind &&
              job.subject === site.name &&
              job.state === 'running' &&
              !jobs.interrupted(job.id),
          )
        if (running !== undefined) return done(ok({ job: running.id }))
        const run = (): void =>
          runJob(context, { kind, subject: site.name }, done, (job) =>
            drill ? drillSite(context, job, plan.value) : recoverAll(context, job, order, plan.value),
          )
        if (drill) run()
        else giveUpSite(context, site.id, (given) => (given.ok ? run() : done(given)))
      }),
    )
  },

  'recovery.take'(context, { params, done }) {
    findPointsCb(context, params.name, false, (found) => {
      const chosen = found.ok ? choose(found.value, params) : found
      if (!chosen.ok) return done(chosen)
      runJob(context, { kind: 'failover', subject: specOf(params).name }, done, (job) =>
        fetchPoint(context, job, chosen.value, (fetched) => {
          if (!fetched.ok) return job.end(fetched)
          // Another command may have brought it back since the plan.
          const go = (): void =>
            checkNoTwinRuns(context, { id: params.name, name: fetched.value.name }, (alone) =>
              alone.ok ? take(context, job, fetched.value, params) : job.end(alone),
            )
          if (!context.border.isClosed) return go()
          invite(context, fetched.value.vm, (made) => (made.ok ? go() : job.end(made)))
        }),
      )
    })
  },
} satisfies HandlersCb

/** Only a peer of the site that gets the VMs knows its hosts. */
function atTarget(
  context: Context,
  call: CallOfCb<'site.recover'> | CallOfCb<'site.recover.plan'>,
  then: (order: Order) => void,
): void {
  const { agreement, config, rpc } = context
  const { bridges, drill, name, to } = call.params
  const { state } = agreement.mesh
  const [site, target] = [siteNamed(state, name), findTarget(context, to)]
  if (site === undefined) return call.done(failed({ code: 'NOT_FOUND', what: 'site', name }))
  if (!target.ok) return call.done(target)
  const { host, site: there } = target.value
  if (there === site.id)
    return call.done(
      failed({ code: 'USAGE', why: `--to ${to}: name another site than ${name}`, next: 'godwit site list' }),
    )
  if (there === config.identity.site) return then({ site, host, bridges, drill })
  const [peer] = connectedOf(context, there)
  if (peer === undefined || call.hops > 0)
    return call.done(failed({ code: 'NO_LEADER', group: `site/${state.sites[there]?.name}`, afterMs: 0 }))
  rpc.forward(peer, { ...call, params: { ...call.params, to: host ?? to } }, PLAN_MS)
}

function recoverAll(context: Context, job: PointJob, { site }: Order, plan: Plan): void {
  const report = new Report(context, job, plan)
  const recover = (step: Step, next: () => void): void => {
    if (job.isCancelled()) return next()
    const { id: name, lostMs, start, toId } = step.vm
    const ended: Done<unknown> = (outcome) => {
      report.add(step.vm, outcome.ok ? ok(start ? 'runs' : 'is stopped, as it was') : outcome)
      next()
    }
    const params = { name, from: site.id, point: step.point.id, spec: step.spec, start, lostMs: lostMs ?? 0 }
    job.phase('starting')
    context.rpc.call(
      toId,
      'recovery.take',
      params,
      (started) => (started.ok ? awaitJob(context, job, toId, started.value.job, ended) : ended(started)),
      { timeoutMs: PLAN_MS },
    )
  }
  oneByOne(plan.steps, recover, () => report.end())
}

function take(context: Context, job: PointJob, point: Point, order: Params<'recovery.take'>): void {
  const { agreement, config, ports } = context
  const { peer: host, site: to } = config.identity
  const { from, lostMs, spec, start } = order
  const { addresses, disks, epoch, vm } = point
  const { name } = specOf(order)
  const site = agreement.mesh.state.sites[from]?.name ?? from
  if (job.isCancelled()) return job.end(cancelled(`the recovery of ${name}`))
  // It may have come back during the download.
  const back = connectedOf(context, from).find(
    (peer) => context.observation.liveness.stateOf(peer) === 'alive',
  )
  if (back !== undefined)
    return job.end(failed({ code: 'SITE_ALIVE', site, peer: uniqueNameOf(context, back) }))
  const recovered = {
    origin: originOf(job.id, point),
    was: point.name,
    atMs: Math.round(ports.clock.wallMs()),
    lostMs,
  }
  const terms = {
    m: job.id,
    vm,
    name,
    from,
    to,
    host,
    epoch,
    spec,
    disks,
    recovered,
    ...(addresses && { addresses }),
  }
  job.phase('starting')
  agreement.proposeMesh(
    { kind: 'vm-recover', ...terms, wanted: start ? 'running' : 'stopped' },
    (outcome) => {
      if (!outcome.ok) return job.end(outcome)
      ports.events.record('vm-recovered', { vm, name, site, point: point.id, job: job.id })
      untilStarted(context, job, name, () => {
        const started = startHere(context, { id: vm, name }, job.id, describePoint(point))
        // The site's log gets the VM after its host does.
        return started?.ok === true && agreement.site.state.vms[vm] === undefined ? undefined : started
      })
    },
  )
}
