/**
 * A drill shows that a backup can be restored:
 *
 *   read all of it from the place ─▶ start it as a VM without a network ─▶ run its check ─▶ delete that VM ─▶ note the result in the place
 *
 * The VM's name comes from the job, so that it is also deleted after a restart of this peer (node/features/jobs/interrupted.ts).
 */
import { describeFailure } from '../../../protocols/errors.ts'
import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import type { Backup } from '../../../storage/backup/backups.ts'
import { inOrder } from '../../base/tasks.ts'
import type { JobView } from '../../rpc/views.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { createFrom } from '../points/copy.ts'
import { cancelled, describePoint, type PointJob } from '../points/point-jobs.ts'
import { caughtUp } from '../../toolkit/old/logs.ts'
import { showVm } from '../vms/list.ts'
import { backupsOf, next, runVmJob } from './backup-jobs.ts'
import { findBackup } from './selection.ts'
import { read, whyNotRestored } from './restore.ts'
import { verify } from './upkeep.ts'
import { waitingFor } from '../../toolkit/old/bridge.ts'

/** For a guest to boot, recover its file systems and its database, and pass its check. */
const CHECK_MS = 10 * 60_000
/** For which a guest without a check has to run. */
const RUN_MS = 20_000
const AGAIN_MS = 2_000
/** For a site to get room or a majority again. */
const CLEAN_UP = { everyMs: 10_000, forMs: 86_400_000 }

type Order = { readonly path: string; readonly check?: string | undefined }

export const BACKUP_DRILL = {
  'backup.drill'(context, { done, params }) {
    findBackup(
      context,
      params,
      next(done, ({ backup, site }) =>
        runVmJob(context, 'drill', { name: backup.point.name, site }, done, (job) =>
          drill(context, job, backup, params, job.end),
        ),
      ),
    )
  },
} satisfies HandlersCb

export function drill(
  context: Context,
  job: PointJob,
  backup: Backup,
  { check, path }: Order,
  done: Done<JobView['result']>,
): void {
  const { point } = backup
  const { clock, events } = context.ports
  const checks = check === undefined ? [] : [check]
  const as = drillName({ id: job.id, subject: point.name })
  const report = (outcome: Outcome<unknown>): void => {
    if (job.isCancelled()) return done(cancelled(`the drill of ${point.name}`))
    const why = outcome.ok ? '' : describeFailure(outcome.failure).slice(0, 240)
    const subject = { vm: point.vm, name: point.name, place: path, point: point.id }
    if (outcome.ok) events.record('drill-passed', subject)
    else events.record('drill-failed', { ...subject, why })
    const note = { point: point.id, atMs: Math.round(clock.wallMs()), why }
    context.points.backups.drilled(point.vm, path, why)
    const passed = passedText(checks)
    // A place that cannot be written only makes the next drill come early.
    backupsOf(context).noteDrill(path, point.vm, note, () =>
      done(outcome.ok ? ok({ ...describePoint(point), passed }) : outcome),
    )
  }
  const end: Done<unknown> = (outcome) =>
    cleanUpDrill(context, job, (deleted) => report(outcome.ok ? deleted : outcome))
  const refused = whyNotRestored(context, point)
  if (refused !== undefined) return report(failed(refused))
  // Reading alone would skip the chunks that this peer has.
  verify(
    context,
    job,
    path,
    [backup],
    [],
    next(report, () =>
      read(
        context,
        job,
        path,
        backup,
        next(report, () => {
          const started = next<JobView['result']>(end, ({ id = '' }) =>
            watchDrillVm(context, job, { id, name: point.name }, checks, end),
          )
          createFrom(context, { ...job, end: started }, point, { as, isolated: true, start: true })
        }),
      ),
    ),
  )
}

export const drillName = ({ id, subject }: Pick<JobView, 'id' | 'subject'>): string =>
  `${subject.slice(0, 32)}-drill-${id.slice(-8).toLowerCase()}`

