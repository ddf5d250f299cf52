/** The clock port on this machine's clocks and timers. */
import { uptime } from 'node:os'
import { endingOnBeat } from '../../protocols/beat.ts'
import type { Clock, Timer } from '../../protocols/clock.ts'
import type { Log } from './log.ts'

/** A suspend of the machine shows as a step of the wall clock. This is the smallest step that triggers a check. */
const STEP_MS_MIN = 100
/** The time since boot is read at least this often, because setting the wall clock back could hide a suspend. */
const SUSPEND_CHECK_MS = 1_000

/**
 * Creates the real clock. Its monotonic time counts from boot, so it advances during a suspend, unlike Node's own
 * clocks.
 */
export function systemClock(log?: Log): Clock {
  // os.uptime() has a resolution of 10 ms; performance.now() fills in between.
  let base = uptime() * 1_000 - performance.now()
  let last = 0
  let checked = { runningMs: 0, wallAheadMs: 0 }
  return {
    nowMs() {
      const runningMs = performance.now()
      const wallAheadMs = Date.now() - runningMs
      // The check for a suspend of this machine runs only at intervals or after the wall clock has jumped, because
      // os.uptime() reads a file, which is too slow for every call.
      if (
        Math.abs(wallAheadMs - checked.wallAheadMs) >= STEP_MS_MIN ||
        runningMs - checked.runningMs >= SUSPEND_CHECK_MS
      ) {
        checked = { runningMs, wallAheadMs }
        const booted = uptime() * 1_000
        const byMs = Math.round(booted - base - runningMs)
        if (Math.abs(byMs) > 1_000) {
          log?.warn({ byMs }, 'this machine was suspended')
          base = booted - runningMs
        }
      }
      last = Math.max(last, base + runningMs)
      return last
    },
    wallMs: () => Date.now(),
    endingOnBeat,
    after(delayMs, run) {
      if (delayMs <= 0) return nextTurn(run)
      const timer = setTimeout(run, Math.min(delayMs, 2 ** 31 - 1))
      return { cancel: () => clearTimeout(timer) }
    },
  }
}

/** Runs a callback in the next turn of the event loop. `setTimeout` would wait for 1 ms. */
function nextTurn(run: () => void): Timer {
  const immediate = setImmediate(run)
  return { cancel: () => clearImmediate(immediate) }
}
