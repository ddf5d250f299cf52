/** The commands on a place as a whole: opening it, and `backup list`, `verify` and `prune`. */
import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import type { Backup, Listing, Named } from '../../../storage/backup/backups.ts'
import { listed } from '../../base/text.ts'
import { unkept } from './backup-expiry.ts'
import type { CallOfCb } from '../../rpc/operations.ts'
import type { BackupView } from '../../rpc/operations/backups.ts'
import type { JobView } from '../../rpc/views.ts'
import { projectOf } from '../../state/projects.ts'
import { specOf } from '../../vm/stored-spec.ts'
import { whyMisread } from '../../vm/protection.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { type PointJob, runJob } from '../points/point-jobs.ts'
import { backupsOf, next, taskOf } from './backup-jobs.ts'
import { chooseBackup, matching, ofOneVm, siteOfBackup } from './selection.ts'

export const BACKUP_UPKEEP = {
  'backup.open'(context, { done, params: { path, ...opening } }) {
    const { peerName, siteName } = context.config.identity
    backupsOf(context).open(
      path,
      opening,
      next(done, ({ isFresh, key = '' }) => {
        if (opening.writes) context.points.backups.retry(path)
        done(ok({ key, isFresh, via: `${siteName}/${peerName}` }))
      }),
    )
  },

  'backup.list'(context, { done, params: { name, path } }) {
    backupsOf(context).list(
      path,
      undefined,
      next(done, ({ backups, unreadable }) => {
        const found = matching(context, backups, path, name)
        if (!found.ok) return done(found)
        const views = found.value.map((each) => viewOf(each, siteOfBackup(context, each)))
        done(ok({ backups: views, unreadable: [...unreadable] }))
      }),
    )
  },

  'backup.verify'(context, { done, params: { name, path } }) {
    backupsOf(context).list(
      path,
      undefined,
      next(done, ({ backups, unreadable }) => {
        const found = matching(context, backups, path, name)
        if (!found.ok) return done(found)
        const own = unreadable.filter(
          (record) => name === undefined || found.value.some(({ point }) => record.includes(point.vm)),
        )
        runJob(context, { kind: 'backup-verify', subject: path }, done, (job) =>
          verify(
            context,
            job,
            path,
            found.value,
            own,
            next(job.end, (bytes) =>
              job.end(ok({ backups: String(found.value.length), readBytes: String(bytes) })),
            ),
          ),
        )
      }),
    )
  },

  'backup.prune'(context, { done, params }) {
    const { dryRun, path } = params
    backupsOf(context).list(
      path,
      undefined,
      next(done, (listing) => {
        const chosen = unwanted(context, listing, params)
        if (!chosen.ok) return done(chosen)
        const counts = (verb: string): JobView['result'] => ({
          [verb]:
            chosen.value.length === 0
              ? 'none'
              : `${chosen.value.length}: ${listed(chosen.value.map(describe))}`,
          left: String(listing.backups.length + listing.unreadable.length - chosen.value.length),
        })
        runJob(context, { kind: 'backup-prune', subject: path }, done, (job) => {
          if (dryRun) return job.end(ok(counts('wouldDelete')))
          backupsOf(context).forget(
            path,
            chosen.value,
            next(job.end, () =>
              backupsOf(context).sweep(
                path,
                taskOf(context, job),
                next(job.end, (bytes) => {
                  const why = `another job uses it, so no space was freed; ${chosen.value.length} backups were deleted`
                  if (bytes !== undefined)
                    job.end(ok({ ...counts('deleted'), freedBytes: String(Math.max(0, bytes)) }))
                  else
                    job.end(
                      failed({
                        code: 'BACKUP_PLACE',
                        place: path,
                        why,
                        next: `godwit backup prune ${path}, later`,
                      }),
                    )
                }),
              ),
            ),
          )
        })
      }),
    )
  },
} satisfies HandlersCb

/** `done` with the bytes that it has read. @param unreadable Records that are damaged. */
export function verify(
  context: Context,
  job: PointJob,
  place: string,
  backups: readonly Backup[],
  unreadable: readonly string[],
  done: Done<number>,
): void {
  backupsOf(context).verify(
    place,
    backups,
    taskOf(context, job),
    next(done, ({ bytes, faults }) => {
      const all = [
        ...faults.map(({ backup, why }) => `${describe(backup)}: ${why}`),
        ...unreadable.map((name) => `${name} has changed`),
      ]
      if (all.length === 0) return done(ok(bytes))
      const why = `${all.length} of ${backups.length + unreadable.length} cannot be restored: ${listed(all)}`
      done(failed({ code: 'BACKUP_DAMAGED', place, why }))
    }),
  )
}

function unwanted(
  context: Context,
  { backups, unreadable }: Listing,
  { keep, name, path, point }: CallOfCb<'backup.prune'>['params'],
): Outcome<Described[]> {
  const misread = whyMisread({ keep })
  if (misread !== undefined) return failed({ code: 'USAGE', why: misread })
  if (point !== undefined) {
    if (name === undefined || keep !== undefined)
      return failed({ code: 'USAGE', why: '--point needs a VM, and takes no --keep' })
    const [, vm, id] = unreadable.find((record) => record.endsWith(`/${point}`))?.split('/') ?? []
    if (vm !== undefined && id !== undefined) return ok([{ point: { vm, id, name } }])
    const chosen = chooseBackup(context, backups, { name, path, point })
    return chosen.ok ? ok([chosen.value]) : chosen
  }
  const found = name === undefined ? ok(backups) : ofOneVm(context, backups, { name, path })
  if (!found.ok || keep === undefined) return found.ok ? ok([]) : found
  return ok(
    [...Map.groupBy(found.value, (each) => each.point.vm).values()].flatMap((own) => unkept(own, keep)),
  )
}

type Described = Named & Pick<Backup, 'site'> & { readonly point: { readonly name: string } }

const describe = ({ point, site }: Described): string =>
  `${site === undefined ? '' : `${site}/`}${point.name} ${point.id}`

const viewOf = ({ addedBytes, point, schedule }: Backup, site: string): BackupView => ({
  id: point.id,
  vm: point.vm,
  name: point.name,
  site,
  project: projectOf(point),
  dependsOn: [...specOf(point).dependsOn],
  at: new Date(point.atMs).toISOString(),
  snapshot: point.snapshot ?? '',
  guest: point.guest,
  isScheduled: schedule !== undefined,
  bytes: point.disks.reduce((sum, disk) => sum + disk.bytes, 0),
  addedBytes,
})
