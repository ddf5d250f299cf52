/**
 * A drill shows that a backup can be restored:
 *
 *   read all of it from the repository ─▶ start it as a VM without a network ─▶ run its check ─▶ delete that VM ─▶ store the result
 *
 * The test VM's name is derived from the job's id, so that the VM can be deleted even after a restart of this peer
 * (`endInterruptedDrill`).
 */
import { describeFailure } from '../../../protocols/errors.ts'
import { must, type Outcome, refuse, refuseIf } from '../../../protocols/outcome.ts'
import type { Backup } from '../../../storage/backup/backups.ts'
import { attempt, type Routine, sleep, spawn } from '../../base/routine.ts'
import type { JobView } from '../../rpc/views.ts'
import { ask, askHere } from '../../toolkit/ask.ts'
import type { Interrupted } from '../../toolkit/jobs/jobs.ts'
import { endInterrupted, type Job, type JobResult } from '../../toolkit/jobs/runner.ts'
import { catchUp } from '../../toolkit/logs.ts'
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
/** The time for which a guest without a check must keep running to pass the drill. */
const RUN_MS = 20_000
const AGAIN_MS = 2_000
/**
 * The retry interval and time limit for deleting a drill's VMs. They give the site time to regain disk space or a
 * majority.
 */
const CLEAN_UP = { everyMs: 10_000, forMs: 86_400_000 }

/**
 * The number of checks for a drill's VM that appears late. A slow leader may create the VM after the drill has stopped
 * waiting for it.
 */
const LATE_LOOKS = 12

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
    const { id } = yield* createFrom(context, job, point, { as, isolated: true, start: true })
    yield* watchDrillVm(context, job, { id, name: point.name }, checks)
  } finally {
    // A failed deletion must not hide why the drill has failed.
    deleted = yield* attempt(cleanUpDrill(context, job))
  }
  must(deleted)
}

export const drillName = ({ id, subject }: Pick<JobView, 'id' | 'subject'>): string =>
  `${subject.slice(0, 32)}-drill-${id.slice(-8).toLowerCase()}`

/**
 * Deletes a drill's VMs, with retries, because the cause of a failed drill often fails the deletion too. The job lasts
 * until the VMs are gone, because nothing else would delete them. A cancelled job ends at once, and the retries
 * continue in the background.
 */
export function* cleanUpDrill(context: Context, job: Job): Routine {
  const { clock } = context.ports
  const endMs = clock.nowMs() + CLEAN_UP.forMs
  for (;;) {
    const deleted = yield* attempt(deleteDrillVms(context, job.id))
    if (deleted.ok && deleted.value === 0) yield* spawn(deleteLateVms(context, job.id))
    if (deleted.ok) return
    if (job.signal.aborted) yield* spawn(keepDeleting(context, job.id, endMs))
    if (job.signal.aborted || clock.nowMs() >= endMs) refuse(deleted.failure)
    job.phase('cleaning up')
    yield* sleep(CLEAN_UP.everyMs)
  }
}

function* keepDeleting(context: Context, id: string, endMs: number): Routine {
  while (context.ports.clock.nowMs() < endMs) {
    yield* sleep(CLEAN_UP.everyMs)
    if ((yield* attempt(deleteDrillVms(context, id))).ok) return
  }
}

/** The full names of the VMs of the drill with this job id, as this peer's copy of the site's log has them. */
function drillVms({ agreement, config }: Context, id: string): string[] {
  return Object.values(agreement.site.state.vms)
    .filter(({ name }) => name.endsWith(drillName({ id, subject: '' })))
    .map(({ name }) => `${config.identity.siteName}/${name}`)
}

function* deleteLateVms(context: Context, id: string): Routine {
  for (let looks = 0; looks < LATE_LOOKS; looks++) {
    yield* sleep(CLEAN_UP.everyMs)
    if (drillVms(context, id).length > 0)
      return yield* keepDeleting(context, id, context.ports.clock.nowMs() + CLEAN_UP.forMs)
  }
}

/** Deletes all VMs of the drill with this job id, and returns their number. */
function* deleteDrillVms(context: Context, id: string): Routine<number> {
  yield* catchUp(context, 'site')
  const names = drillVms(context, id)
  // A creation that has failed for lack of a majority may still be committed.
  const { commit, lastIndex } = context.agreement.site.status()
  if (names.length === 0 && commit < lastIndex)
    refuse({ code: 'BUSY', vm: 'the log of the site', by: 'a change that is not committed yet' })
  for (const name of names) {
    const deleted = yield* attempt(askHere(context, 'vm.delete', { name, force: false }))
    if (!deleted.ok && deleted.failure.code !== 'NOT_FOUND') refuse(deleted.failure)
  }
  return names.length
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

export function* endInterruptedDrill(context: Context, job: Interrupted): Routine {
  yield* deleteDrillVms(context, job.view.id)
  endInterrupted(context, job)
}
