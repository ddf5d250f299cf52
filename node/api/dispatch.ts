/** Answers requests on this peer with the handlers of its features. A bug fails only its request. */
import type { Failure } from '../../protocols/errors.ts'
import { must, refuse, refuseIf } from '../../protocols/outcome.ts'
import { attempt, type Routine, routineOf, spawn } from '../base/routine.ts'
import { featureFor } from '../features/features.ts'
import { withVolumeHint } from '../features/volumes/views.ts'
import type { Call } from '../rpc/call.ts'
import { isMethod, type Operation, OPERATIONS, type RequestName } from '../rpc/operations.ts'
import { vmById } from '../rpc/operations/row.ts'
import type { Handler } from './peer-requests.ts'
import { answerOf } from '../toolkit/forwarding.ts'
import { withHintSites } from '../toolkit/hints.ts'
import { tryToCatchUp } from '../toolkit/logs.ts'
import { followVm } from './follow-vm.ts'
import { withEffect } from './lost-answers.ts'
import { refusedForRuntime } from './program-refusals.ts'
import type { Context } from '../features/context.ts'
import { loadFeature } from '../features/loader.ts'
import { REQUEST_NAMES } from '../rpc/request-permissions.ts'
import { withPeerNames } from '../toolkit/peer-naming.ts'
import { whyNotFollowed, withExactName } from './exact-names.ts'

/**
 * Returns the reason why this peer may not act, if there is one. In that state the peer answers only operators' read
 * requests.
 */
type Refusal = () => Failure | undefined

/**
 * Returns a handler for each request name. `context` is a function, because the context is complete only after the
 * handlers are made.
 */
export function handlers(context: () => Context, refusal: Refusal): Record<string, Handler> {
  const handlerFor =
    (method: string): Handler =>
    (params, done, hops) =>
      context()
        .bugs.runner(method)
        .run(answer(context(), { method, params, hops }, refusal), done)
  return Object.fromEntries(REQUEST_NAMES.map((method) => [method, handlerFor(method)]))
}

function* answer(context: Context, call: Call<never>, refusal: Refusal): Routine<unknown> {
  const before = context.agreement.mesh.state
  const outcome = withVolumeHint(context, yield* attempt(perform(context, call, refusal)), call.hops)
  if (!isMethod(call.method) || call.hops > 0) return must(outcome)
  // The mesh's state is empty while this peer switches to a recovered log. Peer names then come from the state before
  // the request.
  const { state } = context.agreement.mesh
  return must(withPeerNames(state.mesh === '' ? before : state, withHintSites(context, outcome)))
}

function* perform(context: Context, call: Call<never>, refusal: Refusal): Routine<unknown> {
  const { method, params } = call
  const row = isMethod(method) ? OPERATIONS[method] : undefined
  const handle = yield* loadHandler(context, method as RequestName)
  // A request that may change something is checked again, because the peer may have lost its right to act while the
  // feature's code was loading.
  if (row?.changes !== false) refuseIf(refusal())
  refuseIf(refusedForRuntime(context, method, params))
  if (row === undefined) return yield* handle(call)
  return yield* withExactName(context, call, (exact) => {
    if (row.passed !== vmById) return inCurrentLogs(context, row, exact, handle)
    return followVm(context, exact, (followed) => {
      refuseIf(whyNotFollowed(followed))
      return inCurrentLogs(context, row, followed, handle)
    })
  })
}

/**
 * Runs a handler. If it fails with NOT_FOUND before its first wait, the object may have just been created through
 * another peer. So this peer catches up with the logs and runs the handler again.
 */
function* inCurrentLogs(
  context: Context,
  row: Operation,
  call: Call<never>,
  handle: Handle,
): Routine<unknown> {
  const run = (): Routine<unknown> => withEffect(context, row, call, () => handle(call))
  const first = yield* spawn(run())
  const isMissing = first.outcome?.ok === false && first.outcome.failure.code === 'NOT_FOUND'
  if (!isMissing || row.foundIn === undefined) return yield* first.join()
  yield* tryToCatchUp(context, ...row.foundIn)
  return yield* run()
}

type Handle = (call: Call<never>) => Routine<unknown>

export function* loadHandler(context: Context, method: RequestName): Routine<Handle> {
  const row = featureFor(method)
  const handler = row && (yield* loadFeature(context, row)).handlers[method]
  if (handler === undefined) refuse({ code: 'UNSUPPORTED', what: method })
  return (call) => answerOf(routineOf<[Context, Call<never>], unknown>(handler, context, call))
}
