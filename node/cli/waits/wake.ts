/** Wakes the host that a request needs, and waits until the request can be repeated. */
import type { Failure } from '../../../protocols/errors.ts'
import { failureOfJob } from '../failures.ts'
import { JobPoller } from './job-poller.ts'
import type { Session } from '../session.ts'
import { ANSWER_MS, Wait } from './wait.ts'

/** The largest allowed `sleep.timeoutSeconds`. The wake job itself fails after the timeout that its host has configured. */
const WAKE_MS = 3_600_000
/** How long this peer may take to see the host alive, after the host's own site has seen it. */
const HEARD_MS = 10_000

/**
 * Wakes the host that a HOST_ASLEEP failure names.
 * @throws Refused if the host does not wake; GodwitError TIMEOUT.
 */
export async function wakeFor(
  session: Session,
  { peer, vm }: Failure & { code: 'HOST_ASLEEP' },
): Promise<void> {
  const { job: id } = await session.get('peer.wake', { name: peer, why: `${vm} needs it` }, ANSWER_MS)
  session.note(`${vm} needs ${peer}, which is asleep: waking it (job ${id})`)
  const poller = new JobPoller(session, id, {}, (text) => session.note(text))
  const wait = new Wait(session, session.timeoutOr(WAKE_MS))
  for (;;) {
    const job = await poller.look()
    if (job?.state === 'done') break
    if (job !== undefined && job.state !== 'running') throw failureOfJob(job)
    if (!(await wait.again()))
      throw wait.timeout(`the wake of ${peer}`, `godwit job watch ${id}, then the same command`)
  }
  const heard = new Wait(session, HEARD_MS)
  while ((await session.get('peer.show', { name: peer }, ANSWER_MS)).state !== 'alive')
    if (!(await heard.again())) break
  session.note(`${peer} is awake`)
}
