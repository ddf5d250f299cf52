/**
 * Detects that a copy's NBD server is dead or hung, even while the guest writes nothing. QEMU reports neither case, and
 * any probe through QEMU would stall the guest. So the peer itself connects, waits for the NBD greeting, and
 * disconnects.
 *
 * A server that sends its greeting counts as alive even if its writes are slow, because its host is only busy.
 */
import { connect } from 'node:net'

const ASK_MS = 500
/**
 * The number of silent intervals after which the NBD server of a synchronous copy counts as lost. The guest may stall
 * for that long, 2 s. Intervals are counted instead of time, so that a stalled peer does not blame the server.
 */
const SILENT_MAX = 4
/** The client's flags (fixed newstyle), and the option NBD_OPT_ABORT. Without them the server logs an error. */
const GOODBYE = Buffer.from('\0\0\0\x01IHAVEOPT\0\0\0\x02\0\0\0\0', 'latin1')

type Server = { readonly host: string; readonly port: number }

/**
 * Probes a copy's server until `signal` aborts, and calls `lost` if the server is gone. The result resolves at the
 * first greeting, and stays pending without a greeting.
 */
export function watchServer(
  { host, port }: Server,
  signal: AbortSignal,
  lost: (why: string) => void,
): Promise<void> {
  const greeted = Promise.withResolvers<void>()
  let silent = 0
  const ask = (): void => {
    if (++silent >= SILENT_MAX) return lost('its copy does not answer')
    const socket = connect({ host, port, timeout: SILENT_MAX * ASK_MS }).unref()
    socket.on('timeout', () => socket.destroy())
    socket.on('error', ({ code }: NodeJS.ErrnoException) => {
      if (code === 'ECONNREFUSED' && !signal.aborted) lost('its copy is closed')
    })
    socket.once('data', () => {
      silent = 0
      socket.end(GOODBYE)
      greeted.resolve()
    })
  }
  const timer = setInterval(ask, ASK_MS).unref()
  signal.addEventListener('abort', () => clearInterval(timer))
  ask()
  return greeted.promise
}
