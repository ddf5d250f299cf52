/**
 * A `Life` is one run of a peer's process, from start to crash. It has the process's clock, and every event for the
 * process passes through it. A paused process (SIGSTOP, a host without CPU time) later handles the events that arrived
 * meanwhile, in order. A dead process handles nothing.
 */
import type { Clock, Timer } from '../protocols/clock.ts'
import type { World } from './world.ts'

export type ClockFaults = {
  /** Rate of this clock against virtual time, minus one: 0.01 runs 1 % fast. */
  readonly drift?: number
  /** Offset of the wall clock. */
  readonly wallSkewMs?: number
}

/** The wall time at which a simulation starts, 2027-01-15. The date is arbitrary. */
export const WALL_START_MS = 1_800_000_000_000

export class Life {
  readonly clock: Clock
  /** Converts a reading of this process's clock to the world's virtual time. */
  readonly worldMs: (nowMs: number) => number
  /**
   * If set, the process is short of CPU time. Each event is delayed by the time that this function returns, and events
   * stay in order.
   */
  lagMs: (() => number) | undefined
  readonly #world: World
  /**
   * The callbacks of pending timers. They are not kept in the world's queue, where a timer of hours would keep all of a
   * dead peer in memory.
   */
  readonly #timers = new Map<number, () => void>()
  #timersMade = 0
  #alive = true
  #jumpedMs = 0
  #lagging = 0
  #busyUntilMs = 0
  #late: (() => void)[] | undefined

  constructor(world: World, { drift = 0, wallSkewMs = 0 }: ClockFaults = {}) {
    this.#world = world
    const bootMs = world.nowMs
    this.worldMs = (nowMs) => bootMs + nowMs / (1 + drift)
    this.clock = {
      // The result is rounded to whole microseconds, like the world's time, because subtracting two times leaves a
      // floating-point error.
      nowMs: () => Math.round((world.nowMs - bootMs) * (1 + drift) * 1_000) / 1_000,
      wallMs: () => Math.floor(WALL_START_MS + wallSkewMs + this.#jumpedMs + world.nowMs * (1 + drift)),
      after: (delayMs, run) => this.#after(delayMs / (1 + drift), run),
    }
  }

  get alive(): boolean {
    return this.#alive
  }

  /** Runs `run` in this process: now, when the process resumes, or never. */
  run(run: () => void): void {
    if (this.lagMs === undefined && this.#lagging === 0) return this.#handle(run)
    this.#lagging++
    this.#busyUntilMs = Math.max(this.#busyUntilMs, this.#world.nowMs + (this.lagMs?.() ?? 0))
    this.#world.at(this.#busyUntilMs, () => {
      this.#lagging--
      this.#handle(run)
    })
  }

  #handle(run: () => void): void {
    if (!this.#alive) return
    if (this.#late === undefined) run()
    else this.#late.push(run)
  }

  /** Sets the wall clock forward, or back. */
  jump(ms: number): void {
    this.#jumpedMs += ms
  }

  pause(): void {
    if (this.#alive) this.#late ??= []
  }

  resume(): void {
    const late = this.#late ?? []
    this.#late = undefined
    // Each delayed callback runs as an event of its own, so that checkers run in between.
    for (const run of late) this.#world.after(0, () => this.#handle(run))
  }

  end(): void {
    this.#alive = false
    this.#timers.clear()
    this.#late = undefined
  }

  #after(delayMs: number, run: () => void): Timer {
    const id = ++this.#timersMade
    if (this.#alive) this.#timers.set(id, run)
    const timer = this.#world.after(delayMs, () => this.run(() => this.#take(id)?.()))
    return {
      cancel: () => {
        this.#timers.delete(id)
        timer.cancel()
      },
    }
  }

  #take(id: number): (() => void) | undefined {
    const run = this.#timers.get(id)
    this.#timers.delete(id)
    return run
  }
}
