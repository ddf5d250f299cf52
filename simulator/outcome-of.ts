/** Lets the twin of a port throw its failures. */
import { failureOf } from '../protocols/errors.ts'
import { failed, ok, type Outcome } from '../protocols/outcome.ts'

export function outcomeOf<T>(work: () => T): Outcome<T> {
  try {
    return ok(work())
  } catch (error) {
    return failed(failureOf(error))
  }
}
