/**
 * Advances the clock of a Raft core with one timer. The timer sleeps until a tick can change anything (`dueInTicks`):
 * for ever in a sole voter, or a member without a vote. Skipped ticks are counted before the core gets its next event.
 *
 * A process that was suspended finds its timer late, and the messages that arrived meanwhile behind it. Those messages
 * come first: otherwise it would start an election although the leader's heartbeat is already there. It defers the
 * timer for LATE_MS at most, so that a process which is never idle still sends its heartbeats.
 */
import type { Clock, Timer } from '../../../protocols/clock.ts'
import { HEARTBEAT_TICKS, TICK_MS } from '../../../protocols/limits.ts'
import { Tasks } from '../../base/tasks.ts'

/** A timer that is later than this is late because the process was suspended, not because the host is busy. */
const LATE_MS = (HEARTBEAT_TICKS * TICK_MS) / 2

export type Ticked = {
  /** Ticks until the next one that can change anything: at least 1, or Infinity. */
  due(): number
  tick(count: number): void
}

export class Ticker {
  readonly #clock: Clock
  readonly #core: Ticked
  /** The core has counted ticks up to this time. */
  #countedMs: number
  #timer: Timer | undefined
  #wakesMs = Infinity
  /** Since when a due tick is deferred. */
  #deferredMs: number | undefined
  /** From `start` on. */
  #tasks: Tasks | undefined

  constructor(clock: Clock, core: Ticked) {
    this.#clock = clock
    this.#core = core
    this.#countedMs = clock.nowMs()
  }

  start(): void {
    this.#tasks = new Tasks(this.#clock)
    this.#countedMs = this.#clock.nowMs()
    this.sleep()
  }

  stop(): void {
    this.#tasks?.stop()
  }

  /** Called before each event: counts the skipped ticks, but leaves the due one to the timer. */
  catchUp(): void {
    const passed = this.#passed()
    if (passed === 0) return
    const skipped = Math.min(passed, this.#core.due() - 1)
    const nowMs = this.#clock.nowMs()
    this.#deferredMs = skipped < passed ? (this.#deferredMs ?? nowMs) : undefined
    // The due tick is deferred by one more, so that the event comes first.
    const isDeferred = this.#deferredMs !== undefined && nowMs - this.#deferredMs < LATE_MS
    this.#countedMs = isDeferred ? nowMs : this.#countedMs + skipped * TICK_MS
    if (skipped > 0) this.#core.tick(skipped)
  }

  /** Called after each event. A timer that is too early stays: it finds nothing to do. */
  sleep(): void {
    if (this.#tasks === undefined) return
    const wakesMs = this.#countedMs + this.#core.due() * TICK_MS
    if (wakesMs < this.#wakesMs) this.#wakeAt(wakesMs)
  }

  #wakeAt(wakesMs: number, mayDefer = true): void {
    this.#timer?.cancel()
    this.#wakesMs = wakesMs
    // Rounded up: a timer that fires a fraction of a millisecond early would only be set again.
    const delayMs = Math.max(0, Math.ceil(wakesMs - this.#clock.nowMs()))
    this.#timer = this.#tasks?.after(delayMs, () => this.#wake(wakesMs, mayDefer))
  }

  #wake(wantedMs: number, mayDefer: boolean): void {
    // Only once: on a slow host every timer is late.
    if (mayDefer && this.#clock.nowMs() - wantedMs >= LATE_MS) return this.#wakeAt(this.#clock.nowMs(), false)
    this.#timer = undefined
    this.#wakesMs = Infinity
    const passed = this.#passed()
    this.#countedMs += passed * TICK_MS
    if (passed > 0) {
      this.#deferredMs = undefined
      this.#core.tick(passed)
    }
    this.sleep()
  }

  /**
   * Whole ticks since the core last counted. When the quotient is rounded down by its last bit, the tick for which
   * `sleep` has just waited would be missing, and the timer would be set again for the same moment.
   */
  #passed(): number {
    const nowMs = this.#clock.nowMs()
    const whole = Math.max(0, Math.floor((nowMs - this.#countedMs) / TICK_MS))
    return this.#countedMs + (whole + 1) * TICK_MS <= nowMs ? whole + 1 : whole
  }
}
