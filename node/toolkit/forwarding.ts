/**
 * Passes a request on to the peer that can answer it: the host of a VM, a peer of another site, the leader of this site's group.
 *
 *     const vm = yield* atHost(context, call)
 *     // Only the VM's host gets here. On any other peer the handler has ended with the host's answer.
 */
import type { PeerId } from '../../protocols/ids.ts'
import { PROPOSE_MS } from '../../protocols/limits.ts'
import { must, refuse } from '../../protocols/outcome.ts'
import { attempt, poll, type Routine, waitFor } from '../base/routine.ts'
import type { Call, FoundVm } from '../rpc/call.ts'
import type { SiteVm } from '../state/site.ts'
import type { Context } from './context.ts'
import { connectedOf, findArrivingVm, findVm } from './lookup.ts'
import { findSiteLeader } from './site-leader.ts'

type Named = { readonly name: string }

/**
 * How long `vm start` and `vm stop` wait for the state that they asked for. A command with a longer timeout repeats its
 * request.
 */
export const SETTLE_MS = 90_000

/** The wait for an arriving VM. A site with a leader records the VM within this time after its move is committed. */
const ADOPT_MS = 2_000

/** Forwards the request to the VM's site. The handler continues only at that site. */
export function* atSite(context: Context, call: Call<Named>): Routine<SiteVm> {
  if (call.found !== undefined) return yield* passToSiteOf(context, call.found, call)
  const { agreement, config } = context
  const found = findVm(context, call.params.name)
  const vm = found.ok ? agreement.site.state.vms[found.value.id] : undefined
  if (vm !== undefined && found.ok && found.value.siteId === config.identity.site) return vm
  // Wait for a VM that is arriving here, because its old site would only send the request back.
  const arriving = findArrivingVm(context, call.params.name)
  const arrived = arriving && (yield* poll(ADOPT_MS, () => agreement.site.state.vms[arriving]))
  return arrived || (yield* passToSiteOf(context, must(found), call))
}

/**
 * Forwards the request to the VM's host, where alone the handler continues. While that host is unreachable, `vm start`
 * and `vm stop` continue on this peer, which records the requested state.
 */
export function* atHost(context: Context, call: Call<Named>, timeoutMs = SETTLE_MS + 5_000): Routine<SiteVm> {
  const { config, ports } = context
  const vm = yield* atSite(context, call)
  if (vm.host === config.identity.peer) return vm
  if (!ports.transport.connected().includes(vm.host)) {
    if (call.method === 'vm.start' || call.method === 'vm.stop') return vm
    refuse({ code: 'PEER_UNREACHABLE', peer: vm.host, afterMs: 0 })
  }
  return yield* passTo(context, vm.host, withParams(call, { name: vm.id }), timeoutMs)
}

function passToSiteOf(context: Context, { host, id, siteId }: FoundVm, call: Call<Named>): Routine<never> {
  const peer = context.observation.liveness.reaches(host) ? host : (connectedOf(context, siteId)[0] ?? host)
  return passTo(context, peer, withParams(call, { name: id }), SETTLE_MS + 5_000)
}

/** Forwards the request to the leader of this site's group. The handler continues only at the leader. */
export function* atLeader(context: Context, call: Call): Routine {
  const { agreement, ports } = context
  const leader = yield* findSiteLeader(context)
  if (leader === undefined) return
  const startedMs = ports.clock.nowMs()
  const outcome = yield* attempt(passTo(context, leader, call, PROPOSE_MS))
  if (outcome.ok || outcome.failure.code !== 'PEER_UNREACHABLE') return must(outcome)
  // An unreachable leader is reported as NO_LEADER, because the operator's next step is the same.
  const afterMs = Math.round(ports.clock.nowMs() - startedMs)
  refuse({ code: 'NO_LEADER', group: agreement.siteGroup, afterMs })
}

/**
 * Works like `atLeader`, for a command that the leader commits. A leader that falls silent may have committed the
 * command, so the failure is then OUTCOME_UNKNOWN.
 */
export function* committedAtLeader(context: Context, call: Call): Routine {
  const leader = yield* findSiteLeader(context)
  if (leader === undefined) return
  const isSent = context.ports.transport.connected().includes(leader)
  const outcome = yield* attempt(atLeader(context, call))
  if (outcome.ok) return
  const { failure } = outcome
  const isUnanswered =
    failure.code === 'NO_LEADER' || (failure.code === 'TIMEOUT' && failure.what === 'the request')
  if (!isSent || !isUnanswered) refuse(failure)
  refuse({ code: 'OUTCOME_UNKNOWN', group: context.agreement.siteGroup, why: 'its leader did not answer' })
}

/**
 * Forwards the request, and ends the handler with the other peer's answer. That peer's failure is thrown like a local
 * failure.
 */
export function* passTo({ rpc }: Context, peer: PeerId, call: Call, timeoutMs?: number): Routine<never> {
  return answerWith(yield* waitFor((done) => rpc.forward(peer, call, done, timeoutMs)))
}

export const withParams = <P>(call: Call<P>, changed: Partial<NoInfer<P>>): Call<P> => ({
  ...call,
  params: { ...call.params, ...changed },
})

/** The exception that carries another peer's answer out of a handler, up to `answerOf`. */
class Answered extends Error {
  answer: unknown
}

export function answerWith(answer: unknown): never {
  throw Object.assign(new Answered('a request was passed on outside its handler'), { answer })
}

/** Runs a routine that may forward its request, and returns the answer, whichever peer has given it. */
export function* answerOf<T>(routine: Routine<T>): Routine<T> {
  try {
    return yield* routine
  } catch (error) {
    if (error instanceof Answered) return error.answer as T
    throw error
  }
}
