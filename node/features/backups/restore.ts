/**
 * `backup restore`: reads a backup into this peer's store. What follows depends on the VM (restore-plan.ts):
 *
 *   --as NAME               a copy without a network, as with `vm restore --as`
 *   the mesh has the VM     this peer holds the point, and the command goes on with `vm restore`
 *   it is gone              a peer of its site downloads the point, and creates a VM with its name, cards and instance id
 */
import { POINTS } from '../../../protocols/features.ts'
import { type Done, failed, ok } from '../../../protocols/outcome.ts'
import type { Epoch } from '../../../protocols/epoch.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { type Point, withoutMemory } from '../../../protocols/points.ts'
import type { Backup } from '../../../storage/backup/backups.ts'
import { macOf } from '../../drivers/network/mac.ts'
import { networkConfig } from '../../drivers/network/network-config.ts'
import { imagesIn } from '../points/host/holdings.ts'
import { whyNoReplicas } from '../../state/replica-targets.ts'
import { revivedSpec } from '../../vm/revived-spec.ts'
import { specOf, writeSpec } from '../../vm/stored-spec.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { findPeer, fullNameOf, uniqueNameOf } from '../../toolkit/lookup.ts'
import { awaitJob } from '../../toolkit/old/remote-job.ts'
import { askSite, type Site } from '../../toolkit/old/ask-site.ts'
import type { FoundVm } from '../../rpc/call.ts'
import type { CallOfCb } from '../../rpc/operations.ts'
import { createFrom, whyNotNamed } from '../points/copy.ts'
import { describePoint, type PointJob, pullPoint, runJob, whyUnsupported } from '../points/point-jobs.ts'
import { isHostLost } from '../vms/list.ts'
import { checkNoTwinRuns } from '../../toolkit/old/resolver.ts'
import { backupsOf, next, runVmJob, taskOf } from './backup-jobs.ts'
import { planRestore, type RestorePlan } from './restore-plan.ts'
import { type Chosen, findBackup } from './selection.ts'
import { siteNamed } from '../../state/mesh.ts'

/** For the operator to answer the question, and the VM's host to download it. */
const POINT_KEEP_MS = 86_400_000
/** Older than every epoch that a VM gets. */
const BEFORE_CREATION: Epoch = [0, 0, 0, 0]

export const BACKUP_RESTORE = {
  'backup.restore'(context, call) {
    findBackup(
      context,
      call.params,
      next(call.done, (chosen) => restore(context, call, chosen)),
    )
  },

  'backup.revive'(context, { done, params: { holder, point, start } }) {
    const refused = whyNotRestored(context, point) ?? whyNotNamed(context, point.name)
    if (refused !== undefined) return done(failed(refused))
    const started = next<{ job: string }>(done, ({ job }) =>
      done(ok({ job, peer: context.config.identity.peer })),
    )
    runJob(context, { kind: 'backup-restore', subject: point.name }, started, (job) =>
      pullPoint(
        context,
        job,
        point,
        [holder],
        next(job.end, () =>
          // Another command may have brought it back during the download.
          checkNoTwinRuns(
            context,
            { id: point.vm, name: point.name },
            next(job.end, () => revive(context, job, point, start)),
          ),
        ),
      ),
    )
  },
} satisfies HandlersCb

function restore(context: Context, { done, params }: CallOfCb<'backup.restore'>, chosen: Chosen): void {
  const { as, ifGone, path, start } = params
  const { backup, site } = chosen
  const { point } = backup
  const refused = whyNotRestored(context, point) ?? (as === undefined ? undefined : whyNotNamed(context, as))
  if (refused !== undefined) return done(failed(refused))
  const begin = (work: (job: PointJob) => void): void =>
    runVmJob(context, 'backup-restore', { name: point.name, site }, done, work)
  const afterReading = (work: (job: PointJob) => void): void =>
    begin((job) =>
      read(
        context,
        job,
        path,
        backup,
        next(job.end, () => work(job)),
      ),
    )
  if (as !== undefined)
    return afterReading((job) => createFrom(context, job, point, { as, isolated: true, start }))

  const carryOut = (job: PointJob, plan: RestorePlan): void => {
    if (plan.kind === 'new') reviveAt(context, job, point, plan.site, params)
    else if (ifGone) job.end(ok(leftAlone(context, plan.vm)))
    else hold(context, job, pointFor(context, point, plan.vm.id))
  }
  planRestore(
    context,
    params,
    chosen,
    next(done, (first) => {
      if (ifGone && first.kind === 'in place') return begin((job) => carryOut(job, first))
      // Reading may take hours, so the sites are asked again.
      afterReading((job) =>
        planRestore(
          context,
          params,
          chosen,
          next(job.end, (plan) => carryOut(job, plan)),
        ),
      )
    }),
  )
}

