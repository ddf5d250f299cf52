/**
 * Waits for a VM to start or shut down for as long as `--timeout` says. A peer of any version gives up on one request after 60 or 90 s,
 * and goes on with the work, so the command asks again.
 */
import { type Failure, GodwitError } from '../../../protocols/errors.ts'
import type { Answered } from '../../endpoints/control/client.ts'
import type { Session } from '../session.ts'
import type { Method } from '../../rpc/operations.ts'

type Timeout = Extract<Failure, { code: 'TIMEOUT' }>

/**
 * Only a timeout of at least this length is retried. A shorter one comes from a step before the wait, such as a Raft
 * proposal, and a retry would hide that failure.
 */
const PEER_WAIT_MS_MIN = 60_000

/**
 * Repeats a long request until the command's timeout.
 * @throws GodwitError as `Session.ask` does. A TIMEOUT names what the peer waited for, and the total time.
 */
export async function askUntilTimeout(
  session: Session,
  { method, params, ifSlow }: { method: Method; params: object; ifSlow: string | undefined },
): Promise<Answered> {
  let first: Timeout | undefined
  let leftMs = session.timeoutMs
  for (;;) {
    try {
      return await session.ask(method, params, leftMs, first === undefined ? ifSlow : undefined)
    } catch (error) {
      if (!(error instanceof GodwitError) || error.failure.code !== 'TIMEOUT') throw error
      if (error.failure.afterMs < Math.min(leftMs, PEER_WAIT_MS_MIN)) throw error
      first ??= error.failure
      leftMs -= error.failure.afterMs
      if (leftMs <= 0) throw new GodwitError({ ...first, afterMs: session.timeoutMs })
    }
  }
}
