/** Waits until a VM that was just created runs. Every failure says that the VM exists. */
import { failureOf, GodwitError } from '../../../protocols/errors.ts'
import type { VmView } from '../../rpc/views.ts'
import { describeIncomplete } from '../../vm/incomplete.ts'
import { isHostSilent } from '../../vm/vm-marks.ts'
import { AWAY_MS, isPeerAway } from './job-poller.ts'
import type { Session } from '../session.ts'
import { ANSWER_MS, Wait } from './wait.ts'

/** A reason for waiting is shown only after this time, because every start passes through several short steps. */
const LASTING_MS = 5_000

/**
 * Polls a new VM until it runs.
 * @throws GodwitError HYPERVISOR if the start fails, DEFERRED if the host is lost, TIMEOUT if the VM is still starting.
 */
export async function untilRunning(
  session: Session,
  id: string,
  bare: string,
  startMs?: number,
): Promise<void> {
  const wait = new Wait(session, session.timeoutMs, startMs)
  let name = bare
  let isAnnounced = false
  let explainedStep = ''
  let reason = { why: '', sinceMs: 0 }
  do {
    const { host, hostState, incomplete, site, slow, state, wanted, why } = await look(
      session,
      id,
      name,
      wait.leftMs,
    )
    name = nameOfCreated(session, { name: bare, site })
    if (isHostSilent(hostState))
      throw new GodwitError({
        code: 'DEFERRED',
        vm: `${site}/${bare}`,
        host: `${site}/${host}`,
        wanted: 'running',
      })
    if (incomplete !== undefined && (state === 'running' || state === 'paused'))
      return session.note(
        `${name} has started early: ${describeIncomplete(incomplete)}; it has no protection until then`,
      )
    if (state === 'running') return
    // A VM that has stopped again ends the wait too, because a container's command may start and finish between two
    // polls.
    if (state === 'stopped' && wanted === 'stopped')
      return session.note(`${name} has stopped again: godwit vm logs ${name}`)
    if (state === 'failed') throw new GodwitError({ code: 'HYPERVISOR', vm: name, why })
    if (why !== reason.why) reason = { why, sinceMs: wait.elapsedMs }
    const isLasting = slow === true || wait.elapsedMs - reason.sinceMs >= LASTING_MS
    const step = `${state} ${slow}`
    if (!isAnnounced) session.note(`${name} is starting on ${host}`)
    isAnnounced = true
    if (why !== '' && isLasting && step !== explainedStep) {
      session.note(`${name} does not run yet: ${why}`)
      explainedStep = step
    }
  } while (await wait.again())
  const next = `godwit vm show ${name}`
  session.note(`${name} was created and is still starting: ${next}`)
  throw wait.timeout(`the start of ${name}`, next)
}

/**
 * Returns the VM's name for messages. With --site or --host it includes the site, because the operator's site may have
 * a VM of the same name.
 */
export const nameOfCreated = (session: Session, { name, site }: Pick<VmView, 'name' | 'site'>): string =>
  isSentAway(session) ? `${site}/${name}` : name

const isSentAway = (session: Session): boolean => (session.text('site') ?? session.text('host')) !== undefined

/** Fetches the VM, and retries while the peer restarts. */
async function look(session: Session, id: string, name: string, leftMs: number): Promise<VmView> {
  const wait = new Wait(session, Math.min(leftMs, AWAY_MS))
  for (let wasAway = false; ; wasAway = true) {
    try {
      return (await session.get('vm.show', { name: id }, ANSWER_MS)).vm
    } catch (error) {
      const failure = failureOf(error)
      // A peer that has just restarted may not have applied its log yet.
      if (!isPeerAway(failure) && !(wasAway && failure.code === 'NOT_FOUND')) throw error
      if (failure.code === 'STOPPING') session.close()
      wait.report(`${name} was created; the peer does not answer. Waiting for it.`)
      const known = {
        meanwhile: `${name} was created, and its host starts it`,
        check: `godwit vm show ${isSentAway(session) ? id : name}`,
      }
      if (!(await wait.pause()))
        throw failure.code === 'DAEMON_UNREACHABLE' ? new GodwitError({ ...failure, ...known }) : error
    }
  }
}