/**
 * What has failed a drill often fails the deletion of its VMs too. The job lasts until they are gone, because no other would delete them.
 * One that is cancelled ends at once, and the attempts go on without it.
 */
export function cleanUpDrill(context: Context, job: PointJob, done: Done<unknown>): void {
  const { clock } = context.ports
  const endMs = clock.nowMs() + CLEAN_UP.forMs
  const attempt = (hasEnded: boolean): void =>
    deleteDrillVmsCb(context, job.id, (deleted) => {
      const isLast = deleted.ok || clock.nowMs() >= endMs
      const ends = hasEnded || isLast || job.isCancelled()
      if (!isLast) clock.after(CLEAN_UP.everyMs, () => attempt(ends))
      if (!ends) job.phase('cleaning up')
      else if (!hasEnded) done(deleted)
    })
  attempt(false)
}

/** All VMs of the drill with this job id. */
export function deleteDrillVmsCb(context: Context, id: string, done: Done<unknown>): void {
  caughtUp(context, 'site', (read) => {
    if (!read.ok) return done(read)
    const names = Object.values(context.agreement.site.state.vms).map(({ name }) => name)
    const own = names.filter((name) => name.endsWith(drillName({ id, subject: '' })))
    // A creation that has failed for lack of a majority may still be committed.
    const { commit, lastIndex } = context.agreement.site.status()
    if (own.length === 0 && commit < lastIndex)
      return done(
        failed({ code: 'BUSY', vm: 'the log of the site', by: 'a change that is not committed yet' }),
      )
    inOrder(own, (name, next: Done<unknown>) => deleteDrillVm(context, name, next), done)
  })
}

/** Also done if there is none. */
function deleteDrillVm({ config, rpc }: Context, name: string, done: Done<unknown>): void {
  rpc.callLocal('vm.delete', { name: `${config.identity.siteName}/${name}`, force: false }, (outcome) =>
    done(!outcome.ok && outcome.failure.code === 'NOT_FOUND' ? ok(undefined) : outcome),
  )
}

export const passedText = (checks: readonly string[]): string =>
  checks.length === 0
    ? `the guest ran for ${RUN_MS / 1_000} s`
    : checks.length === 1
      ? 'its check'
      : 'its checks'

/** Until all checks pass. Without any the guest has to keep running for a while. */
export function watchDrillVm(
  context: Context,
  job: PointJob,
  { id, name }: { id: string; name: string },
  checks: readonly string[],
  done: Done<void>,
): void {
  const { agreement, ports, rpc } = context
  const beganMs = ports.clock.nowMs()
  const fail = (why: string): void => done(failed({ code: 'DRILL_FAILED', vm: name, why }))
  const look = (): void => {
    const vm = agreement.site.state.vms[id]
    if (job.isCancelled()) return done(cancelled(`the drill of ${name}`))
    if (vm === undefined) return fail('its VM was deleted')
    const { state, why } = showVm(context, vm)
    if (state !== 'running') return fail(`its guest is ${state}${why && `: ${why}`}`)
    const tookMs = ports.clock.nowMs() - beganMs
    if (checks.length === 0)
      return tookMs >= RUN_MS ? done(ok(undefined)) : void ports.clock.after(AGAIN_MS, look)
    rpc.call(vm.host, 'guest.check', { name: id, checks: [...checks] }, (outcome) => {
      const [result = ''] = outcome.ok
        ? outcome.value.results.filter(Boolean)
        : [describeFailure(outcome.failure)]
      if (result === '') done(ok(undefined))
      else if (tookMs >= CHECK_MS)
        fail(`its check did not pass within ${CHECK_MS / 60_000} minutes: ${result}`)
      else ports.clock.after(AGAIN_MS, look)
    })
  }
  job.phase('checking')
  look()
}

export const deleteDrillVms = waitingFor(deleteDrillVmsCb)