function leftAlone(context: Context, vm: FoundVm): Record<string, string> {
  const warning = `its host ${uniqueNameOf(context, vm.host)} does not answer; see godwit status`
  return { leftAlone: fullNameOf(vm), ...(isHostLost(context, vm.host) && { warning }) }
}

export function whyNotRestored({ agreement }: Context, point: Point) {
  return whyUnsupported(point, 'backup') ?? agreement.site.lacks(POINTS)
}

/** All of the point is on this peer until the job ends. */
export function read(context: Context, job: PointJob, path: string, backup: Backup, done: Done<void>): void {
  const { retention } = context
  for (const use of imagesIn(backup.point).map((image) => retention.use(image)))
    job.atEnd(() => use.release())
  const task = taskOf(context, job)
  const full = new AbortController()
  let exceeded: Parameters<typeof failed>[0] | undefined
  const watch = retention.quota.watch(`the backup of ${backup.point.name}`, (failure) => {
    exceeded = failure
    full.abort()
  })
  const progress: typeof task.progress = (figures) => {
    watch.check()
    task.progress(figures)
  }
  backupsOf(context).load(
    path,
    backup,
    { ...task, signal: AbortSignal.any([task.signal, full.signal]), progress },
    (outcome) => {
      watch.release()
      done(outcome.ok || exceeded === undefined ? outcome : failed(exceeded))
    },
  )
}

/** A point of a twin becomes the oldest point of this VM. Its memory fits only the id under which it ran. */
function pointFor(context: Context, point: Point, vm: VmId): Point {
  if (point.vm === vm) return point
  const { addresses: _addresses, snapshot: _snapshot, ...rest } = withoutMemory(point)
  const spec = writeSpec(specHere(context, point).spec)
  return { ...rest, vm, spec, epoch: BEFORE_CREATION, lineage: [] }
}

function hold({ points: { holdings } }: Context, job: PointJob, point: Point): void {
  const end = (): void => job.end(ok({ ...describePoint(point), of: point.vm }))
  if (holdings.has(point.vm, point.id)) return end()
  holdings.add({ point, role: 'own', keepMs: POINT_KEEP_MS }, next(job.end, end))
}

function reviveAt(
  context: Context,
  job: PointJob,
  point: Point,
  site: Site,
  { ifGone, start, to }: CallOfCb<'backup.restore'>['params'],
): void {
  const { identity } = context.config
  if (site.id === identity.site) return revive(context, job, point, start)
  job.phase('starting')
  const question = ['backup.revive', { holder: identity.peer, point, start }] as const
  askSite(
    context,
    site,
    question,
    (started) => {
      if (started.ok) return awaitJob(context, job, started.value.peer, started.value.job, job.end)
      // A site of older peers cannot create it. One VM then comes back here, as those peers would do it, and can be moved.
      if (started.failure.code === 'UNSUPPORTED' && to === undefined && !ifGone)
        revive(context, job, point, start)
      else job.end(started)
    },
    { check: `godwit vm show ${site.name}/${point.name}` },
  )
}

function specHere(context: Context, point: Point): ReturnType<typeof revivedSpec> {
  const before = specOf(point)
  return revivedSpec(point.vm, before, {
    macOf: (index) => macOf(point.vm, index),
    hadSeed: before.cloudInit !== undefined || networkConfig(point.vm, before) !== undefined,
    hasVm: (name) => Object.values(context.agreement.site.state.vms).some((vm) => vm.name === name),
    hasSite: (name) => siteNamed(context.agreement.mesh.state, name) !== undefined,
    hasHolder: (name) =>
      whyNoReplicas(context.agreement.mesh.state, context.config.identity, { replicas: [name] }) ===
      undefined,
    hasPeer: (name) => findPeer(context, name).ok,
  })
}

function revive(context: Context, job: PointJob, point: Point, start: boolean): void {
  const { dropped, spec } = specHere(context, point)
  const vmSite = context.config.identity.siteName
  const end = next<Record<string, string>>(job.end, ({ id = '', on = '', renamed }) =>
    job.end(
      ok({
        ...describePoint(point),
        id,
        vmSite,
        on,
        ...(renamed && { renamed }),
        ...(dropped.length > 0 && { without: dropped.join(', ') }),
      }),
    ),
  )
  createFrom(context, { ...job, end }, point, { as: point.name, isolated: false, isTwin: true, start }, spec)
}
