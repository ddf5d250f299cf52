/**
 * Opens a stream to a guest. An ordinary API request gets a ticket, and the stream then reaches the host through the
 * local peer.
 */
import { decodeFailure } from '../../../protocols/failure.ts'
import { GodwitError } from '../../../protocols/errors.ts'
import type { GuestControl, GuestStream } from '../../../protocols/guest/stream.ts'
import { VERSION } from '../../base/version.ts'
import type { Session } from '../session.ts'
import { locate } from '../socket-path.ts'
import type { Answer } from '../../rpc/operations.ts'

export type Ticket = Answer<'vm.console'>

type Events = {
  data(bytes: Uint8Array, isError: boolean): void
  drained?(): void
  ended?(): void
  control?(message: GuestControl): void
  /** Called when the host reports the failure for which it ends the stream. */
  failed?(failure: GodwitError): void
  /** Called once when the stream closes. `failure` is the host's reason, or undefined if a connection was lost. */
  closed(failure: GodwitError | undefined): void
}

const ANSWER_MS = 15_000

/** The codes of transient failures, which are worth a retry. */
export const PASSING: ReadonlySet<string> = new Set([
  'DAEMON_UNREACHABLE',
  'STOPPING',
  'TIMEOUT',
  'PEER_UNREACHABLE',
  'PEER_BUSY',
  'NO_LEADER',
  'IO',
])
/** How long NOT_FOUND is retried. A VM that moves to another site is unknown until that site has published it. */
const UNKNOWN_MS_MAX = 60_000

/** Returns whether a VM that became unreachable at `lostMs` may still answer again after the failure `code`. */
export const mayReturn = (code: string, lostMs: number, nowMs: number): boolean =>
  PASSING.has(code) || (code === 'NOT_FOUND' && nowMs < lostMs + UNKNOWN_MS_MAX)

export function askForTicket<
  M extends 'vm.console' | 'vm.screen' | 'vm.exec' | 'vm.cp' | 'vm.files' | 'vm.forward' | 'backup.files',
>(session: Session, method: M, params: object): Promise<Answer<M>> {
  const { SUDO_USER, USER } = session.io.env
  const by = (SUDO_USER || USER || '').slice(0, 64)
  return session.get(method, { name: session.words['vm'], ...(by !== '' && { by }), ...params })
}

/**
 * Returns the id of the command's VM for later requests, because `site/name` is wrong after a move. Falls back to the
 * name if the lookup fails.
 */
export function lastingName(session: Session): Promise<string> {
  const name = session.word('vm')
  return session.get('vm.show', { name }, ANSWER_MS).then(
    ({ vm }) => vm.id,
    () => name,
  )
}

export async function visit(
  session: Session,
  { mayBeBooting, peer, ticket }: Ticket,
  events: Events,
): Promise<GuestStream> {
  const { openGuestStream } = await import('../../endpoints/control/stream-client.ts')
  const { socket } = await locate(session.flags, session.io)
  let failure: GodwitError | undefined
  return openGuestStream(
    { socket, version: VERSION, params: { peer, ticket }, timeoutMs: ANSWER_MS },
    {
      data: (bytes, isError) => events.data(bytes, isError),
      drained: () => events.drained?.(),
      ended: () => events.ended?.(),
      control(message) {
        if (message.kind !== 'bye') return events.control?.(message)
        const told = decodeFailure(message.failure)
        // These two reasons advise installing the agent, which a booting guest may just not have started yet.
        const lacksAgent = told.code === 'GUEST_UNREACHABLE' && ['silent', 'no-address'].includes(told.why)
        failure = new GodwitError(lacksAgent && mayBeBooting ? { ...told, mayBeBooting } : told)
        events.failed?.(failure)
      },
      closed: () => events.closed(failure),
    },
  )
}

/**
 * Returns the error for a stream that closed without a reason. It probes the local peer to tell whether that peer or
 * the VM's host was lost.
 */
export async function lostPeer(session: Session, { host }: Ticket): Promise<GodwitError> {
  try {
    // `job.list` serves as the probe, because the local peer answers it without asking other peers.
    await session.ask('job.list', {}, 2_000)
    return new GodwitError({ code: 'PEER_UNREACHABLE', peer: host, afterMs: 0 })
  } catch (error) {
    return asFailure(error)
  }
}

/**
 * Returns `error` if it is a GodwitError.
 * @throws any other error, which is a bug.
 */
export function asFailure(error: unknown): GodwitError {
  if (error instanceof GodwitError) return error
  throw error
}

/** Waits for Ctrl-C, or for a signal that stops this process. */
export async function untilInterrupted({ io }: Session): Promise<void> {
  const interrupted = Promise.withResolvers<void>()
  const ignore = io.onInterrupt(() => interrupted.resolve())
  await Promise.race([interrupted.promise, io.stopped()])
  ignore()
}
