/**
 * `site recover --drill` tests whether the VMs of a site can be recovered, and leaves that site alone:
 *
 *   start a clone of each VM without a network, in order ─▶ see it boot ─▶ delete all clones
 *
 * The clones run at the same time, as after a real recovery. Each has a record of pending work, so it is also
 * deleted after a restart of this peer.
 */
import { ulidOfVm } from '../../../../protocols/ids.ts'
import { CHECKS_MAX } from '../../../../protocols/limits.ts'
import { ok, type Outcome } from '../../../../protocols/outcome.ts'
import { attempt, type Branch, type Routine, spawn } from '../../../base/routine.ts'
import type { Job, JobResult } from '../../../toolkit/jobs/runner.ts'
import { isCommand } from '../../../vm/check-text.ts'
import type { VmSpec } from '../../../vm/spec/spec.ts'
import { specOf } from '../../../vm/spec/stored-spec.ts'
import { drillName } from '../../../vm/drill-vms.ts'
import { cleanUpDrill } from '../../backups/drill.ts'
import { type Booted, watchDrillVm } from '../../backups/drill-watch.ts'
import { noteOutcome } from '../../backups/finding-reports.ts'
import { createFrom } from '../../points/copy.ts'
import { resolvePoint } from '../../points/point-jobs.ts'
import type { Plan, Step } from './plan.ts'
import { Report } from './report.ts'
import type { Context } from '../context.ts'

export function* drillSite(context: Context, job: Job, plan: Plan): Routine<JobResult> {
  const report = new Report(context, job, plan)
  const checking: Branch<void>[] = []
  for (const step of plan.steps) {
    const created = yield* attempt(createClone(context, job, step))
    if (created.ok) checking.push(yield* spawn(checkClone(context, job, report, step, created.value.id)))
    else conclude(context, job, report, step, created)
  }
  for (const branch of checking) yield* branch.join()
  yield* cleanUpDrill(context, job)
  return report.conclude()
}

function* createClone(context: Context, job: Job, { found, vm }: Step): Routine<{ id: string }> {
  const point = yield* resolvePoint(context, job, found)
  // A long name is replaced by the VM's id, because `drillName` truncates names and two of them may begin alike.
  const as = drillName({ id: job.id, subject: vm.as.length > 32 ? ulidOfVm(vm.id).toLowerCase() : vm.as })
  const clone = { as, isDrill: true, isolated: true, start: true, host: vm.toId }
  return yield* createFrom(context, job, point, clone)
}

function* checkClone(context: Context, job: Job, report: Report, step: Step, id: string): Routine {
  const { point, vm } = step
  const terms = { checks: checksOf(specOf(point)), hasBooted: false }
  const watched = yield* attempt(watchDrillVm(context, job, id, { ...point, name: vm.name }, terms))
  conclude(context, job, report, step, watched)
}

/** Reports a VM's outcome, and keeps a failure as a finding. A boot that was not seen neither is one nor disproves one. */
function conclude(context: Context, job: Job, report: Report, { vm }: Step, outcome: Outcome<Booted>): void {
  if (outcome.ok) report.add(vm, ok(outcome.value.sign), outcome.value.sinceMs)
  else report.add(vm, outcome)
  if (!job.signal.aborted && (outcome.ok || outcome.failure.code !== 'BOOT_NOT_SEEN'))
    noteOutcome(context, vm.id, { kind: 'replica', to: context.config.identity.siteName }, outcome)
}

/** The health checks and the checks of backup rules that need no network. */
function checksOf({ health, protect }: VmSpec): string[] {
  const all = [...(health?.checks ?? []), ...(protect?.backups ?? []).flatMap(({ check }) => check ?? [])]
  return [...new Set(all.filter(isCommand))].slice(0, CHECKS_MAX)
}
