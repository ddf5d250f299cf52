/**
 * Passes a request on to the peer that can answer it: the host of a VM, a peer of another site, the leader of this site's group.
 * Each function runs `here` where this peer is the one that answers.
 */
import { type Failure, GodwitError } from '../../../protocols/errors.ts'
import { PROPOSE_MS } from '../../../protocols/limits.ts'
import { type Done, failed, must } from '../../../protocols/outcome.ts'
import { until } from '../../base/tasks.ts'
import { answering, type CallCb, type FoundVm } from '../../rpc/call.ts'
import type { Context } from '../context.ts'
import type { SiteVm } from '../../state/site.ts'
import { connectedOf, findArrivingVm, findVm } from '../lookup.ts'

type Named = { readonly name: string }

/** How long `vm start` and `vm stop` wait for the state that they asked for. A command with more time asks again. */
export const SETTLE_MS = 90_000

/** A site with a leader records a VM within this time after the take. */
const ADOPT_MS = 2_000

export const refuse = (failure: Failure): never => {
  throw new GodwitError(failure)
}

/** Answers at the VM's site. */
export function atSite(context: Context, call: CallCb<Named>, here: (vm: SiteVm) => void): void {
  if (call.found !== undefined) return askSite(context, call.found, call)
  const { agreement, config, ports } = context
  const found = findVm(context, call.params.name)
  const vm = found.ok ? agreement.site.state.vms[found.value.id] : undefined
  if (vm !== undefined && found.ok && found.value.siteId === config.identity.site) return here(vm)
  const arriving = findArrivingVm(context, call.params.name)
  if (arriving === undefined) return askSite(context, must(found), call)
  // Its old site would send the request back.
  until(
    ports.clock,
    ADOPT_MS,
    () => agreement.site.state.vms[arriving],
    (arrived) =>
      answering(call.done, () =>
        arrived === undefined ? askSite(context, must(found), call) : here(arrived),
      ),
  )
}

/** Answers at the VM's host. While the host is unreachable, this peer records what `vm start` and `vm stop` ask for. */
export function atHost(
  context: Context,
  call: CallCb<Named>,
  here: (vm: SiteVm) => void,
  timeoutMs = SETTLE_MS + 5_000,
): void {
  const { rpc, config, ports } = context
  const { method, params } = call
  atSite(context, call, (vm) => {
    if (vm.host === config.identity.peer) return here(vm)
    if (!ports.transport.connected().includes(vm.host)) {
      if (method === 'vm.start' || method === 'vm.stop') return here(vm)
      refuse({ code: 'PEER_UNREACHABLE', peer: vm.host, afterMs: 0 })
    }
    rpc.forward(vm.host, { ...call, params: { ...params, name: vm.id } }, timeoutMs)
  })
}

function askSite(context: Context, { host, id, siteId }: FoundVm, call: CallCb): void {
  const { observation, rpc } = context
  const peer = observation.liveness.reaches(host) ? host : (connectedOf(context, siteId)[0] ?? host)
  rpc.forward(peer, { ...call, params: { ...call.params, name: id } }, SETTLE_MS + 5_000)
}

/** Answers at the leader of this site's group. */
export function atLeader({ agreement, rpc, ports }: Context, call: CallCb, here: () => void): void {
  const { done } = call
  const { role, leader } = agreement.site
  if (role === 'leader') return here()
  if (leader === '') return done(failed({ code: 'NO_LEADER', group: agreement.siteGroup, afterMs: 0 }))
  const startedMs = ports.clock.nowMs()
  const answered: Done<unknown> = (outcome) => {
    // The operator's next step is the same as without a leader.
    const isGone = !outcome.ok && outcome.failure.code === 'PEER_UNREACHABLE'
    if (!isGone) return done(outcome)
    const afterMs = Math.round(ports.clock.nowMs() - startedMs)
    done(failed({ code: 'NO_LEADER', group: agreement.siteGroup, afterMs }))
  }
  rpc.forward(leader, { ...call, done: answered }, PROPOSE_MS)
}
