/**
 * Runs the loops of all features. A loop is a row that says where it runs, what is due, and what one pass does.
 *
 *   idle ── due ──▶ delayMs ── still due ──▶ pass ─┬─ ends ─────────────────────────────────────▶ idle
 *                                                  ├─ fails ──▶ retryMs ─────────────────────────▶ idle
 *                                                  └─ returns { restMs } ──▶ that, or a change ──▶ idle
 *
 * Invariants: each key has one pass at a time. No pass starts before the peer is ready, or after it has lost the loop's leadership.
 * A pass in progress then runs to its end, because its proposal may be undecided. A bug fails only its pass.
 */
import type { Clock, Timer } from '../../protocols/clock.ts'
import { describeFailure, type Failure } from '../../protocols/errors.ts'
import { withoutSecrets } from '../../protocols/url-secrets.ts'
import type { Bugs } from '../base/events/bugs.ts'
import { attemptIsolated, type Routine, routineOf, type Runner, sleep, spawn } from '../base/routine.ts'
import { Tasks } from '../base/tasks.ts'

export type Loop<C> = {
  /** The name of the loop in `godwit doctor` and in the metrics. */
  readonly name: string
  readonly on: 'every-peer' | 'site-leader' | 'mesh-leader'
  /** Whether the loop continues on a peer that was removed from its mesh, to serve the guests that still run there. */
  readonly outlastsRemoval?: true
  /**
   * Returns whether the loop has work, or a list of keys that each need their own calls of `run`. It is called after
   * each change of replicated state or of a guest, after each `run` and every LOOK_MS, so it must be cheap. A loop that
   * watches the time stays due.
   */
  readonly due: (context: C) => boolean | readonly string[]
  /** The pause before each pass of the background loop. */
  readonly delayMs: number | ((context: C, key: string) => number)
  /** The additional pause after a pass (one call of this loop's `run`) has failed. */
  readonly retryMs?: number
  readonly run: (context: C, key: string) => Routine<Rest | void> | Rest | void
  /**
   * Returns whether some work still fails. A loop needs this if its work has its own backoff, and so is not due between
   * attempts.
   */
  readonly isFailing?: (context: C) => boolean
  /**
   * Clears the state that the loop has kept between its passes. It is called when this peer loses the leadership or
   * stops.
   */
  readonly end?: (context: C) => void
}

/**
 * The result of one run of a background loop that has nothing to do until the next change, or until `restMs` has
 * passed.
 */
export type Rest = {
  readonly restMs: number
  /**
   * The failure of background work that the loop's passes have spawned and retry themselves. It is recorded like the
   * failure of a pass.
   */
  readonly failure?: Failure | undefined
}

/** The last failure of a loop. `atMs` is by the wall clock. */
export type LoopFailure = {
  readonly code: Failure['code']
  readonly why: string
  readonly atMs: number
  /** The number of failed runs of the loop since this peer started. */
  readonly count: number
  /** Whether work that has failed is still to be done. */
  readonly isFailing: boolean
}

type Group = { readonly role: string }
type Peer = {
  readonly agreement: { readonly mesh: Group; readonly site: Group }
  readonly bugs: Pick<Bugs, 'runner'>
  readonly ports: { readonly clock: Clock }
  readonly isReady: () => boolean
  /** Like `isReady`, but also true of a peer that was removed. */
  readonly isStarted: () => boolean
}

export class Loops<C extends Peer> {
  readonly #context: () => C
  readonly #tasks: Tasks
  readonly #loops: RunningLoop<C>[] = []

  constructor(context: () => C, clock: Clock) {
    this.#context = context
    this.#tasks = new Tasks(clock)
  }

  add(rows: readonly Loop<C>[]): void {
    this.#loops.push(...rows.map((row) => new RunningLoop(this.#context(), row)))
    this.update()
  }

  /**
   * Tells all loops that something has changed. Log entries come in batches, so the loops check for work once, at the
   * end of the event loop's turn.
   */
  update(): void {
    this.#tasks.soon('update', 0, () => this.#loops.forEach((loop) => loop.changed()))
    this.#keepLooking()
  }

  /** Tells the named loop of a change that concerns no other loop. */
  wake(name: string): void {
    this.#loops.find(({ row }) => row.name === name)?.changed()
  }

