/**
 * Measures for how long the event loop could not answer, without waking an idle process. Node's `monitorEventLoopDelay` is only as exact
 * as its timer is frequent, and fifty wake-ups a second would be a large part of the CPU of an idle peer.
 *
 * An immediate that is not referenced runs once in each turn of the loop, but causes no turn. The time between two of them, less the
 * time for which the loop has waited for events, is the length of the turn.
 *
 * The histogram gets the longest turn of each period of the probe. Otherwise thousands of short turns would hide a long one.
 */
import { createHistogram } from 'node:perf_hooks'
import { endingOnBeat } from '../../protocols/beat.ts'

/**
 * The interval of the probe timer. If the process is stopped or gets no CPU while it waits for events, only a late
 * timer shows that. Such delays are measured with this resolution.
 */
const PROBE_MS = 250
const MINUTE_MS = 60_000
const MINUTES_KEPT = 5

export class LoopDelays {
  /** The histogram counts in microseconds. */
  readonly #sinceTaken = createHistogram({ figures: 2 })
  /** The longest event-loop delay of each of the last whole minutes, and that of the present minute. */
  #pastMinutesMs: number[] = []
  #thisMinuteMs = 0
  #minuteEndsMs = performance.now() + MINUTE_MS
  #busyMs = busyMs()
  #probeDueMs = 0
  #thisPeriodMs = 0

  constructor() {
    setImmediate(this.#endTurn).unref()
    this.#setProbe()
  }

  /** Returns the delays since the last call, in seconds. */
  take(): { mean: number; p99: number; max: number } {
    this.#endPeriod()
    const delays = this.#sinceTaken
    const mean = delays.count === 0 ? 0 : delays.mean
    const taken = { mean: mean / 1e6, p99: delays.percentile(99) / 1e6, max: delays.max / 1e6 }
    delays.reset()
    return taken
  }

  /**
   * Returns the longest delay of the event loop in this minute and the five before. Unlike the result of `take`, it is
   * the same for each reader.
   */
  longestSeconds(): number {
    return Math.max(this.#thisMinuteMs, ...this.#pastMinutesMs) / 1_000
  }

  readonly #endTurn = (): void => {
    const before = this.#busyMs
    this.#busyMs = busyMs()
    this.#record(this.#busyMs - before)
    setImmediate(this.#endTurn).unref()
  }

  readonly #probe = (): void => {
    const nowMs = performance.now()
    if (nowMs >= this.#minuteEndsMs) {
      this.#pastMinutesMs = [...this.#pastMinutesMs, this.#thisMinuteMs].slice(-MINUTES_KEPT)
      this.#thisMinuteMs = 0
      this.#minuteEndsMs = nowMs + MINUTE_MS
    }
    this.#record(nowMs - this.#probeDueMs)
    this.#endPeriod()
    this.#setProbe()
  }

  #setProbe(): void {
    const pauseMs = endingOnBeat(PROBE_MS)
    this.#probeDueMs = performance.now() + pauseMs
    setTimeout(this.#probe, pauseMs).unref()
  }

  #endPeriod(): void {
    if (this.#thisPeriodMs > 0) this.#sinceTaken.record(Math.ceil(1_000 * this.#thisPeriodMs))
    this.#thisPeriodMs = 0
  }

  #record(delayMs: number): void {
    this.#thisPeriodMs = Math.max(this.#thisPeriodMs, delayMs)
    this.#thisMinuteMs = Math.max(this.#thisMinuteMs, delayMs)
  }
}

/** Returns the total time for which the event loop has been busy since the process started. */
const busyMs = (): number => performance.now() - performance.nodeTiming.idleTime
