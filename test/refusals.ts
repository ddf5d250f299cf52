/** What tests assert about a request that may be refused. Prefer the code, and use the text where its reason or its advice is the point. */
import { describeFailure, type Failure } from '../protocols/errors.ts'
import type { Outcome } from '../protocols/outcome.ts'

export const codeOf = (outcome: Outcome<unknown>): Failure['code'] | 'ok' =>
  outcome.ok ? 'ok' : outcome.failure.code

export const refusalOf = (outcome: Outcome<unknown>): string =>
  outcome.ok ? 'ok' : describeFailure(outcome.failure)
