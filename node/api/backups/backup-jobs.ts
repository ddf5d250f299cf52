/** What the jobs on backups share. */
import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import type { Backup, Backups, Task } from '../../../storage/backup/backups.ts'
import type { Choice } from '../../rpc/operations/points.ts'
import type { Context } from '../context.ts'
import { refuse } from '../forwarding.ts'
import { transferOutside } from '../outside-transfers.ts'
import { choose } from '../points/catalog.ts'
import type { PointJob } from '../points/point-jobs.ts'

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

/**
 * The backups of the VM with this id, or of the VMs that have had this name: one that was restored in a new mesh has another id.
 * Without a name, all.
 */
export function ofVm(backups: readonly Backup[], path: string, typed: string | undefined): Outcome<Backup[]> {
  if (typed === undefined) return ok([...backups])
  const name = typed.slice(typed.indexOf('/') + 1)
  const vms = new Set(
    backups.flatMap(({ point }) => (point.vm === name || point.name === name ? [point.vm] : [])),
  )
  const check = `godwit backup list ${path}`
  if (vms.size === 0) return failed({ code: 'NOT_FOUND', what: 'backup of a VM', name, check })
  return ok(backups.filter(({ point }) => vms.has(point.vm)))
}

/** By name or id, by time, or the newest. Of VMs with one name whose backups overlap in time, the operator has to name one. */
export function chooseBackup(
  all: readonly Backup[],
  { name, path, ...choice }: Choice & { name: string; path: string },
): Outcome<Backup> {
  const found = ofVm(all, path, name)
  if (!found.ok) return found
  const points = found.value.map(({ point }) => ({ ...point, bytes: 0, role: 'backup', holders: [] }))
  const vms = points.map(({ vm }) => vm).filter((vm, at, each) => vm !== each[at - 1])
  if (choice.point === undefined && new Set(vms).size < vms.length) {
    const why = `several VMs were named ${name} at the same time; name one by its id: ${[...new Set(vms)].slice(0, 8).join(', ')}`
    return failed({ code: 'USAGE', why, next: `godwit backup list ${path} ${name} -o wide` })
  }
  const chosen = choose({ name, points, missing: [] }, choice)
  if (chosen.ok) return ok(found.value.find(({ point }) => point.id === chosen.value.id) as Backup)
  const { failure } = chosen
  return failure.code === 'NO_POINT' ? failed({ ...failure, place: path }) : chosen
}

/** Without a choice it fails if a record is damaged that may be newer: the operator would get an older state than the newest unawares. */
export function findBackup(
  context: Context,
  asked: Parameters<typeof chooseBackup>[1],
  done: Done<Backup>,
): void {
  backupsOf(context).list(
    asked.path,
    undefined,
    next(done, ({ backups, unreadable }) => {
      const chosen = chooseBackup(backups, asked)
      const { id = '', vm = '' } = chosen.ok ? chosen.value.point : {}
      const isNewest = asked.point === undefined && asked.atMs === undefined
      const newer = unreadable.find((name) => name.startsWith(`points/${vm}/`) && name > `points/${vm}/${id}`)
      if (!isNewest || newer === undefined) return done(chosen)
      done(
        failed({
          code: 'BACKUP_DAMAGED',
          place: asked.path,
          why: `${newer} has changed; --point ${id} names the one before it`,
        }),
      )
    }),
  )
}
