/** Waits for state that changes without an event for the waiter, such as a copy of a log. */
import type { Clock } from '../../protocols/clock.ts'

const LOOK_MS = 50

/** Calls `done` with the first result of `look` that is truthy, at once if there is one; after `limitMs` with its last result. */
export function waitUntil<T>(clock: Clock, limitMs: number, look: () => T, done: (seen: T) => void): void {
  const endMs = clock.nowMs() + limitMs
  const next = (): void => {
    const seen = look()
    if (seen || clock.nowMs() >= endMs) done(seen)
    else clock.after(LOOK_MS, next)
  }
  next()
}
