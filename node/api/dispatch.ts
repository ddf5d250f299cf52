/** Answers requests on this peer with the functions of handlers.ts. */
import { type Failure, GodwitError } from '../../protocols/errors.ts'
import { failed } from '../../protocols/outcome.ts'
import type { Call } from '../rpc/call.ts'
import type { Context } from './context.ts'
import { answering } from './forwarding.ts'
import { withEffect } from './lost-answers.ts'
import { type Method, type Operation, OPERATIONS } from '../rpc/operations.ts'
import { vmById } from '../rpc/operations/row.ts'
import type { Handler } from '../rpc/peer-requests.ts'
import { ANSWERS, type Run, RUNS } from './handlers.ts'
import { withCurrent } from './raft-handlers.ts'
import { followVm } from './vms/search.ts'

/**
 * `context` is called at each request: it is complete only after the handlers are made. `refusal` says why this peer may not act:
 * until it does not, only reads by operators are answered.
 */
export function handlers(
  context: () => Context,
  refusal: () => Failure | undefined,
): Record<string, Handler> {
  const unlessRefused =
    (handler: Handler): Handler =>
    (params, done, hops) => {
      const failure = refusal()
      if (failure === undefined) handler(params, done, hops)
      else done(failed(failure))
    }
  const operations = Object.entries(OPERATIONS).map(([method, row]) => {
    const handler = handlerOf(context, method, row, RUNS[method as Method])
    return [method, row.changes ? unlessRefused(handler) : handler] as const
  })
  const questions = Object.entries(ANSWERS).map(
    ([method, run]) =>
      [
        method,
        unlessRefused((params, done, hops) => run(context(), { method, params, done, hops })),
      ] as const,
  )
  return Object.fromEntries([...operations, ...questions])
}

function handlerOf(context: () => Context, method: string, row: Operation, answer: Run): Handler {
  const run = (call: Call<never>): void => withEffect(context(), call, (own) => answer(context(), own))
  const inCurrent = (call: Call<never>): void => {
    try {
      run(call)
    } catch (error) {
      const isMissing = error instanceof GodwitError && error.failure.code === 'NOT_FOUND'
      if (!isMissing || row.foundIn === undefined) throw error
      // It may have been created a moment ago, on any peer: this peer's copy of the log follows the leader's.
      withCurrent(context(), row.foundIn, () => answering(call.done, () => run(call)))
    }
  }
  return (params, done, hops) => {
    const call = { method, params, done, hops }
    if (row.passed === vmById) followVm(context(), call, inCurrent)
    else inCurrent(call)
  }
}
