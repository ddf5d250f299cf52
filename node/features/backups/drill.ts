/**
 * A drill shows that a backup can be restored:
 *
 *   read all of it from the repository ─▶ start it as a VM without a network ─▶ see it boot ─▶ delete that VM ─▶ store the result
 *
 * The test VM has a record of pending work, so it is deleted even if it is created late or this peer restarts.
 */
import { describeFailure } from '../../../protocols/errors.ts'
import { must, type Outcome, refuse, refuseIf } from '../../../protocols/outcome.ts'
import type { Backup } from '../../../storage/backup/backups.ts'
import { attempt, poll, type Routine } from '../../base/routine.ts'
import type { Job, JobResult } from '../../toolkit/jobs/runner.ts'
import { findVm } from '../../toolkit/lookup.ts'
import { drillName } from '../../vm/drill-vms.ts'
import { createFrom } from '../points/copy.ts'
import { whyUnsupported, describePoint } from '../points/point-jobs.ts'
import { readBackup, startVmJob } from './backup-jobs.ts'
import { type Booted, type Expectation, watchDrillVm } from './drill-watch.ts'
import { noteOutcome } from './finding-reports.ts'
import { repositoryAt } from './repository.ts'
import { findBackup } from './selection.ts'
import { verify } from './verify.ts'
import type { Context, Handlers } from './context.ts'

const AGAIN_MS = 2_000
/** How long a drill waits for the deletion of its VMs. The site may have to regain disk space or a majority first. */
const CLEAN_UP_MS = 86_400_000
/**
 * How long a cancelled restore drill waits for the deletion of its VMs. A guest that ignores its power button is killed
 * after a minute.
 */
const CANCELLED_MS = 90_000

type Order = { readonly path: string; readonly check?: string | undefined }

export const BACKUP_DRILL = {
  *'backup.drill'(context, { params }) {
    const found = yield* attempt(findBackup(context, params))
    if (!found.ok) noteUntried(context, params, found)
    const { backup, site } = must(found)
    const vm = { name: backup.point.name, site }
    return yield* startVmJob(context, 'drill', vm, (job) => drill(context, job, backup, params))
  },
} satisfies Handlers

/** Records that a drill has not got as far as choosing a backup, if the repository is at fault. */
function noteUntried(
  context: Context,
  { name, path }: { name: string; path: string },
  outcome: Outcome<unknown>,
): void {
  // The schedules look at the repository again, and so learn at once if it is gone or empty.
  context.backupTurns.retry(path)
  const vm = findVm(context, name)
  if (vm.ok && !outcome.ok && outcome.failure.code === 'BACKUP_DAMAGED')
    noteOutcome(context, vm.value.id, { kind: 'drill', to: path }, outcome)
}

export function* drill(context: Context, job: Job, backup: Backup, order: Order): Routine<JobResult> {
  const { clock, events } = context.ports
  const { check, path: place } = order
  const { id: point, name, vm } = backup.point
  const repository = repositoryAt(context, place)
  const last = yield* attempt(repository.lastDrill(vm))
  const terms = {
    checks: check === undefined ? [] : [check],
    hasBooted: last.ok && last.value?.hasBooted === true,
  }
  const outcome = yield* attempt(testBackup(context, job, place, backup, terms))
  job.endIfCancelled(`the drill of ${name}`)
  const isUnseen = !outcome.ok && outcome.failure.code === 'BOOT_NOT_SEEN'
  const why = outcome.ok || isUnseen ? '' : describeFailure(outcome.failure).slice(0, 240)
  if (why !== '') events.record('drill-failed', { vm, name, place, point, why })
  else events.record(isUnseen ? 'drill-unseen' : 'drill-passed', { vm, name, place, point })
  // An earlier failure is not disproved by a boot that was not seen, nor by an older backup.
  const failure = last.ok && last.value?.why ? last.value : undefined
  const stands =
    failure !== undefined && why === '' && (isUnseen || (yield* isNewer(repository, failure.point, backup)))
  const verdict = stands ? { point: failure.point, why: failure.why } : { point, why }
  context.backupTurns.drilled(vm, place, verdict.why)
  if (!stands) noteOutcome(context, vm, { kind: 'drill', to: place }, outcome)
  const result = { ...verdict, atMs: Math.round(clock.wallMs()), hasBooted: terms.hasBooted || outcome.ok }
  // A failure to store the result in the repository is ignored. It only makes the next drill come early.
  yield* attempt(repository.noteDrill(vm, result))
  return { ...describePoint(backup.point), passed: must(outcome).sign }
}

/** Whether the repository still has the backup of the point `id`, and that is newer than `backup`. */
function* isNewer(repository: ReturnType<typeof repositoryAt>, id: string, backup: Backup): Routine<boolean> {
  const { backups } = yield* repository.list(backup.point.vm)
  return backups.some(({ point }) => point.id === id && point.atMs > backup.point.atMs)
}

function* testBackup(
  context: Context,
  job: Job,
  place: string,
  backup: Backup,
  terms: Expectation,
): Routine<Booted> {
  const { point } = backup
  refuseIf(whyUnsupported(point, 'backup'))
  // The backup is verified first, because `readBackup` skips the chunks that this peer already has.
  yield* verify(context, job, place, { backups: [backup], unreadable: [] })
  yield* readBackup(context, job, place, backup)
  let booted: Booted
  let deleted: Outcome<void>
  try {
    const as = drillName({ id: job.id, subject: point.name })
    const { id } = yield* createFrom(context, job, point, { as, isDrill: true, isolated: true, start: true })
    booted = yield* watchDrillVm(context, job, id, point, terms)
  } finally {
    // A failed deletion must not hide why the drill has failed.
    deleted = yield* attempt(cleanUpDrill(context, job))
  }
  must(deleted)
  return booted
}

/**
 * Has the VMs of a drill (a test restore of a backup) deleted, and waits for that. The deletion continues if the job
 * stops waiting.
 */
export function* cleanUpDrill(context: Context, job: Job): Routine {
  const isDone = (): boolean => context.vms.pendingWork.proposals().every(({ origin }) => origin !== job.id)
  context.vms.pendingWork.release(job.id)
  job.phase('cleaning up')
  if (yield* poll(CANCELLED_MS, isDone)) return
  yield* poll(CLEAN_UP_MS, () => isDone() || job.signal.aborted, AGAIN_MS)
  job.endIfCancelled('the drill')
  if (!isDone()) refuse({ code: 'TIMEOUT', what: "the deletion of the drill's VMs", afterMs: CLEAN_UP_MS })
}
