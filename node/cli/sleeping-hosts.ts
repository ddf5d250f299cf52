/** Keeps a sleeping host from failing a dry run, because the real command would wake it. */
import { failureOf } from '../../protocols/errors.ts'
import type { Session } from './session.ts'

/** Returns the exit status 0 if a dry run has met a sleeping host, and throws any other error again. */
export async function unlessAsleep(session: Session, error: unknown): Promise<number> {
  const failure = failureOf(error)
  if (failure.code !== 'HOST_ASLEEP' || !session.has('dryRun')) throw error
  await session.print('sleep-plan', 'peer.wake', { name: failure.peer, dryRun: true })
  session.warn([`${failure.peer} would be woken; the checks that need it awake were not made`])
  return 0
}
