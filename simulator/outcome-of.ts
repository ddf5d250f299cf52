/** Turns a thrown error into a failed outcome, so that the fake of a port can throw its failures. */
import { failureOf } from '../protocols/errors.ts'
import { failed, ok, type Outcome } from '../protocols/outcome.ts'

export function outcomeOf<T>(work: () => T): Outcome<T> {
  try {
    return ok(work())
  } catch (error) {
    return failed(failureOf(error))
  }
}
