/** Turns a port's callback into a promise, and a promise into the answer of a port. */
import { failureOf, type Failure, GodwitError } from '../../protocols/errors.ts'
import { type Done, failed, ok, type Outcome } from '../../protocols/outcome.ts'

/**
 * Turns a call of a port into a promise.
 * @throws GodwitError with the port's failure
 */
export const toPromise = <T>(call: (done: Done<T>) => void): Promise<T> =>
  new Promise((resolve, reject) => {
    call((outcome) => (outcome.ok ? resolve(outcome.value) : reject(new GodwitError(outcome.failure))))
  })

/** Calls `done` with the result of `run`, or with the failure that `describe` makes of its error. */
export function answer<T>(
  done: Done<T>,
  run: () => Promise<T>,
  describe: (error: unknown) => Failure = failureOf,
): void {
  const settle = async (): Promise<void> => {
    let outcome: Outcome<T>
    try {
      outcome = ok(await run())
    } catch (error) {
      outcome = failed(describe(error))
    }
    done(outcome)
  }
  void settle()
}
