/**
 * Virtual time: a heap of due events, ordered by time and then by order of scheduling. `run` jumps from one event to
 * the next, so nothing waits. Everything in a simulation happens inside such an event.
 *
 * Time is counted in whole microseconds, and any delay above 0 takes at least one microsecond. Otherwise code could
 * wait again and again for a deadline that rounding has put a fraction of a microsecond ahead. Events that go on
 * without any delay end the run (`STILL_MAX`).
 */
import { createHash, type Hash } from 'node:crypto'
import type { Clock, Timer } from '../protocols/clock.ts'
import { random, type Random } from './random.ts'
import { Stillness } from './stillness.ts'

/** The limit on the number of events at one virtual time. Even 2,048 peers that start together stay far below it. */
const STILL_MAX = 1_000_000

class Due implements Timer {
  readonly atUs: number
  readonly order: number
  run: (() => void) | undefined

  constructor(atUs: number, order: number, run: () => void) {
    this.atUs = atUs
    this.order = order
    this.run = run
  }

  cancel(): void {
    this.run = undefined
  }
}

export class World {
  readonly seed: number
  /** The number of events that have run. */
  steps = 0
  /**
   * The number of times that a guest has started or ended on any host. A checker that runs after every event uses it to
   * see whether any guest has changed.
   */
  changes = 0
  /** The most recent trace lines, oldest first. The report of a failing seed shows them. */
  readonly trace: string[] = []
  readonly #traceMax: number
  readonly #heap: Due[] = []
  readonly #hash: Hash = createHash('sha256')
  readonly #stillness: Stillness
  #order = 0
  #nowUs = 0
  #nowMs = 0
  #isOver = false

  constructor(seed: number, traceMax = 2_000, stillMax = STILL_MAX) {
    this.seed = seed
    this.#traceMax = traceMax
    this.#stillness = new Stillness(stillMax)
  }

  /** The virtual time in ms, with a resolution of one microsecond. */
  get nowMs(): number {
    return this.#nowMs
  }

  /** Returns a random generator that is derived from the seed and `purpose`, so that each purpose has its own sequence. */
  random(purpose: string): Random {
    return random(this.seed, purpose)
  }

  after(delayMs: number, run: () => void): Timer {
    return this.#schedule(delayMs > 0 ? this.#nowUs + Math.ceil(delayMs * 1_000) : this.#nowUs, run)
  }

  /**
   * Schedules `run` for `atMs`, or for the current time if `atMs` has passed. An event with a later time never runs
   * before an event with an earlier time.
   */
  at(atMs: number, run: () => void): Timer {
    return this.#schedule(Math.max(this.#nowUs, Math.ceil(atMs * 1_000)), run)
  }

  /** Returns a clock on virtual time whose wall time starts at `wallStartMs`. */
  clock(wallStartMs = 1_800_000_000_000): Clock {
    return {
      nowMs: () => this.nowMs,
      wallMs: () => Math.floor(wallStartMs + this.nowMs),
      after: (delayMs, run) => this.after(delayMs, run),
    }
  }

  /** Adds a line to the trace and to the event hash. */
  record(line: string): void {
    const stamped = `${this.nowMs.toFixed(3).padStart(12)} ${line}`
    this.#hash.update(stamped).update('\n')
    this.trace.push(stamped)
    if (this.trace.length > this.#traceMax * 2) this.trace.splice(0, this.#traceMax)
  }

  /**
   * Returns the hash of all trace lines so far. It is equal for two runs of one seed, unless something from outside
   * entered the simulation.
   */
  hash(): string {
    return this.#hash.copy().digest('hex')
  }

  /** Ends the simulation early: `run` returns after the current event. */
  finish(): void {
    this.#isOver = true
  }

  /**
   * Runs all events that are due by `untilMs`, and `check` after each. Then sets the time to `untilMs`.
   * @throws Error when time stands still: events cause each other without any delay.
   */
  run(untilMs: number, check: () => void = () => {}): void {
    const untilUs = Math.round(untilMs * 1_000)
    for (let next = this.#heap[0]; next !== undefined && next.atUs <= untilUs; next = this.#heap[0]) {
      pop(this.#heap)
      const { atUs, run } = next
      if (run === undefined) continue
      if (atUs === this.#nowUs) this.#stillness.step(this.#nowMs)
      else this.#moveTo(atUs)
      this.steps++
      run()
      check()
      if (this.#isOver) return
    }
    this.#moveTo(untilUs)
  }

  #moveTo(atUs: number): void {
    this.#nowUs = atUs
    this.#nowMs = atUs / 1_000
    this.#stillness.moved()
  }

  #schedule(atUs: number, run: () => void): Timer {
    if (this.#stillness.isLong) this.#stillness.note()
    const due = new Due(atUs, this.#order++, run)
    push(this.#heap, due)
    return due
  }
}

const before = (a: Due, b: Due): boolean => a.atUs < b.atUs || (a.atUs === b.atUs && a.order < b.order)

function push(heap: Due[], due: Due): void {
  let at = heap.push(due) - 1
  while (at > 0) {
    const parent = (at - 1) >> 1
    const above = heap[parent] as Due
    if (!before(due, above)) break
    heap[at] = above
    at = parent
  }
  heap[at] = due
}

function pop(heap: Due[]): void {
  const last = heap.pop() as Due
  if (heap.length === 0) return
  let at = 0
  for (;;) {
    const left = 2 * at + 1
    if (left >= heap.length) break
    const right = left + 1
    const child = right < heap.length && before(heap[right] as Due, heap[left] as Due) ? right : left
    const below = heap[child] as Due
    if (!before(below, last)) break
    heap[at] = below
    at = child
  }
  heap[at] = last
}
