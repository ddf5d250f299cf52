/**
 * Implements `backup restore`, which reads a backup into this peer's store. What follows depends on the VM
 * (restore-plan.ts):
 *
 *   --as NAME               a clone without a network, as with `vm restore --as`
 *   the mesh has the VM     this peer holds the point, and `backup.recover` goes on with `vm restore`
 *   it is gone              a peer of its site downloads the point, and creates a VM with its name, NICs and instance id (revival.ts)
 */
import type { Epoch } from '../../../protocols/epoch.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { must, refuse, refuseIf } from '../../../protocols/outcome.ts'
import { type Point, withoutMemory } from '../../../protocols/points.ts'
import { attempt, type Routine, waitFor } from '../../base/routine.ts'
import type { Call, FoundVm } from '../../rpc/call.ts'
import type { Params } from '../../rpc/operations.ts'
import { networkNamed } from '../../state/networks.ts'
import { askHere } from '../../toolkit/ask.ts'
import { tryToCatchUp } from '../../toolkit/logs.ts'
import { awaitJob } from '../../toolkit/jobs/remote-job.ts'
import type { Interrupted } from '../../toolkit/jobs/jobs.ts'
import { endInterrupted, type Job, type JobResult, resumeJob } from '../../toolkit/jobs/runner.ts'
import { fullNameOf, isHostLost, uniqueNameOf } from '../../toolkit/lookup.ts'
import { specOf, writeSpec } from '../../vm/spec/stored-spec.ts'
import { findPoint } from '../points/catalog.ts'
import { createFrom, whyNotNamed } from '../points/copy.ts'
import { whyUnsupported, describePoint, fetchPoint } from '../points/point-jobs.ts'
import { readBackup, startVmJob } from './backup-jobs.ts'
import { planRestore } from './restore-plan.ts'
import { reviveAt, specHere } from './revival.ts'
import { type Chosen, findBackup } from './selection.ts'
import type { Context, Handlers } from './context.ts'

/**
 * How long this peer keeps the recovery point that it has read from a backup. In that time the operator confirms the
 * restore, and the VM's host downloads the point.
 */
const POINT_KEEP_MS = 86_400_000
/** An epoch that is older than every epoch that a VM gets. */
const BEFORE_CREATION: Epoch = [0, 0, 0, 0]

export const BACKUP_RESTORE = { 'backup.restore': restore, 'backup.recover': restore } satisfies Handlers

function* restore(
  context: Context,
  { method, params }: Call<Params<'backup.restore'>>,
): Routine<{ job: string }> {
  const { as, ifGone, path, start = true } = params
  const chosen = withSetup(yield* findBackup(context, params), params)
  const { point } = chosen.backup
  const subject = { name: point.name, site: chosen.site }
  refuseIf(whyUnsupported(point, 'backup'))

  if (as !== undefined) {
    refuseIf(whyNotNamed(context, as))
    return yield* startVmJob(context, 'backup-restore', subject, function* (job) {
      yield* readBackup(context, job, path, chosen.backup, true)
      return yield* createFrom(context, job, point, { as, isolated: true, start })
    })
  }

  const firstPlan = yield* planRestore(context, params, chosen)
  if (firstPlan.kind === 'new') yield* checkNetworks(context, path, chosen)
  return yield* startVmJob(context, 'backup-restore', subject, function* (job) {
    if (ifGone && firstPlan.kind === 'in place') return leftAlone(context, firstPlan.vm)
    const fetched = ifGone ? yield* fetchReplica(context, job, params, point) : undefined
    const isForNewVm = firstPlan.kind === 'new' && firstPlan.site.id === context.config.identity.site
    if (fetched === undefined) yield* readBackup(context, job, path, chosen.backup, isForNewVm)
    // The plan is made again, because reading the backup may have taken hours.
    const plan = yield* planRestore(context, params, chosen)
    if (plan.kind === 'new') return yield* reviveAt(context, job, fetched ?? point, plan.site, params)
    if (ifGone) return leftAlone(context, plan.vm)
    const held = yield* hold(context, pointFor(context, point, plan.vm.id))
    if (method === 'backup.restore') return held
    job.endIfCancelled(`the restore of ${point.name}`)
    return yield* restoreInPlace(context, job, plan.vm, point.id)
  })
}

/** Gives the backup of a VM that is gone the name and the spec that `site restore` has made for it. */
function withSetup(chosen: Chosen, { ifGone, setup }: Params<'backup.restore'>): Chosen {
  if (setup === undefined || !ifGone) return chosen
  const point = { ...chosen.backup.point, spec: setup.spec, name: specOf(setup).name }
  return { ...chosen, backup: { ...chosen.backup, point } }
}

