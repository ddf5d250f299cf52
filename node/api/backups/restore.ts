/**
 * `backup restore`: reads a backup into this peer's store. What follows depends on the VM:
 *
 *   --as NAME               a copy without a network, as with `vm restore --as`
 *   the mesh has the VM     this peer holds the point, and the command goes on with `vm restore`
 *   it is gone              a new VM with its name, its cards and its instance id
 */
import { POINTS } from '../../../protocols/features.ts'
import { type Done, failed, ok } from '../../../protocols/outcome.ts'
import type { Point } from '../../../protocols/points.ts'
import type { Backup } from '../../../storage/backup/backups.ts'
import { macOf } from '../../network/mac.ts'
import { networkConfig } from '../../network/network-config.ts'
import { imagesIn } from '../../points/holdings.ts'
import { whyNoReplicas } from '../../points/replica-targets.ts'
import { revivedSpec } from '../../vm/revived-spec.ts'
import { specOf } from '../../vm/stored-spec.ts'
import type { Context, Handlers } from '../context.ts'
import { findPeer, findVm } from '../lookup.ts'
import { createFrom, whyNotNamed } from '../points/copy.ts'
import { describePoint, type PointJob, runJob, whyUnsupported } from '../points/point-jobs.ts'
import { backupsOf, findBackup, next, taskOf } from './backup-jobs.ts'
import { siteNamed } from '../../state/mesh.ts'

/** For the operator to answer the question, and the VM's host to download it. */
const POINT_KEEP_MS = 86_400_000

export const BACKUP_RESTORE = {
  'backup.restore'(context, { done, params }) {
    const { as, path, start } = params
    findBackup(
      context,
      params,
      next(done, (backup) => {
        const { point } = backup
        const isInPlace = as === undefined && findVm(context, point.vm).ok
        const refused =
          whyNotRestored(context, point) ?? (isInPlace ? undefined : whyNotNamed(context, as ?? point.name))
        if (refused?.code === 'NAME_TAKEN' && as === undefined) {
          const why = `another VM is named ${point.name}, perhaps one that was made from these backups`
          return done(failed({ code: 'USAGE', why, next: 'the same command with --as NAME' }))
        }
        if (refused !== undefined) return done(failed(refused))
        runJob(context, { kind: 'backup-restore', subject: point.name }, done, (job) =>
          read(
            context,
            job,
            path,
            backup,
            next(job.end, () => {
              if (as !== undefined) createFrom(context, job, point, { as, isolated: true, start })
              else if (isInPlace)
                ifGone(context, point, (isGone) =>
                  isGone ? revive(context, job, point, start) : hold(context, job, point),
                )
              else revive(context, job, point, start)
            }),
          ),
        )
      }),
    )
  },
} satisfies Handlers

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

/** The last report of another site may still have a VM that was just deleted. A site that does not answer counts as having it. */
function ifGone({ rpc }: Context, { vm }: Point, done: (isGone: boolean) => void): void {
  rpc.callLocal('vm.show', { name: vm }, (shown) =>
    done(!shown.ok && shown.failure.code === 'NOT_FOUND' && shown.failure.silent === undefined),
  )
}

function hold({ points: { holdings } }: Context, job: PointJob, point: Point): void {
  const end = (): void => job.end(ok({ ...describePoint(point), of: point.vm }))
  if (holdings.has(point.vm, point.id)) return end()
  holdings.add({ point, role: 'own', keepMs: POINT_KEEP_MS }, next(job.end, end))
}

function revive(context: Context, job: PointJob, point: Point, start: boolean): void {
  const before = specOf(point)
  const { dropped, spec } = revivedSpec(point.vm, before, {
    macOf: (index) => macOf(point.vm, index),
    hadSeed: before.cloudInit !== undefined || networkConfig(point.vm, before) !== undefined,
    hasVm: (name) => Object.values(context.agreement.site.state.vms).some((vm) => vm.name === name),
    hasSite: (name) => siteNamed(context.agreement.mesh.state, name) !== undefined,
    hasHolder: (name) =>
      whyNoReplicas(context.agreement.mesh.state, context.config.identity, { replicas: [name] }) ===
      undefined,
    hasPeer: (name) => findPeer(context, name).ok,
  })
  const end = next<Record<string, string>>(job.end, ({ id = '', on = '' }) =>
    job.end(
      ok({ ...describePoint(point), id, on, ...(dropped.length > 0 && { without: dropped.join(', ') }) }),
    ),
  )
  createFrom(context, { ...job, end }, point, { as: point.name, isolated: false, start }, spec)
}
