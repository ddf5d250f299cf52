/** Port: time and random numbers, which cores never read by themselves. */
export type Timer = { cancel(): void }

export type Clock = {
  /** Milliseconds since the machine booted, suspend included. Never goes back; rules and leases use it. */
  nowMs(): number
  /** Whole milliseconds since 1970 by the wall clock: for people and records, never for safety decisions. */
  wallMs(): number
  /**
   * Runs `run` once, after at least `delayMs`; with 0, after everything that has arrived by now. A cancelled timer
   * never runs.
   */
  after(delayMs: number, run: () => void): Timer
  /** Shortens the pause of periodic work a little, so that it ends together with that of other such work (beat.ts). */
  endingOnBeat?(pauseMs: number): number
}

/**
 * Returns the pause that periodic work takes on this clock. A clock that does not align the wake-ups of such work
 * (beat.ts) leaves the pause as it is.
 */
export const periodicPauseMs = (clock: Clock, pauseMs: number): number =>
  clock.endingOnBeat?.(pauseMs) ?? pauseMs

/** Returns a random number in [0, 1). The simulator uses a seeded generator. */
export type Dice = () => number
