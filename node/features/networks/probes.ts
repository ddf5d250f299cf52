/**
 * Runs the probes of `network check` on the hosts at both ends. A host sends packets only to the guests of its own
 * router, and through that router's tunnels.
 */
import { NETWORK_MTU } from '../../../protocols/networks.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { type Routine, waitFor } from '../../base/routine.ts'
import type { Echo, Probe, RouterPlan } from '../../drivers/network/router.ts'
import { ICMP_TYPES } from '../../vm/traffic.ts'
import { verdict } from '../../drivers/network/verdict.ts'
import { untilRouted } from './changes.ts'
import type { Context, Handlers } from './context.ts'

export const NETWORK_PROBES = {
  *'network.probe-source'(context, { params: { from, network, to } }) {
    const plan = yield* appliedPlan(context, network, from)
    const guest = yield* probe(context, plan, { address: from, protocol: 'icmp' })
    const next = plan.routes[to]
    if (next === undefined)
      return { guest, ...(isHere(plan, to) && { path: 'local', rttMs: 0, mtu: NETWORK_MTU }) }
    const tunnel = yield* context.tunnels.probe(next)
    return { guest, next, ...tunnel }
  },

  *'network.probe-target'(context, { params: { network, ...connection } }) {
    const { from, port, protocol, to: address } = connection
    const plan = yield* appliedPlan(context, network, address)
    const packet = { ...connection, icmpType: ICMP_TYPES['echo-request'] }
    const { action, rule: number = 0 } = verdict(plan, packet)
    const rule = plan.rules[number - 1]
    const judged = {
      action,
      rule: rule && { number, ...rule },
      hasRouteBack: from in plan.routes || isHere(plan, from),
    }
    if (action === 'deny') return judged
    const ping = yield* probe(context, plan, { address, protocol: 'icmp' })
    if (protocol === 'icmp') return { ...judged, ping }
    return { ...judged, ping, port: yield* probe(context, plan, { address, protocol, port }) }
  },
} satisfies Handlers

/** Returns the plan of this host's router once it is applied. Fails if the router does not serve the address. */
function* appliedPlan(context: Context, network: string, address: string): Routine<RouterPlan> {
  yield* untilRouted(context, network)
  const plan = context.routing.plans().find((each) => each.id === network && isHere(each, address))
  return plan ?? refuse({ code: 'NOT_FOUND', what: 'address', name: address })
}

const isHere = ({ cards, entry }: RouterPlan, address: string): boolean =>
  [...cards, ...(entry?.laptops?.all ?? [])].some((each) => each.address === address)

const probe = ({ ports }: Context, { id }: RouterPlan, what: Probe): Routine<Echo> =>
  waitFor((done) => ports.routers.probe(id, what, done))
