/** Holds the helpers that all backup jobs share. */
import { imagesOf } from '../../../protocols/disk-state.ts'
import type { Failure } from '../../../protocols/errors.ts'
import { ok, refuse } from '../../../protocols/outcome.ts'
import type { Backup, Intake, Task } from '../../../storage/backup/backups.ts'
import { attempt, type Routine } from '../../base/routine.ts'
import type { JobKind } from '../../rpc/job-kinds.ts'
import { type Job, type JobResult, startJob } from '../../toolkit/jobs/runner.ts'
import { poolIn } from '../../vm/pools.ts'
import { usePoint } from '../points/point-jobs.ts'
import { repositoryAt } from './repository.ts'
import type { Context } from './context.ts'

/** Starts a job on a VM's backups. Any site may run such a job, so the job's result names the VM's site from the start. */
export function startVmJob(
  context: Context,
  kind: JobKind,
  { name, site }: { readonly name: string; readonly site: string },
  work: (job: Job) => Routine<JobResult>,
): Routine<{ job: string }> {
  const about = site === '' ? {} : { vmSite: site }
  return startJob(context, { kind, subject: name }, function* (job) {
    job.progress({ result: about })
    return { ...about, ...(yield* work(job)) }
  })
}

/**
 * Returns a repository task that reports its progress to `job`. The task stops when the job is cancelled or ends, or
 * when `stop` is aborted.
 */
export function taskOf(job: Job, stop = new AbortController()): Task {
  job.atEnd(() => stop.abort())
  return { signal: AbortSignal.any([job.signal, stop.signal]), progress: job.progress, onWait: job.onWait }
}

/**
 * Reads a backup into this peer's store, within its quota. All data of the backup's recovery point stays there until
 * the job ends.
 * @param isForNewVm Whether a VM of this site is made of the backup next. Its disks are then written at once as base
 * files. If the VM goes to another host, the store keeps those files for as long as their chunks are needed.
 */
export function* readBackup(
  context: Context,
  job: Job,
  place: string,
  backup: Backup,
  isForNewVm = false,
): Routine {
  usePoint(context, job, backup.point)
  const what = `the backup of ${backup.point.name}`
  using reservations = new DisposableStack()
  const files = isForNewVm ? context.ports.drivers.disks.landings?.(poolIn(backup.point)) : undefined
  job.atEnd(() => files?.release())
  const intake: Intake = {
    images: backup.images.map(({ image }) => image),
    land(manifest, done) {
      if (files && imagesOf(backup.point.disks).includes(manifest.image)) files.land(manifest, done)
      else done(undefined)
    },
    reserve: (bytes, done) =>
      context.retention.quota.reserve(what, bytes, (room) => {
        if (room.ok && reservations.disposed) room.value.release()
        else if (room.ok) reservations.defer(() => room.value.release())
        done(room.ok ? ok(undefined) : room)
      }),
  }
  const full = new AbortController()
  let exceeded: Failure | undefined
  const watch = context.retention.quota.watch(what, (failure) => {
    exceeded = failure
    full.abort()
  })
  const progress: Task['progress'] = (figures) => {
    watch.check()
    job.progress(figures)
  }
  try {
    const task = { ...taskOf(job, full), progress, intake }
    const loaded = yield* attempt(repositoryAt(context, place).load(backup, task))
    if (!loaded.ok) refuse(exceeded ?? loaded.failure)
  } finally {
    watch.release()
  }
}
