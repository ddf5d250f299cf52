/** Answers requests on this peer with the functions of handlers.ts. */
import { type Failure, GodwitError } from '../../protocols/errors.ts'
import { failed } from '../../protocols/outcome.ts'
import { answering, type Call } from '../rpc/call.ts'
import type { Context } from '../toolkit/context.ts'
import { withEffect } from '../toolkit/lost-answers.ts'
import { isMethod, type Operation, OPERATIONS } from '../rpc/operations.ts'
import { vmById } from '../rpc/operations/row.ts'
import type { Handler } from '../rpc/peer-requests.ts'
import { HANDLERS } from './handlers.ts'
import { withHintSites } from '../toolkit/hints.ts'
import { withCurrent } from '../features/mesh/raft-handlers.ts'
import { followVm } from './follow-vm.ts'
import { refusedForRuntime } from './program-refusals.ts'
import { withVolumeHint } from '../features/volumes/views.ts'

type Run = (context: Context, call: Call<never>) => void

/**
 * `context` is called at each request: it is complete only after the handlers are made. `refusal` says why this peer may not act:
 * until it does not, only reads by operators are answered.
 */
export function handlers(
  context: () => Context,
  refusal: () => Failure | undefined,
): Record<string, Handler> {
  const handlerFor = (method: string, run: Run): Handler => {
    const row = isMethod(method) ? OPERATIONS[method] : undefined
    const handle: Handler = (params, done, hops) => {
      const failure =
        (row?.changes === false ? undefined : refusal()) ?? refusedForRuntime(context(), method, params)
      if (failure !== undefined) return done(failed(failure))
      const call = { method, params, done, hops }
      if (row === undefined) run(context(), call)
      else perform(context(), row, run, call)
    }
    return (params, done, hops) => {
      const hinted: typeof done = (outcome) => {
        const whole = withVolumeHint(context(), outcome, hops)
        done(row === undefined || hops > 0 ? whole : withHintSites(context(), whole))
      }
      context().bugs.contain(method, hinted, (own) => handle(params, own, hops))
    }
  }
  return Object.fromEntries(
    Object.entries<Run>(HANDLERS).map(([method, run]) => [method, handlerFor(method, run)]),
  )
}

function perform(context: Context, row: Operation, answer: Run, asked: Call<never>): void {
  const run = (call: Call<never>): void => withEffect(context, row, call, (own) => answer(context, own))
  const inCurrent = (call: Call<never>): void => {
    try {
      run(call)
    } catch (error) {
      const isMissing = error instanceof GodwitError && error.failure.code === 'NOT_FOUND'
      if (!isMissing || row.foundIn === undefined) throw error
      // It may have been created a moment ago, on any peer: this peer's copy of the log follows the leader's.
      withCurrent(context, row.foundIn, () => answering(call.done, () => run(call)))
    }
  }
  if (row.passed === vmById) followVm(context, asked, inCurrent)
  else inCurrent(asked)
}
