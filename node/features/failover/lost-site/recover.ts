/**
 * Implements `site recover`, which brings the VMs of a lost site back as plan.ts has decided. A job in the destination
 * site recovers one VM after another, each through a job on its new host:
 *
 *   download the point ─▶ commit `vm-recover` in the mesh's log ─▶ the host makes the disks, and starts the guest (node/features/moves/host/homes.ts)
 *
 * Invariant: that entry is the only change, and all else follows from it. So a repeated command goes on with the VMs
 * that lack it. If the lost site held the mesh's majority, the command first has that log recovered (mesh-log.ts).
 */
import { printGeneration } from '../../../../protocols/epoch.ts'
import { PROTECTED_SITES } from '../../../../protocols/features.ts'
import type { PeerId } from '../../../../protocols/ids.ts'
import type { Failure } from '../../../../protocols/errors.ts'
import type { Arming } from '../../../../protocols/pairs.ts'
import { must, refuse, refuseIf } from '../../../../protocols/outcome.ts'
import type { Point } from '../../../../protocols/points.ts'
import { attempt, type Routine } from '../../../base/routine.ts'
import type { Call } from '../../../rpc/call.ts'
import type { Params } from '../../../rpc/operations.ts'
import { siteNamed } from '../../../state/mesh.ts'
import { isResting } from '../../../state/sleep.ts'
import { findSite } from '../../../toolkit/ask-site.ts'
import { ask } from '../../../toolkit/ask.ts'
import { passTo, withParams } from '../../../toolkit/forwarding.ts'
import { giveUpSite, invite, whyNotGivenUp } from '../../../toolkit/invitations.ts'
import { awaitJob } from '../../../toolkit/jobs/remote-job.ts'
import { type Job, type JobResult, startJob } from '../../../toolkit/jobs/runner.ts'
import { proposeMesh } from '../../../toolkit/logs.ts'
import { connectedOf, findTarget, hostAsleep, uniqueNameOf } from '../../../toolkit/lookup.ts'
import { claimMachine } from '../../../toolkit/machine-claims.ts'
import { specOf } from '../../../vm/spec/stored-spec.ts'
import { recoveredFrom } from '../../moves/host/former-home.ts'
import { completeness, fetchForStart } from '../../early-starts/early-points.ts'
import { recordLeft } from '../../../toolkit/assets.ts'
import { openStandIns } from '../../estates/stand-ins.ts'
import { findPoint } from '../../points/catalog.ts'
import { describePoint, startedHere, untilStarted } from '../../points/point-jobs.ts'
import { originOf } from '../../points/restore.ts'
import { drillSite } from './drill.ts'
import { planMesh, recoverMesh, recoverMeshHere, whyLimited } from './mesh-log.ts'
import { type Order, type Plan, planRecovery, type Step, whyNotLost } from './plan.ts'
import { findRemains, probeSite } from './remains.ts'
import { Report } from './report.ts'
import { lacksRole } from '../../../toolkit/own-rights.ts'
import type { Context, Handlers } from '../context.ts'

/** The timeout for making a recovery plan, which has to wait for peers that do not answer. */
const PLAN_MS = 60_000

