/** Reads backups in full, to show that they can be restored: for `backup verify`, and before a drill. */
import type { Failure } from '../../../protocols/errors.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { failed, must, ok, refuse, refuseIf } from '../../../protocols/outcome.ts'
import type { Listing, Verified } from '../../../storage/backup/backups.ts'
import { attempt, type Routine } from '../../base/routine.ts'
import { listed } from '../../base/text.ts'
import { type Job, startJob } from '../../toolkit/jobs/runner.ts'
import { taskOf } from './backup-jobs.ts'
import { noteOutcome } from './finding-reports.ts'
import { repositoryAt } from './repository.ts'
import { matching, onlyDamaged, vmOfRecord } from './selection.ts'
import { describe } from './upkeep.ts'
import type { Context, Handlers } from './context.ts'

export const BACKUP_VERIFICATION = {
  *'backup.verify'(context, { params: { name, path } }) {
    // The schedules look at the repository again, and so learn at once if it is gone or empty.
    context.backupTurns.retry(path)
    const all = yield* repositoryAt(context, path).list()
    const damaged = name && onlyDamaged(context, all, name)
    const backups = damaged ? [] : matching(context, all.backups, path, name)
    const vms = new Set(damaged ? [damaged] : backups.map(({ point }) => point.vm))
    const unreadable = all.unreadable.filter((record) => name === undefined || vms.has(vmOfRecord(record)))
    const listing = { backups, unreadable }
    // A VM whose damaged backups were all pruned has nothing left to find.
    if (name === undefined)
      for (const vm of [...unreadable.map(vmOfRecord), ...context.findings.vms()]) vms.add(vm)
    return yield* startJob(context, { kind: 'backup-verify', subject: path }, function* (job) {
      const read = yield* attempt(repositoryAt(context, path).verify(backups, taskOf(job)))
      // A key that does not fit says nothing about the backups.
      if (!read.ok && read.failure.code === 'BACKUP_KEY') refuse(read.failure)
      for (const vm of vms) {
        const own = ofVm(listing, vm)
        const damage = read.ok ? damageIn(path, own, read.value) : read.failure
        if (read.ok || own.backups.length > 0)
          noteOutcome(context, vm, { kind: 'verify', to: path }, damage ? failed(damage) : ok(undefined))
      }
      refuseIf(damageIn(path, listing, must(read)))
      return { backups: String(backups.length), readBytes: String(must(read).bytes) }
    })
  },
} satisfies Handlers

/** Fails unless every backup in the listing can be restored. */
export function* verify(context: Context, job: Job, place: string, listing: Listing): Routine {
  refuseIf(damageIn(place, listing, yield* repositoryAt(context, place).verify(listing.backups, taskOf(job))))
}

const ofVm = ({ backups, unreadable }: Listing, vm: VmId): Listing => ({
  backups: backups.filter(({ point }) => point.vm === vm),
  unreadable: unreadable.filter((record) => vmOfRecord(record) === vm),
})

/** Returns the failure that names the backups of a listing that cannot be restored, if there are any. */
function damageIn(
  place: string,
  { backups, unreadable }: Listing,
  { faults }: Verified,
): Failure | undefined {
  const ids = new Set(backups.map(({ point }) => point.id))
  const damaged = [
    ...faults.flatMap(({ backup, why }) => (ids.has(backup.point.id) ? `${describe(backup)}: ${why}` : [])),
    ...unreadable.map((name) => `${name} has changed`),
  ]
  const why = `${damaged.length} of ${backups.length + unreadable.length} cannot be restored: ${listed(damaged)}`
  return damaged.length === 0 ? undefined : { code: 'BACKUP_DAMAGED', place, why }
}
