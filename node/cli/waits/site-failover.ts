/** Waits until the holder of a VM's replica at another site is ready to take the VM over (armed). */
import { GodwitError } from '../../../protocols/errors.ts'
import type { VmView } from '../../rpc/views.ts'
import { DEFAULT_RPO, isSynchronous } from '../../vm/protection.ts'
import { describeSiteFailover, howToArmForSite, priceOfSiteFailover } from '../../vm/site-failover.ts'
import { isHostSilent } from '../../vm/vm-marks.ts'
import { humanDuration } from '../output/human.ts'
import type { Session } from '../session.ts'
import { nameOfCreated } from './start.ts'
import { ANSWER_MS, Wait } from './wait.ts'

/** The default timeout. It is long, because the first replica transfers all data of the disks. */
const ARM_MS = 3_600_000
const PROGRESS_MS = 15_000
/** How long a reason that needs an operator is tolerated, because the host's report may predate the change. */
const FAULT_MS = 5_000

/**
 * Says what `failover: site` costs, and waits until the VM is armed. Returns at once if the VM has another failover mode.
 *
 * @throws GodwitError NOT_ARMED, or TIMEOUT while the first replica is on its way.
 */
export async function untilArmedForSite(session: Session, id: string): Promise<void> {
  const show = () => session.get('vm.show', { name: id }, ANSWER_MS)
  const { protect = {}, spec, vm: first } = await show()
  if (spec.failover !== 'site') return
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
    if (mark?.state === 'armed')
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

/** Returns why the VM will not be armed without an operator's help, if that is known. */
function whyHopeless({ host, hostState, siteFailover: mark, state, why }: VmView): string | undefined {
  if (isHostSilent(hostState)) return `its host ${host} is ${hostState}`
  if (state === 'failed') return `it does not run: ${why}`
  if (mark?.state !== 'unarmed') return undefined
  return mark.cause?.code === 'temporary' ? undefined : mark.why
}

const nextFor = (name: string, { siteFailover: mark }: VmView): string =>
  (mark && howToArmForSite(mark)) ?? `godwit status; or godwit vm protect ${name} --failover manual`
