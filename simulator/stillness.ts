/**
 * Ends a run in which time stands still, because events cause each other without any delay: it would never end by
 * itself. The error names the code that schedules these events. Capturing stack traces for that is expensive, so it
 * begins only shortly before the limit.
 */

/** A stack trace is captured for this many events before the limit on events at one virtual time is reached. */
const NOTED = 1_000
const SHOWN = 3
/** Matches the files through which every event is scheduled. Their stack frames do not show an event's origin. */
const SCHEDULERS = /\/simulator\/(?:world|stillness|peer-process|connection)\.ts|\/node\/timers\.ts/

export class Stillness {
  readonly #most: number
  readonly #origins = new Map<string, number>()
  #events = 0
  /** Whether time has stood still for so long that `note` should be called for each new event. */
  isLong = false

  /** `most` is the limit on the number of events at one virtual time. */
  constructor(most: number) {
    this.#most = most
  }

  moved(): void {
    this.#events = 0
    if (!this.isLong) return
    this.isLong = false
    this.#origins.clear()
  }

  /** Counts an event that runs at the same virtual time as the previous event. Throws at the limit. */
  step(nowMs: number): void {
    this.#events++
    if (this.#events >= this.#most) throw new Error(this.#text(nowMs))
    this.isLong = this.#events >= this.#most - NOTED
  }

  /** Records which code is scheduling an event, from the stack trace. */
  note(): void {
    const frames = (new Error().stack ?? '').split('\n').slice(1)
    const origin = frames.find((frame) => !SCHEDULERS.test(frame)) ?? frames.at(-1) ?? ''
    const text = origin
      .trim()
      .replace(/^at /, '')
      .replace(/\(?file:\/\/.*\/(?=[^/]*\/[^/]*:)/, '(')
    this.#origins.set(text, (this.#origins.get(text) ?? 0) + 1)
  }

  #text(nowMs: number): string {
    const most = [...this.#origins].toSorted(([, a], [, b]) => b - a).slice(0, SHOWN)
    const origins = most.map(([origin, times]) => `${times} times ${origin}`).join(', ')
    return `time stands still at ${nowMs} ms: ${this.#events} events without a delay; the newest were scheduled by ${origins}`
  }
}
