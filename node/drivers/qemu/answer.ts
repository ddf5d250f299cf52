/** Passes the result of a promise to a port's callback: once, and never before the call has returned. */
import { failureOf } from '../../../protocols/errors.ts'
import { failed, ok, type Done } from '../../../protocols/outcome.ts'

/** `done` runs outside the promise, so that an exception in it ends the process instead of being swallowed. */
export function answer<T>(work: Promise<T>, done: Done<T>): void {
  void work.then(
    (value) => setImmediate(() => done(ok(value))),
    (error: unknown) => setImmediate(() => done(failed(failureOf(error)))),
  )
}
