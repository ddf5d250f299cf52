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

/** For a check that returns its objection, or undefined. */
export function refuseIf(failure: Failure | undefined): void {
  if (failure !== undefined) refuse(failure)
}

/** @throws GodwitError with the failure. In a handler of an operation that becomes the answer. */
export function must<T>(outcome: Outcome<T>): T {
  if (outcome.ok) return outcome.value
  throw new GodwitError(outcome.failure)
}
