/** The clock for a command that runs code of the peer in its own process. */
import type { Clock } from '../../../protocols/clock.ts'

export const CLOCK: Clock = {
  nowMs: () => performance.now(),
  wallMs: () => Date.now(),
  after(delayMs, run) {
    const timer = setTimeout(run, delayMs)
    return { cancel: () => clearTimeout(timer) }
  },
}