export const SITE_RECOVERY = {
  *'site.recover.plan'(context, call) {
    const order = yield* atTarget(context, call)
    return (yield* planRecovery(context, order)).view
  },

  *'site.recover'(context, call) {
    const { agreement, jobs } = context
    const order = yield* atTarget(context, call)
    const { drill, site } = order
    refuseIf(lacksRole(context, 'site recover', 'operator', site.id))
    const { early, publishPorts } = call.params
    if (publishPorts) refuseIf(agreement.mesh.lacks(PROTECTED_SITES))
    const plan = yield* planRecovery(context, order)
    refuseIf(plan.first)
    if (!drill && !call.params.force) refuse({ code: 'RECOVERY_UNSAFE', site: site.name, to: plan.view.to })
    if (plan.view.vms.length === 0)
      refuse({ code: 'NOT_FOUND', what: 'VM or replica of site', name: site.name })
    const asleep = plan.steps.find(({ vm }) => isResting(agreement.site.state, vm.toId))?.vm
    if (asleep !== undefined) refuse(hostAsleep(context, asleep.toId, asleep.name))

    const terms = { kind: drill ? 'site-drill' : 'site-recover', subject: site.name } as const
    const earlier = jobs.list().filter(({ kind, subject }) => kind === terms.kind && subject === site.name)
    const running = earlier.find(({ id, state }) => state === 'running' && !jobs.interrupted(id))
    if (running !== undefined) return { job: running.id }
    if (drill) return yield* startJob(context, terms, (job) => drillSite(context, job, plan))
    yield* giveUpSite(context, site.id)
    const portsAt = publishPorts && (order.host ?? context.config.identity.peer)
    const options = { from: site.id, early, portsAt }
    return yield* startJob(context, terms, (job) => recoverAll(context, job, options, plan))
  },

  *'site.recover.mesh'(context, call) {
    refuseIf(whyLimited(context))
    const { site } = yield* atTarget(context, call)
    const remains = yield* findRemains(context, site.id)
    refuseIf(whyNotLost(context, site, remains))
    const lost = planMesh(context, site, remains.meshLogs)
    if (lost !== undefined) {
      const recovery = lost.recovery ?? refuse(lost.failure)
      // Without the signature that the site's VMs need, the recovery would only split that site off the mesh.
      refuseIf(whyNotGivenUp(context, site.id))
      yield* recoverMesh(context, site, recovery)
    }
    return { generation: printGeneration(context.agreement.mesh.generation), on: lost?.recovery?.on ?? '' }
  },

  *'recovery.mesh'(context, { params }) {
    const site = findSite(context, params.site)
    const peer = yield* probeSite(context, site.id)
    if (peer !== undefined) refuse({ code: 'SITE_ALIVE', site: site.name, peer })
    if (site.id === context.config.identity.site)
      refuse({ code: 'SITE_ALIVE', site: site.name, peer: context.config.identity.peerName })
    return { generation: recoverMeshHere(context, site) }
  },

  'recovery.take': (context, { params }) => startTake(context, params),
} satisfies Handlers

/** Starts the job by which this host takes one VM of a lost site. */
export function* startTake(context: Context, params: Params<'recovery.take'>): Routine<{ job: string }> {
  const found = yield* findPoint(context, params.name, params)
  return yield* startJob(context, { kind: 'failover', subject: specOf(params).name }, function* (job) {
    const point = yield* fetchForStart(context, job, found, params.early)
    if (context.border.isClosed) yield* invite(context, point.vm)
    // Checks that the VM does not already run, because another command may have brought it back since the site's
    // recovery was planned.
    yield* claimMachine(context, job, { id: params.name, name: point.name })
    // The recovery is refused if the lost site has come back during the download.
    refuseIf(whyBack(context, params.from))
    return yield* takeVm(context, job, point, params)
  })
}

/**
 * Forwards the call to the destination site if necessary. The handler continues only there, because only that site's
 * peers know its hosts.
 */
function* atTarget(
  context: Context,
  call: Call<Params<'site.recover.mesh'> & Partial<Params<'site.recover.plan'>>>,
): Routine<Order> {
  const { bridges, drill = false, name, to } = call.params
  const { state } = context.agreement.mesh
  const site = siteNamed(state, name) ?? refuse({ code: 'NOT_FOUND', what: 'site', name })
  const { host, site: target } = must(findTarget(context, to))
  if (target === site.id)
    refuse({ code: 'USAGE', why: `--to ${to}: name another site than ${name}`, next: 'godwit site list' })
  if (target === context.config.identity.site) return { site, host, bridges, drill }
  const [peer] = connectedOf(context, target)
  if (peer === undefined || call.hops > 0)
    refuse({ code: 'NO_LEADER', group: `site/${state.sites[target]?.name}`, afterMs: 0 })
  return yield* passTo(context, peer, withParams(call, { to: host ?? to }), PLAN_MS)
}

