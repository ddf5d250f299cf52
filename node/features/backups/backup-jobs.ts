/** What the jobs on backups share. */
import { type Done, ok } from '../../../protocols/outcome.ts'
import type { Backups, Task } from '../../../storage/backup/backups.ts'
import type { JobView } from '../../rpc/views.ts'
import type { Context } from '../../toolkit/context.ts'
import { refuse } from '../../toolkit/old/forwarding.ts'
import { transferOutside } from '../../toolkit/old/outside-transfers.ts'
import { type PointJob, runJob } from '../points/point-jobs.ts'

/** At a metered site, the tasks on a bucket wait for the budget. */
export function backupsOf(context: Context): Backups {
  const port = context.ports.backups ?? refuse({ code: 'UNSUPPORTED', what: 'backups on this peer' })
  if (!context.budgets.isMetered()) return port
  function metered<T>(
    place: string,
    task: Task,
    done: Done<T>,
    work: (task: Task, done: Done<T>) => void,
  ): void {
    if (!place.startsWith('s3://')) return work(task, done)
    const start = (count: (bytes: number) => void, ended: Done<T>): { cancel(): void } => {
      const attempt = new AbortController()
      work({ ...task, count, signal: attempt.signal }, ended)
      return { cancel: () => attempt.abort() }
    }
    const { onWait = () => {}, signal } = task
    port.endpoint(
      place,
      next(done, (url = '') => {
        const transfer = transferOutside(context, { url, purpose: 'replicas', onWait, start }, done)
        if (signal.aborted) transfer.cancel()
        else signal.addEventListener('abort', () => transfer.cancel())
      }),
    )
  }
  return {
    ...port,
    save: (place, order, task, done) =>
      metered(place, task, done, (...rest) => port.save(place, order, ...rest)),
    load: (place, backup, task, done) =>
      metered(place, task, done, (...rest) => port.load(place, backup, ...rest)),
    verify: (place, all, task, done) =>
      metered(place, task, done, (...rest) => port.verify(place, all, ...rest)),
    sweep: (place, task, done) => metered(place, task, done, (...rest) => port.sweep(place, ...rest)),
  }
}

/** Reports to the job, and ends when that is cancelled. */
export function taskOf({ jobs }: Context, job: PointJob): Task {
  const controller = new AbortController()
  if (job.isCancelled()) controller.abort()
  job.atEnd(() => controller.abort())
  return {
    signal: controller.signal,
    progress: (figures) => jobs.progress(job.id, figures),
    onWait: jobs.onWait(job.id),
  }
}

/** Goes on with `then` unless the step has failed. */
export const next =
  <T>(done: Done<never>, then: (value: T) => void): Done<T> =>
  (outcome) =>
    outcome.ok ? then(outcome.value) : done(outcome)

/** `runJob` for the backups of a VM. Any site may do that work, so the result tells the VM's site from the start. */
export function runVmJob(
  context: Context,
  kind: JobView['kind'],
  { name, site }: { readonly name: string; readonly site: string },
  done: Done<{ job: string }>,
  work: (job: PointJob) => void,
): void {
  const about = site === '' ? {} : { vmSite: site }
  runJob(context, { kind, subject: name }, done, (job) => {
    context.jobs.progress(job.id, { result: about })
    work({ ...job, end: next(job.end, (result) => job.end(ok({ ...about, ...result }))) })
  })
}
