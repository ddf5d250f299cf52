/**
 * Advances the clock of a Raft core with one timer. The timer sleeps until a tick can change anything (`dueInTicks`):
 * indefinitely in a sole voter or a non-voting member. Skipped ticks are counted before the core gets its next event.
 *
 * A process that was suspended gets its late timer before the messages that arrived meanwhile. Those messages must be
 * processed first, or the peer would start an election although the leader's heartbeat is already there. The ticker
 * defers the timer for LATE_MS at most, so that a process which is never idle still sends its heartbeats.
 */
import type { Clock, Timer } from '../../../protocols/clock.ts'
import { HEARTBEAT_TICKS, TICK_MS } from '../../../protocols/limits.ts'
import { Tasks } from '../../base/tasks.ts'

/** A timer that is later than this is late because the process was suspended, not because the host is busy. */
const LATE_MS = (HEARTBEAT_TICKS * TICK_MS) / 2

export type Ticked = {
  /** Returns the number of ticks until a tick can change anything: at least 1, or Infinity. */
  due(): number
  tick(count: number): void
}

export class Ticker {
  readonly #clock: Clock
  readonly #core: Ticked
  /** The Raft core's ticks have been counted up to this time. */
  #countedMs: number
  #timer: Timer | undefined
  #wakesMs = Infinity
  /** The time since which a due tick has been deferred, if one is deferred. */
  #deferredMs: number | undefined
  /** The owner of the timers. It is undefined until `start`. */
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

  /** Delivers the skipped ticks before an event, but leaves the due tick to the timer. */
  catchUp(): void {
    const passed = this.#passed()
    if (passed === 0) return
    const skipped = Math.min(passed, this.#core.due() - 1)
    const nowMs = this.#clock.nowMs()
    this.#deferredMs = skipped < passed ? (this.#deferredMs ?? nowMs) : undefined
    // The due tick is deferred by one more tick, so that the event is processed first.
    const isDeferred = this.#deferredMs !== undefined && nowMs - this.#deferredMs < LATE_MS
    this.#countedMs = isDeferred ? nowMs : this.#countedMs + skipped * TICK_MS
    if (skipped > 0) this.#core.tick(skipped)
  }

  /**
   * Sets the timer for the next due tick, after each event. An earlier timer is kept, because firing early does no
   * harm.
   */
  sleep(): void {
    if (this.#tasks === undefined) return
    const wakesMs = this.#countedMs + this.#core.due() * TICK_MS
    if (wakesMs < this.#wakesMs) this.#wakeAt(wakesMs)
  }

  #wakeAt(wakesMs: number, mayDefer = true): void {
    this.#timer?.cancel()
    this.#wakesMs = wakesMs
    // The delay is rounded up, because a timer that fires a fraction of a millisecond early would only be set again.
    const delayMs = Math.max(0, Math.ceil(wakesMs - this.#clock.nowMs()))
    this.#timer = this.#tasks?.after(delayMs, () => this.#wake(wakesMs, mayDefer))
  }

  #wake(wantedMs: number, mayDefer: boolean): void {
    // A late timer yields to waiting messages only once, because on a slow host every timer is late.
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
   * Returns the whole ticks since the Raft core's clock was last advanced. It corrects floating-point rounding, which
   * could lose the tick that `sleep` has just waited for, so that the timer would be set for the same moment again.
   */
  #passed(): number {
    const nowMs = this.#clock.nowMs()
    const whole = Math.max(0, Math.floor((nowMs - this.#countedMs) / TICK_MS))
    return this.#countedMs + (whole + 1) * TICK_MS <= nowMs ? whole + 1 : whole
  }
}
