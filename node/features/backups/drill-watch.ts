/**
 * Watches the guest of a drill until it has booted (node/vm/boot-trial.ts). The drill ends in one of three ways:
 *
 *   passed           the guest keeps giving a sign of life, which is a passed check if it has any
 *   failed           it ends, reaches a dead end, or lacks a sign that its checks demand or that its VM has given before
 *   boot not seen    it runs without a sign, and its VM is not known to give any
 */
import { describeFailure } from '../../../protocols/errors.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { refuse } from '../../../protocols/outcome.ts'
import type { Point } from '../../../protocols/points.ts'
import { attempt, type Routine, sleep } from '../../base/routine.ts'
import type { SiteVm } from '../../state/site.ts'
import { ask, askHere } from '../../toolkit/ask.ts'
import type { Job } from '../../toolkit/jobs/runner.ts'
import { type BootTrial, judgeBoot, type Life, withChecks } from '../../vm/boot-trial.ts'
import { keepReads } from '../early-starts/drill-reads.ts'
import { showVm } from '../vms/list.ts'
import type { Context } from './context.ts'

/** The time that a drill's guest gets to boot, recover its file systems and database, and pass its check. */
const BOOT_MS = 10 * 60_000
/** The time for which a drill waits for the first sign of life of a guest that is not known to give any. */
const UNSEEN_MS = 3 * 60_000
const AGAIN_MS = 2_000
/** A look at a guest without an agent takes a few seconds. */
const LOOK_MS = 10_000

/** `hasBooted` says whether an earlier drill has seen the VM boot. */
export type Expectation = { readonly checks: string[]; readonly hasBooted: boolean }
/** The words that name a guest's sign of life, and the time at which that sign began. */
export type Booted = { readonly sign: string; readonly sinceMs: number }

type Original = Pick<Point, 'guest' | 'name' | 'vm'>

/**
 * Waits until the VM `id`, which was made from a point of `original`, has booted.
 * @throws GodwitError DRILL_FAILED or BOOT_NOT_SEEN
 */
export function* watchDrillVm(
  context: Context,
  job: Job,
  id: VmId,
  original: Original,
  { checks, hasBooted }: Expectation,
): Routine<Booted> {
  const { agreement, ports } = context
  const fail = (why: string): never => refuse({ code: 'DRILL_FAILED', vm: original.name, why })
  job.phase('checking')
  const hasGivenSign = hasBooted || (yield* givesSigns(context, original))
  const beganMs = ports.clock.nowMs()
  for (let boot: BootTrial | undefined; ; yield* sleep(AGAIN_MS)) {
    job.endIfCancelled(`the drill of ${original.name}`)
    const vm = agreement.site.state.vms[id] ?? fail('its VM was deleted')
    const { state, why } = showVm(context, vm)
    if (state !== 'running') fail(`its guest is ${state}${why && `: ${why}`}`)
    const { canSee, fault, life } = yield* look(context, vm, checks, boot)
    boot = judgeBoot(boot, life, ports.clock.nowMs())
    if (boot.state === 'failed') fail(boot.why)
    const tookMs = ports.clock.nowMs() - beganMs
    const isExpected = checks.length > 0 || (hasGivenSign && canSee)
    const isUnseen = !isExpected && !boot.hasGivenSign && tookMs >= UNSEEN_MS
    if (boot.state === 'booted' || isUnseen) yield* keepReads(context, id, original.vm)
    if (boot.state === 'booted')
      return { sign: checksText(checks) ?? boot.why, sinceMs: boot.sign?.sinceMs ?? beganMs }
    if (isUnseen) refuse({ code: 'BOOT_NOT_SEEN', vm: original.name })
    if (tookMs >= BOOT_MS) fail(whyLate(boot, fault))
  }
}

/** Returns whether a VM's agent answered when the point was made, or the VM gives a sign of life at present. */
function* givesSigns(context: Context, { guest, vm }: Original): Routine<boolean> {
  if (guest === 'frozen') return true
  const life = yield* attempt(askHere(context, 'vm.life', { name: vm }))
  return life.ok && life.value.sign !== undefined
}

/**
 * Looks at a drill's guest, and runs its checks. `fault` is the first check's failure, if any. `canSee` is false on a host
 * of release 0.3.0, which knows no other signs than checks.
 */
function* look(
  context: Context,
  { host, id }: SiteVm,
  checks: string[],
  before: BootTrial | undefined,
): Routine<{ life: Life; canSee: boolean; fault?: string | undefined }> {
  const looked = yield* attempt(ask(context, host, 'vm.life', { name: id }, { timeoutMs: LOOK_MS }))
  const life = looked.ok ? looked.value : { boot: before?.boot ?? '' }
  const canSee = looked.ok || looked.failure.code !== 'UNSUPPORTED'
  if (checks.length === 0) return { life, canSee }
  const checked = yield* attempt(ask(context, host, 'guest.check', { name: id, checks }))
  const fault = checked.ok ? checked.value.results.find(Boolean) : describeFailure(checked.failure)
  return { life: withChecks(life, fault === undefined), canSee, fault }
}

const checksText = ({ length }: readonly string[]): string | undefined =>
  length === 0 ? undefined : `its check${length === 1 ? '' : 's'}`

function whyLate({ hasGivenSign }: BootTrial, fault: string | undefined): string {
  const within = `within ${BOOT_MS / 60_000} minutes`
  if (fault !== undefined) return `its check did not pass ${within}: ${fault}`
  return hasGivenSign
    ? `its sign of life did not last ${within}`
    : `it gave no sign of life ${within}, although its VM has given one before`
}
