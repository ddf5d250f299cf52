/** Unwraps an outcome that a test expects to succeed, or to fail. */
import assert from 'node:assert/strict'
import type { Failure } from '../../../../protocols/errors.ts'
import type { Outcome } from '../../../../protocols/outcome.ts'

export function valueOf<T>(outcome: Outcome<T>): T {
  assert(outcome.ok, outcome.ok ? '' : JSON.stringify(outcome.failure))
  return outcome.value
}

export function failureOf(outcome: Outcome<unknown>): Failure {
  assert(!outcome.ok, 'expected a failure')
  return outcome.failure
}
