/**
 * Notices that the server of a copy is dead or hangs, also under a guest that writes nothing. QEMU reports neither, and would hold up the
 * guest for any question that it passed on. So the peer itself connects, waits for NBD's greeting, and leaves.
 *
 * A server that greets may take much longer for a write: its host is busy, not gone.
 */
import { connect } from 'node:net'

const ASK_MS = 500
/** The guest may have been waiting for this many intervals, 2 s. They are counted, so that a peer that was held up blames no server. */
const SILENT_MAX = 4
/** The client's flags (fixed newstyle), and the option NBD_OPT_ABORT. Without them the server logs an error. */
const GOODBYE = Buffer.from('\0\0\0\x01IHAVEOPT\0\0\0\x02\0\0\0\0', 'latin1')

type Server = { readonly host: string; readonly port: number }

/** Until `signal` aborts. @returns Resolves at the first greeting, and never without one. */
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