  #keepLooking(): void {
    this.#tasks.soon('look', LOOK_MS, () => {
      for (const loop of this.#loops) loop.look()
      this.#keepLooking()
    })
  }

  stop(): void {
    this.#tasks.stop()
    for (const loop of this.#loops) loop.stop()
  }

  /** Returns the last failure of each loop by the loop's name, or undefined for a loop that has never failed. */
  failures(): Map<string, LoopFailure | undefined> {
    return new Map(this.#loops.map((loop) => [loop.row.name, loop.failure()]))
  }
}

class RunningLoop<C extends Peer> {
  readonly row: Loop<C>
  readonly #context: C
  readonly #runner: Runner
  readonly #busy = new Set<string>()
  readonly #resting = new Map<string, Timer | undefined>()
  readonly #failing = new Map<string, Failure>()
  #last: Omit<LoopFailure, 'isFailing'> | undefined
  #changes = 0
  #wasActive = false

  constructor(context: C, row: Loop<C>) {
    this.row = row
    this.#context = context
    this.#runner = context.bugs.runner(`the loop ${row.name}`)
  }

  changed(): void {
    this.#changes++
    for (const timer of this.#resting.values()) timer?.cancel()
    this.#resting.clear()
    this.look()
  }

  stop(): void {
    this.#runner.stop()
    this.row.end?.(this.#context)
  }

  failure(): LoopFailure | undefined {
    const isFailing = this.#failing.size > 0 || this.row.isFailing?.(this.#context) === true
    return this.#last && { ...this.#last, isFailing }
  }

  look(): void {
    this.#runner.run(this.#startDue(), (outcome) => {
      if (!outcome.ok) this.#noteFailure('', outcome.failure)
    })
  }

  *#startDue(): Routine {
    const due = this.#dueKeys()
    for (const key of this.#failing.keys()) if (!due.includes(key)) this.#failing.delete(key)
    for (const key of due) if (!this.#busy.has(key) && !this.#resting.has(key)) yield* spawn(this.#turn(key))
  }

  *#turn(key: string): Routine {
    const { delayMs, retryMs = 0 } = this.row
    const pauseMs = typeof delayMs === 'number' ? delayMs : delayMs(this.#context, key)
    this.#busy.add(key)
    yield* sleep(pauseMs)
    const changes = this.#changes
    const outcome = yield* attemptIsolated(this.#pass(key))
    const spinMs = pauseMs === 0 ? SPIN_MS : 0
    if (outcome.ok) {
      const { failure, restMs } = outcome.value ?? { restMs: spinMs }
      if (failure === undefined) this.#failing.delete(key)
      else if (failure !== this.#failing.get(key)) this.#noteFailure(key, failure)
      // The loop does not pause if the state changed during its latest run, because that run may have missed the
      // change.
      if (restMs > 0 && changes === this.#changes) this.#rest(key, restMs)
    } else {
      this.#noteFailure(key, outcome.failure)
      yield* sleep(Math.max(retryMs, outcome.failure.code === 'INTERNAL' ? AFTER_BUG_MS : spinMs))
    }
    this.#busy.delete(key)
    this.look()
  }

  *#pass(key: string): Routine<Rest | void> {
    if (!this.#dueKeys().includes(key)) return
    try {
      return yield* routineOf(this.row.run, this.#context, key)
    } finally {
      // A run of the loop that outlasts this peer's leadership may have stored more state, so the loop's `end` hook is
      // called again.
      if (!this.#wasActive) this.row.end?.(this.#context)
    }
  }

  #rest(key: string, restMs: number): void {
    const wake = (): void => {
      this.#resting.delete(key)
      this.look()
    }
    this.#resting.set(key, restMs === Infinity ? undefined : this.#runner.after(restMs, wake))
  }

  #dueKeys(): readonly string[] {
    const { due, end, on, outlastsRemoval } = this.row
    const { agreement, isReady, isStarted } = this.#context
    const group = on === 'mesh-leader' ? agreement.mesh : agreement.site
    const mayAct = outlastsRemoval ? isStarted() : isReady()
    const isActive = mayAct && (on === 'every-peer' || group.role === 'leader')
    if (this.#wasActive && !isActive) end?.(this.#context)
    this.#wasActive = isActive
    const keys = isActive && due(this.#context)
    return keys === true ? [''] : keys || []
  }

  #noteFailure(key: string, failure: Failure): void {
    const why = withoutSecrets(describeFailure(failure))
    this.#failing.set(key, failure)
    this.#last = {
      code: failure.code,
      why,
      atMs: this.#context.ports.clock.wallMs(),
      count: (this.#last?.count ?? 0) + 1,
    }
  }
}

/**
 * The pause after a pass of a background loop that hit a bug. It is long because a recurring bug writes a stack trace
 * to the journal at each pass.
 */
export const AFTER_BUG_MS = 30_000
/** The interval at which loops check for work that becomes due without a reported change. */
const LOOK_MS = 5_000
/**
 * The pause between the passes of a loop that has no delay, while nothing changes. Without it the loop would use a
 * whole CPU.
 */
const SPIN_MS = 100
