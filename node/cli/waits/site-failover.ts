/** Waits until the holder of a VM's replica at another site is ready to take the VM over (armed), or no longer is. */
import { describeFailure, type Failure, GodwitError } from '../../../protocols/errors.ts'
import { refuseIf } from '../../../protocols/outcome.ts'
import type { VmView } from '../../rpc/views.ts'
import { DEFAULT_RPO, isSynchronous } from '../../vm/protection/protection.ts'
import {
  describeSiteFailover,
  howToArmForSite,
  priceOfSiteFailover,
} from '../../vm/protection/site-failover.ts'
import { isHostSilent, isReportCurrent } from '../../vm/vm-marks.ts'
import { humanDuration } from '../output/human.ts'
import type { Session } from '../session.ts'
import { nameOfCreated } from './start.ts'
import { ANSWER_MS, Wait } from './wait.ts'

/** The default timeout. It is long, because the first replica transfers all data of the disks. */
const ARM_MS = 3_600_000
const PROGRESS_MS = 15_000
/** How long a reason that needs an operator is tolerated, because the host's report may predate the change. */
const FAULT_MS = 5_000
/** The time allowed for disarming a VM, which takes a few round trips. */
const DISARM_MS = 10_000

/**
 * Says what `failover: site` costs, and waits until the VM is armed. With another failover mode it waits until the VM
 * is disarmed.
 *
 * @throws GodwitError NOT_ARMED, STILL_ARMED, or TIMEOUT while the first replica is on its way.
 */
export async function untilSiteFailoverApplies(session: Session, id: string): Promise<void> {
  const show = () => session.get('vm.show', { name: id }, ANSWER_MS)
  const { protect = {}, spec, vm: first } = await show()
  if (spec.failover !== 'site') return refuseIf(await whyStillArmed(session, first))
  const name = nameOfCreated(session, first)
  const rpo = (isSynchronous(protect) ? protect.remoteRpo : protect.rpo) ?? DEFAULT_RPO
  session.note(priceOfSiteFailover(name, rpo))
  if (session.has('detach')) return session.note(`godwit wait ${name} --for armed waits until it is armed`)
  const wait = new Wait(session, session.timeoutOr(ARM_MS))
  const last = { why: '', sinceMs: 0, saidMs: 0 }
  do {
    const { vm } = await show()
    const mark = vm.siteFailover
    if (vm.wanted === 'stopped') return session.note(`${name} is stopped: it is armed when it runs`)
    if (mark?.state === 'armed' && isReportCurrent(vm))
      return session.noteLast(`${name} is armed: ${mark.at} takes it over if ${vm.site} is lost`)
    const why = whyHopeless(vm) ?? ''
    if (why !== last.why) Object.assign(last, { why, sinceMs: wait.elapsedMs })
    if (why !== '' && wait.elapsedMs - last.sinceMs >= FAULT_MS)
      throw new GodwitError({ code: 'NOT_ARMED', vm: name, why, next: nextFor(name, vm) })
    if (mark === undefined || wait.elapsedMs - last.saidMs < PROGRESS_MS) continue
    session.note(`${name}: ${describeSiteFailover(mark)} (${humanDuration(wait.elapsedMs)})`)
    last.saidMs = wait.elapsedMs
  } while (await wait.again())
  throw wait.timeout(`the arming of ${name}`, `godwit vm show ${name}`)
}

/** Warns if another site may still start a VM that was just stopped. */
export async function warnIfStillArmed(session: Session, stopped: VmView): Promise<void> {
  const failure = await whyStillArmed(session, stopped)
  if (failure !== undefined) session.warn([describeFailure(failure)])
}

/** Waits for the VM to be disarmed, and returns a failure if it is not. */
async function whyStillArmed(session: Session, vm: VmView): Promise<Failure | undefined> {
  const wait = new Wait(session, DISARM_MS)
  let mark = session.has('detach') ? undefined : vm.siteFailover
  while (mark?.state === 'armed' || mark?.state === 'waits') {
    if (!(await wait.again())) return { code: 'STILL_ARMED', vm: vm.name, holder: mark.at || 'its holder' }
    mark = (await session.get('vm.show', { name: vm.id }, ANSWER_MS)).vm.siteFailover
  }
  return undefined
}

/** Returns why the VM will not be armed without an operator's help, if that is known. */
function whyHopeless({ host, hostState, siteFailover: mark, state, why }: VmView): string | undefined {
  if (isHostSilent(hostState)) return `its host ${host} is ${hostState}`
  if (state === 'failed') return `it does not run: ${why}`
  if (mark?.state !== 'unarmed') return undefined
  return mark.cause?.code === 'temporary' ? undefined : mark.why
}

const nextFor = (name: string, { siteFailover: mark }: VmView): string =>
  (mark && howToArmForSite(mark)) ?? `godwit status; or godwit vm protect ${name} --failover manual`
