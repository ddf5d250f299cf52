/**
 * Lets the periodic work of a process share its wake-ups. An idle peer has some dozen tasks that each do almost nothing, so that waking
 * up for each of them alone would cost more than their work. All their pauses therefore end on a common beat.
 */
import type { Timer } from './clock.ts'

const BEAT_MS = 250

/**
 * Shortens a pause so that it ends on a beat, the common tick of the process's periodic work. A task that runs on the
 * beat thus keeps its period. A pause that is no whole number of beats stays as it is.
 */
export function endingOnBeat(pauseMs: number): number {
  if (pauseMs < BEAT_MS || pauseMs % BEAT_MS !== 0) return pauseMs
  // Node's timers count the whole milliseconds of this clock, so all that are due on one beat run in the same turn.
  const nowMs = Number(process.hrtime.bigint() / 1_000_000n)
  return pauseMs - (nowMs % BEAT_MS)
}

/** Takes the place of `setInterval` in adapters. It does not keep the process alive. */
export function everyOnBeat(pauseMs: number, run: () => void): Timer {
  const next = (): void => {
    timer = setTimeout(next, endingOnBeat(pauseMs)).unref()
    run()
  }
  let timer = setTimeout(next, endingOnBeat(pauseMs)).unref()
  return { cancel: () => clearTimeout(timer) }
}
