/** The errors of messages and requests between peers. */
import { span } from '../wording/amounts.ts'
import type { Cause } from '../causes.ts'
import { row } from './row.ts'

export const PEER_ERRORS = {
  FRAME_INVALID: row<{ at: string; expected: string }>({
    retry: false,
    exit: 1,
    say: (f) => `invalid message: ${f.at} is not ${f.expected}`,
  }),
  FRAME_TOO_LARGE: row<{ bytes: number; bytesMax: number }>({
    retry: false,
    exit: 1,
    say: (f) => `${f.bytes} bytes are more than the limit of ${f.bytesMax}`,
  }),
  /**
   * `tried` lists the addresses of a join listener, each with its port and what happened there. `effect` tells whether
   * the request to the peer may have taken effect, and `check` is a command that shows whether it did.
   */
  PEER_UNREACHABLE: row<{
    peer: string
    afterMs: number
    tried?: string[]
    effect?: 'none' | 'unknown'
    check?: string
    next?: string
  }>({
    retry: true,
    exit: 5,
    say: (f) => {
      if (Array.isArray(f.tried))
        return `the peer that issued the token cannot be reached: ${f.tried.join('; ')}`
      if (f.effect === 'unknown')
        return `${f.peer} fell silent before it answered; the command may have been carried out`
      const silent = f.afterMs < QUICK_MS ? 'is not connected' : `did not answer within ${span(f.afterMs)}`
      return `${f.peer} ${silent}${f.effect === 'none' ? '; nothing was changed or recorded' : ''}`
    },
    next: (f) => {
      if (f.next !== undefined) return f.next
      if (Array.isArray(f.tried))
        return 'on that peer: godwit doctor; it must run, and its firewall must let this host connect to that port'
      if (f.effect === 'unknown') return `${f.check ?? 'godwit status'}, before you repeat the command`
      if (f.peer.startsWith('site ')) return 'the same command when it is back: godwit site list'
      return f.effect === 'none'
        ? `the same command when it is back: godwit peer show ${f.peer}`
        : 'godwit peer list'
    },
  }),
  PEER_BUSY: row<{ peer: string; what: string }>({
    retry: true,
    exit: 1,
    say: (f) => `${f.peer} is busy: too many ${f.what}`,
  }),
  TIMEOUT: row<{ what: string; afterMs: number; next?: string; cause?: Cause }>({
    retry: true,
    exit: 5,
    say: (f) => `${f.what} did not finish within ${span(f.afterMs)}`,
    next: (f) => f.next,
  }),
}

/** No timeout for a peer is shorter than this, so a quicker failure means that the connection failed. */
const QUICK_MS = 500