type TakeOptions = Pick<Params<'recovery.take'>, 'early' | 'from'>

/** `portsAt` is the host that publishes the lost site's ports, if the operator has agreed to that. */
function* recoverAll(
  context: Context,
  job: Job,
  { portsAt, ...terms }: TakeOptions & { readonly portsAt: PeerId | undefined },
  plan: Plan,
): Routine<JobResult> {
  const report = new Report(context, job, plan)
  // The VMs matter more than the record, so its failure ends the job only after they have started.
  const recorded = yield* attempt(
    recordLeft(context, terms.from, context.config.identity.site, plan.view.left ?? []),
  )
  for (const step of plan.steps) {
    if (job.signal.aborted) break
    report.add(step.vm, yield* attempt(recoverVm(context, job, terms, step)))
  }
  const opened =
    portsAt && !job.signal.aborted && (yield* attempt(openStandIns(context, terms.from, portsAt)))
  const result = report.conclude()
  must(opened || recorded)
  return result
}

/** Has a VM's new host recover the VM, and returns the VM's resulting state as text for the report. */
function* recoverVm(
  context: Context,
  job: Job,
  terms: TakeOptions,
  { point, spec, vm }: Step,
): Routine<string> {
  const { id: name, lostMs, start, toId } = vm
  const params = { ...terms, name, point: point.id, spec, start, lostMs: lostMs ?? 0 }
  job.phase('starting')
  const started = yield* ask(context, toId, 'recovery.take', params, { timeoutMs: PLAN_MS })
  const { incomplete, notEarly } = yield* awaitJob(context, job, toId, started.job)
  const state = start ? 'runs' : 'is stopped, as it was'
  return [state, incomplete, notEarly && `it did not start early, because ${notEarly}`]
    .filter(Boolean)
    .join('; ')
}

function whyBack(context: Context, from: string): Failure | undefined {
  const back = connectedOf(context, from).find(
    (peer) => context.observation.liveness.stateOf(peer) === 'alive',
  )
  const site = context.agreement.mesh.state.sites[from]?.name ?? from
  return back === undefined ? undefined : { code: 'SITE_ALIVE', site, peer: uniqueNameOf(context, back) }
}

/** `lease` is set for an automatic takeover, which the mesh's log allows only while the VM is armed under that lease. */
type TakeOrder = Pick<Params<'recovery.take'>, 'from' | 'lostMs' | 'spec' | 'start'> & {
  readonly lease?: Arming
}

/** Makes this host the VM's host in the mesh's log, and waits until the VM is in its wanted state here. */
export function* takeVm(context: Context, job: Job, point: Point, order: TakeOrder): Routine<JobResult> {
  const { agreement, config, ports } = context
  const { peer: host, site: to } = config.identity
  const { from, lease, lostMs, spec, start } = order
  const { addresses, disks, epoch, vm } = point
  const { name } = specOf(order)
  const site = agreement.mesh.state.sites[from]?.name ?? from
  job.endIfCancelled(`the recovery of ${name}`)
  const recovered = {
    origin: originOf(job.id, point),
    was: point.name,
    atMs: Math.round(ports.clock.wallMs()),
    lostMs,
    ...(lease && { lease }),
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
    departure: recoveredFrom(context, from, point, { name, spec }),
    ...(addresses && { addresses }),
  }
  job.phase('starting')
  yield* proposeMesh(context, { kind: 'vm-recover', ...terms, wanted: start ? 'running' : 'stopped' })
  ports.events.record(lease ? 'vm-site-failed-over' : 'vm-recovered', {
    vm,
    name,
    site,
    point: point.id,
    job: job.id,
  })
  return yield* untilStarted(context, { id: vm, name }, () => {
    const started = startedHere(context, { id: vm, name }, job.id)
    // The job also waits for the site's log, which records the VM only after its host has it.
    if (started === undefined || agreement.site.state.vms[vm] === undefined) return undefined
    return { ...describePoint(point), ...started, ...completeness(context, vm, point) }
  })
}
