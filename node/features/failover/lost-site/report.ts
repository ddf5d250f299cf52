/**
 * Records the outcome for each VM of a site recovery or drill. The report is the job's result, even if the job fails.
 * For a VM named web it has the keys `web.outcome`, `web.detail`, `web.on`, `web.time`, `web.lostMs` and `web.tookMs`.
 */
import { describeFailure } from '../../../../protocols/errors.ts'
import { type Outcome, refuse } from '../../../../protocols/outcome.ts'
import type { VmRecovery } from '../../../rpc/operations/lost-site.ts'
import type { Job, JobResult } from '../../../toolkit/jobs/runner.ts'
import { showVms } from '../../vms/list.ts'
import { hopelessVms } from './hopeless-vms.ts'
import type { Plan } from './plan.ts'
import type { Context } from '../context.ts'

const DETAIL_LENGTH_MAX = 300
/** The most failed VMs that the job's error names. */
const NAMES_MAX = 16

export class Report {
  readonly #context: Context
  readonly #job: Job
  readonly #site: string
  readonly #beganMs: number
  readonly #result: Record<string, string> = {}
  readonly #failed = new Set<string>()

  /** Begins the report with the VMs that the plan skips. */
  constructor(context: Context, job: Job, { view }: Plan) {
    this.#context = context
    this.#job = job
    this.#site = view.site
    this.#beganMs = context.ports.clock.nowMs()
    const shown = showVms(context)
    const hopeless = new Set(hopelessVms(view.vms))
    for (const vm of view.vms) {
      const broken = shown.find(
        ({ id, state, wanted }) => id === vm.id && state === 'failed' && wanted === 'running',
      )
      if (vm.state === 'recovered')
        this.#set(
          vm,
          broken ? 'failed' : 'ok',
          `was recovered before${broken ? `, and does not start: ${broken.why}` : ''}`,
        )
      if (vm.state === 'impossible') this.#set(vm, hopeless.has(vm) ? 'failed' : 'left', vm.why)
    }
  }

  /**
   * Records the outcome for one VM.
   * @param atMs The time at which the VM became ready.
   */
  add(vm: VmRecovery, outcome: Outcome<string>, atMs = this.#context.ports.clock.nowMs()): void {
    if (!outcome.ok) return this.#set(vm, 'failed', describeFailure(outcome.failure))
    this.#result[`${vm.name}.tookMs`] = `${Math.round(atMs - this.#beganMs)}`
    this.#set(vm, 'ok', outcome.value)
  }

  /** Returns the result of the job, or throws its failure. */
  conclude(): JobResult {
    this.#job.endIfCancelled(`the recovery of ${this.#site}`)
    const names = [...this.#failed].slice(0, NAMES_MAX)
    if (names.length > 0) refuse({ code: 'RECOVERY_INCOMPLETE', site: this.#site, names, job: this.#job.id })
    return this.#result
  }

  #set({ as, lostMs, name, point, to }: VmRecovery, outcome: 'ok' | 'failed' | 'left', detail: string): void {
    const fields = {
      outcome,
      detail: detail.slice(0, DETAIL_LENGTH_MAX),
      as,
      on: to,
      time: point?.at,
      lostMs,
    }
    for (const [key, value] of Object.entries(fields))
      if (value !== null && value !== undefined && value !== '') this.#result[`${name}.${key}`] = `${value}`
    if (outcome === 'failed') this.#failed.add(name)
    this.#job.progress({ result: { ...this.#result } })
  }
}
