/**
 * Waits until a VM has the synchronous copy that its rule asks for. With automatic failover it also waits until the
 * standby is ready to take the VM over (armed), if that is possible.
 */
import { GodwitError } from '../../../protocols/errors.ts'
import type { VmView } from '../../rpc/views.ts'
import { describeCopy } from '../../vm/protection/copy-advice.ts'
import { isSynchronous } from '../../vm/protection/protection.ts'
import { type CopyMark, isHostSilent, isReportCurrent } from '../../vm/vm-marks.ts'
import type { OptionRow } from '../command.ts'
import { humanDuration } from '../output/human.ts'
import type { Session } from '../session.ts'
import { nameOfCreated } from './start.ts'
import { ANSWER_MS, Wait } from './wait.ts'

export const FAILOVER_FLAG: OptionRow = {
  flags: '--failover <mode>',
  summary:
    'automatic: its standby starts it when its host is lost; needs --rpo 0. site: the holder of its replica starts it when its site ' +
    'is lost, and it is frozen 30 s after its site is cut off',
  choices: ['manual', 'automatic', 'site'],
}

/** The default timeout. It is long, because the first copy transfers all data of the disks. */
const COPY_MS = 3_600_000
const PROGRESS_MS = 15_000
/** The time allowed for choosing a standby. The host looks for one every 5 s, and its report takes a moment. */
const CHOICE_MS = 8_000
/** How long a fault of the chosen standby is tolerated, because the host retries. */
const FAULT_MS = 30_000

const priceFor = (name: string): string =>
  `while ${name} is armed it runs only with its standby or a majority of its site: it waits when its standby and the witness vanish ` +
  `together, or when its host boots alone. \`godwit vm start ${name} --force\` is the way out`

/**
 * Waits until the VM's synchronous copy is in sync or armed. Returns at once if the VM's rule asks for no copy.
 *
 * @param preferred The hosts that the command has just named as the VM's standby.
 * @throws GodwitError NO_COPY, or TIMEOUT while the copy catches up.
 */
export async function untilCopied(
  session: Session,
  id: string,
  preferred: readonly string[] = [],
): Promise<void> {
  const show = () => session.get('vm.show', { name: id }, ANSWER_MS)
  const { protect = {}, spec, vm: first } = await show()
  if (!isSynchronous(protect)) return
  const name = nameOfCreated(session, first)
  const isAutomatic = spec.failover !== 'manual'
  if (isAutomatic) session.note(priceFor(name))
  if (session.has('detach')) return session.note(`godwit vm show ${name} says when its copy is in sync`)
  const wait = new Wait(session, session.timeoutOr(COPY_MS))
  const last = { phase: '', sinceMs: 0, saidMs: 0 }
  do {
    const { vm } = await show()
    if (vm.wanted === 'stopped') return session.note(`${name} is stopped: its copy is made when it starts`)
    const { copy } = vm
    const phase = `${vm.state} ${copy?.state} ${copy?.at}`
    const isNew = phase !== last.phase
    if (isNew) Object.assign(last, { phase, sinceMs: wait.elapsedMs })
    const forMs = wait.elapsedMs - last.sinceMs
    const why = whyHopeless(vm, forMs)
    if (why !== undefined) throw new GodwitError({ code: 'NO_COPY', vm: name, why })
    const others = preferred.filter((host) => host !== vm.host)
    const isElsewhere = others.length > 0 && !others.includes(copy?.at ?? '')
    const isDone = copy !== undefined && isReportCurrent(vm) && isReached(copy, isAutomatic, forMs)
    if (isDone && (!isElsewhere || forMs >= CHOICE_MS)) {
      if (isElsewhere) session.warn([`${others.join(', ')} cannot hold the copy of ${name} now`])
      return sayReached(session, { ...vm, name }, copy)
    }
    if (copy === undefined || (!isNew && wait.elapsedMs - last.saidMs < PROGRESS_MS)) continue
    session.note(`${name}: ${describeCopy(copy)} (${humanDuration(wait.elapsedMs)})`)
    last.saidMs = wait.elapsedMs
  } while (await wait.again())
  throw wait.timeout(`the copy of ${name}`, `godwit vm show ${name}`)
}

function whyHopeless({ copy, host, hostState, state, why }: VmView, forMs: number): string | undefined {
  if (isHostSilent(hostState)) return `its host ${host} is ${hostState}`
  if (state === 'failed') return `it does not run: ${why}`
  if (copy?.state === 'out-of-sync' && forMs >= (copy.at === '' ? CHOICE_MS : FAULT_MS)) return copy.why
  if (forMs < FAULT_MS) return undefined
  if (copy === undefined) return `its host ${host} makes none for it`
  return state === 'stopped' ? 'it does not run' : undefined
}

/**
 * Returns whether the VM's synchronous copy has the wanted state. A report with another failover mode predates the
 * change, and does not count.
 */
function isReached(copy: CopyMark, isAutomatic: boolean, forMs: number): boolean {
  if ((copy.isAutomatic === true) !== isAutomatic) return false
  if (copy.state === 'armed') return isAutomatic
  return copy.state === 'in-sync' && (!isAutomatic || (copy.since !== undefined && forMs >= CHOICE_MS))
}

async function sayReached(session: Session, { host, name }: VmView, copy: CopyMark): Promise<void> {
  if (copy.state === 'armed')
    return session.noteLast(`${name} is armed: ${copy.at} takes it over if ${host} is lost`)
  session.note(`${name} is in sync: each flushed write is on ${host} and ${copy.at}`)
  if (copy.isAutomatic !== true)
    return session.note(
      `no host takes it over by itself; for that: godwit vm protect ${name} --failover automatic`,
    )
  const { howToArm } = await import('../../features/monitoring/problems/advice.ts')
  session.warn([`${name} is not armed: ${copy.why}. ${howToArm(copy)}`])
}
