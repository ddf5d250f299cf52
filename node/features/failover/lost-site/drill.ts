/**
 * `site recover --drill` tests whether the VMs of a site can be recovered, and leaves that site alone:
 *
 *   start a copy of each without a network, in order ─▶ run its checks ─▶ delete all copies
 *
 * The copies run at the same time, as after a real recovery.
 * Their names end with the job's id, so that they are also deleted after a restart of this peer.
 */
import { ulidOfVm } from '../../../../protocols/ids.ts'
import { CHECKS_MAX } from '../../../../protocols/limits.ts'
import { type Done, ok, type Outcome } from '../../../../protocols/outcome.ts'
import { oneByOne } from '../../../base/tasks.ts'
import type { JobView } from '../../../rpc/views.ts'
import { isCommand } from '../../../vm/check-text.ts'
import type { VmSpec } from '../../../vm/spec.ts'
import { specOf } from '../../../vm/stored-spec.ts'
import { cleanUpDrill, drillName, passedText, watchDrillVm } from '../../backups/drill.ts'
import type { Context } from '../../../toolkit/context.ts'
import { createFrom } from '../../points/copy.ts'
import type { PointJob } from '../../points/point-jobs.ts'
import type { Plan, Step } from './plan.ts'
import { Report } from './report.ts'

export function drillSite(context: Context, job: PointJob, plan: Plan): void {
  const { clock } = context.ports
  const report = new Report(context, job, plan)
  let open = plan.steps.length + 1
  const close = (): void => {
    if (--open === 0) cleanUpDrill(context, job, (deleted) => (deleted.ok ? report.end() : job.end(deleted)))
  }
  const start = ({ point, vm }: Step, next: () => void): void => {
    const checks = checksOf(specOf(point))
    // Long names may begin alike.
    const as = drillName({ id: job.id, subject: vm.as.length > 32 ? ulidOfVm(vm.id).toLowerCase() : vm.as })
    const started: Done<JobView['result']> = (outcome) => {
      const runsMs = clock.nowMs()
      const end = (checked: Outcome<unknown>): void => {
        report.add(
          vm,
          checked.ok ? ok(passedText(checks)) : checked,
          checks.length === 0 ? runsMs : undefined,
        )
        close()
      }
      if (outcome.ok)
        watchDrillVm(context, job, { id: outcome.value['id'] ?? '', name: vm.name }, checks, end)
      else end(outcome)
      next()
    }
    createFrom(context, { ...job, end: started }, point, { as, isolated: true, start: true, host: vm.toId })
  }
  oneByOne(plan.steps, start, close)
}

/** The health checks and the checks of backup rules that need no network. */
function checksOf({ health, protect }: VmSpec): string[] {
  const all = [...(health?.checks ?? []), ...(protect?.backups ?? []).flatMap(({ check }) => check ?? [])]
  return [...new Set(all.filter(isCommand))].slice(0, CHECKS_MAX)
}
