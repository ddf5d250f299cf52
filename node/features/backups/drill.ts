/**
 * A drill shows that a backup can be restored:
 *
 *   read all of it from the repository ─▶ start it as a VM without a network ─▶ run its check ─▶ delete that VM ─▶ store the result
 *
 * The test VM has a record of pending work, so it is deleted even if it is created late or this peer restarts.
 */
import { describeFailure } from '../../../protocols/errors.ts'
import { must, type Outcome, refuse, refuseIf } from '../../../protocols/outcome.ts'
import type { Backup } from '../../../storage/backup/backups.ts'
import { attempt, poll, type Routine, sleep } from '../../base/routine.ts'
import type { JobView } from '../../rpc/views.ts'
import { ask } from '../../toolkit/ask.ts'
import type { Job, JobResult } from '../../toolkit/jobs/runner.ts'
import { keepReads } from '../early-starts/drill-reads.ts'
import { createFrom } from '../points/copy.ts'
import { describePoint } from '../points/point-jobs.ts'
import { showVm } from '../vms/list.ts'
import { readBackup, startVmJob, whyNotRestored } from './backup-jobs.ts'
import { repositoryAt } from './repository.ts'
import { findBackup } from './selection.ts'
import { verify } from './upkeep.ts'
import type { Context, Handlers } from './context.ts'

/** The time that a drill's guest gets to boot, recover its file systems and database, and pass its check. */
const CHECK_MS = 10 * 60_000
/** The time for which a guest without a configured check must keep running to pass the restore drill. */
const RUN_MS = 20_000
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
    const { backup, site } = yield* findBackup(context, params)
    const vm = { name: backup.point.name, site }
    return yield* startVmJob(context, 'drill', vm, (job) => drill(context, job, backup, params))
  },
} satisfies Handlers

export function* drill(context: Context, job: Job, backup: Backup, order: Order): Routine<JobResult> {
  const { clock, events } = context.ports
  const { check, path: place } = order
  const { id: point, name, vm } = backup.point
  const checks = check === undefined ? [] : [check]
  const outcome = yield* attempt(testBackup(context, job, place, backup, checks))
  job.endIfCancelled(`the drill of ${name}`)
  const why = outcome.ok ? '' : describeFailure(outcome.failure).slice(0, 240)
  if (outcome.ok) events.record('drill-passed', { vm, name, place, point })
  else events.record('drill-failed', { vm, name, place, point, why })
  context.backupTurns.drilled(vm, place, why)
  // A failure to store the result in the repository is ignored. It only makes the next drill come early.
  yield* attempt(repositoryAt(context, place).noteDrill(vm, { point, atMs: Math.round(clock.wallMs()), why }))
  must(outcome)
  return { ...describePoint(backup.point), passed: passedText(checks) }
}

function* testBackup(context: Context, job: Job, place: string, backup: Backup, checks: string[]): Routine {
  const { point } = backup
  refuseIf(whyNotRestored(context, point))
  // The backup is verified first, because `readBackup` skips the chunks that this peer already has.
  yield* verify(context, job, place, { backups: [backup], unreadable: [] })
  yield* readBackup(context, job, place, backup)
  let deleted: Outcome<void>
  try {
    const as = drillName({ id: job.id, subject: point.name })
    const { id } = yield* createFrom(context, job, point, { as, isDrill: true, isolated: true, start: true })
    yield* watchDrillVm(context, job, { id, name: point.name }, checks)
    yield* keepReads(context, id, point.vm)
  } finally {
    // A failed deletion must not hide why the drill has failed.
    deleted = yield* attempt(cleanUpDrill(context, job))
  }
  must(deleted)
}

export const drillName = ({ id, subject }: Pick<JobView, 'id' | 'subject'>): string =>
  `${subject.slice(0, 32)}-drill-${id.slice(-8).toLowerCase()}`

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

export function passedText(checks: readonly string[]): string {
  if (checks.length === 0) return `the guest ran for ${RUN_MS / 1_000} s`
  return checks.length === 1 ? 'its check' : 'its checks'
}

/** Waits until all checks of a drill's VM pass. If there are no checks, the guest must keep running for RUN_MS. */
export function* watchDrillVm(
  context: Context,
  job: Job,
  { id, name }: { id: string; name: string },
  checks: string[],
): Routine {
  const { agreement, ports } = context
  const beganMs = ports.clock.nowMs()
  const fail = (why: string): never => refuse({ code: 'DRILL_FAILED', vm: name, why })
  job.phase('checking')
  for (;;) {
    job.endIfCancelled(`the drill of ${name}`)
    const vm = agreement.site.state.vms[id] ?? fail('its VM was deleted')
    const { state, why } = showVm(context, vm)
    if (state !== 'running') fail(`its guest is ${state}${why && `: ${why}`}`)
    const tookMs = ports.clock.nowMs() - beganMs
    if (checks.length > 0) {
      const checked = yield* attempt(ask(context, vm.host, 'guest.check', { name: id, checks }))
      const fault = checked.ok ? checked.value.results.find(Boolean) : describeFailure(checked.failure)
      if (!fault) return
      if (tookMs >= CHECK_MS) fail(`its check did not pass within ${CHECK_MS / 60_000} minutes: ${fault}`)
    } else if (tookMs >= RUN_MS) return
    yield* sleep(AGAIN_MS)
  }
}