/** Downloads the replica that `site restore` has preferred to the backup, and gives it the backup's name and spec. */
function* fetchReplica(
  context: Context,
  job: Job,
  { setup }: Params<'backup.restore'>,
  { name, spec }: Point,
): Routine<Point | undefined> {
  if (setup?.replica === undefined) return undefined
  const found = yield* findPoint(context, setup.replica.vm, { point: setup.replica.point })
  return { ...(yield* fetchPoint(context, job, found)), name, spec }
}

/** Refuses a VM whose network the mesh lacks, before its disks are read. */
function* checkNetworks(context: Context, path: string, { backup, site }: Chosen): Routine {
  const isMissing = (name: string): boolean => networkNamed(context.agreement.mesh.state, name) === undefined
  const used = specOf(backup.point).nics.flatMap(({ network }) => network ?? [])
  if (used.some(isMissing)) yield* tryToCatchUp(context, 'mesh')
  const name = used.find(isMissing)
  if (name === undefined) return
  const saved = yield* attempt(askHere(context, 'setup.plan', { path, site }))
  const step = saved.ok
    ? saved.value.steps.find((each) => each.kind === 'network' && each.name === name)
    : undefined
  const why = `${backup.point.name} needs the network ${name}${step ? ` (${step.note})` : ''}, which the mesh lacks`
  const next = step
    ? `godwit site restore ${path}, which brings back the network with its rules, and the VMs`
    : `godwit network create ${name} --subnet SUBNET, and then the same command`
  refuse({ code: 'USAGE', why, next })
}

/**
 * Restores an existing VM to the point with `vm.restore`. Another site that requires signed requests refuses this. The
 * failed job's result then has the values that a signed `vm.restore` needs.
 */
function* restoreInPlace(context: Context, job: Job, vm: FoundVm, point: string): Routine<JobResult> {
  const held = { vmSite: vm.site, of: vm.id, point }
  job.progress({ phase: 'starting', step: null, result: held })
  const { job: restoreJob } = yield* askHere(context, 'vm.restore', { name: vm.id, point, memory: true })
  job.progress({ phase: 'restoring', result: { ...held, restoreJob } })
  return yield* followRestore(context, job, restoreJob)
}

/**
 * Resumes a restore job after a restart of this peer. The restore on the VM's host has continued meanwhile, so the job
 * only follows it again.
 */
export function resumeRestore(context: Context, interrupted: Interrupted): void {
  const { id, kind, result, subject } = interrupted.view
  const { restoreJob, vmSite = '' } = result
  if (restoreJob === undefined) return endInterrupted(context, interrupted)
  resumeJob(context, id, { kind, subject }, function* (job) {
    job.phase('restoring')
    return { vmSite, ...(yield* followRestore(context, job, restoreJob)) }
  })
}

function* followRestore(context: Context, job: Job, restoreJob: string): Routine<JobResult> {
  const outcome = yield* attempt(awaitJob(context, job, context.config.identity.peer, restoreJob))
  if (!outcome.ok) {
    // The failure's code is copied from the host's job, because `awaitJob` keeps only the text, and programs depend on
    // the code.
    const { code, error, next, state } = yield* askHere(context, 'job.show', { name: restoreJob })
    if (code !== '') context.jobs.endAs(job.id, { code, error, next, state })
  }
  return { ...must(outcome), restoreJob }
}

function leftAlone(context: Context, vm: FoundVm): JobResult {
  const warning = `its host ${uniqueNameOf(context, vm.host)} does not answer; see godwit status`
  return { leftAlone: fullNameOf(vm), ...(isHostLost(context, vm.host) && { warning }) }
}

/**
 * Converts the recovery point of a twin (the same machine under another VM id) into the oldest point of `vm`. Saved
 * memory is dropped, because it is valid only for the VM id under which it ran.
 */
function pointFor(context: Context, point: Point, vm: VmId): Point {
  if (point.vm === vm) return point
  const { addresses: _addresses, snapshot: _snapshot, ...rest } = withoutMemory(point)
  const spec = writeSpec(specHere(context, point).spec)
  return { ...rest, vm, spec, epoch: BEFORE_CREATION, lineage: [] }
}

function* hold({ points: { holdings } }: Context, point: Point): Routine<JobResult> {
  if (!holdings.has(point.vm, point.id))
    yield* waitFor((done) => holdings.add({ point, role: 'own', keepMs: POINT_KEEP_MS }, done))
  return { ...describePoint(point), of: point.vm }
}
