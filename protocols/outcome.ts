import { type Failure, GodwitError } from './errors.ts'

/** The result of an operation. Expected failures are values, never exceptions. */
export type Outcome<T> =
  | { readonly ok: true; readonly value: T }
  | { readonly ok: false; readonly failure: Failure }

/** The callback of every port. Called exactly once, and never before the function that takes it has returned. */
export type Done<T> = (outcome: Outcome<T>) => void

export const ok = <T>(value: T): Outcome<T> => ({ ok: true, value })
export const failed = <T = never>(failure: Failure): Outcome<T> => ({ ok: false, failure })

/** Ends a routine or a handler with this failure. */
export function refuse(failure: Failure): never {
  throw new GodwitError(failure)
}

/** Throws the failure that a check has returned, if there is one. */
export function refuseIf(failure: Failure | undefined): void {
  if (failure !== undefined) refuse(failure)
}

/**
 * Returns the value of an outcome.
 * @throws GodwitError with the outcome's failure. In the handler of an operation, that failure becomes the answer.
 */
export function must<T>(outcome: Outcome<T>): T {
  if (outcome.ok) return outcome.value
  throw new GodwitError(outcome.failure)
}
