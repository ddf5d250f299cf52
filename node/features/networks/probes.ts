/** What the hosts at both ends do for `network check`. They send packets only to guests of their own router, and through its tunnels. */
import { NETWORK_MTU } from '../../../protocols/networks.ts'
import { type Done, ok } from '../../../protocols/outcome.ts'
import type { Echo, Probe, RouterPlan } from '../../drivers/network/router.ts'
import { ICMP_TYPES } from '../../drivers/network/rule-text.ts'
import { verdict } from '../../drivers/network/verdict.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { refuse } from '../../toolkit/old/forwarding.ts'
import { andThen, whenRouted } from './changes.ts'

export const NETWORK_PROBES = {
  'network.probe-source': (context, { params: { from, network, to }, done }) =>
    withPlan(context, network, from, done, (plan) =>
      probe(
        context,
        plan,
        { address: from, protocol: 'icmp' },
        andThen(done, (guest) => {
          const next = plan.routes[to]
          if (next === undefined)
            return done(ok({ guest, ...(isHere(plan, to) && { path: 'local', rttMs: 0, mtu: NETWORK_MTU }) }))
          context.tunnels.probe(
            next,
            andThen(done, (tunnel) => done(ok({ guest, next, ...tunnel }))),
          )
        }),
      ),
    ),

  'network.probe-target': (context, { params: { network, ...connection }, done }) =>
    withPlan(context, network, connection.to, done, (plan) => {
      const { from, port, protocol, to: address } = connection
      const { action, rule: number = 0 } = verdict(plan, {
        ...connection,
        icmpType: ICMP_TYPES['echo-request'],
      })
      const rule = plan.rules[number - 1]
      const judged = {
        action,
        rule: rule && { number, ...rule },
        hasRouteBack: from in plan.routes || isHere(plan, from),
      }
      if (action === 'deny') return done(ok(judged))
      probe(
        context,
        plan,
        { address, protocol: 'icmp' },
        andThen(done, (ping) => {
          if (protocol === 'icmp') return done(ok({ ...judged, ping }))
          probe(
            context,
            plan,
            { address, protocol, port },
            andThen(done, (echo) => done(ok({ ...judged, ping, port: echo }))),
          )
        }),
      )
    }),
} satisfies HandlersCb

function withPlan(
  context: Context,
  network: string,
  address: string,
  done: Done<never>,
  run: (plan: RouterPlan) => void,
): void {
  whenRouted(context, network, done, () =>
    run(
      context.routing.plans().find((plan) => plan.id === network && isHere(plan, address)) ??
        refuse({ code: 'NOT_FOUND', what: 'address', name: address }),
    ),
  )
}

const isHere = ({ cards, entry }: RouterPlan, address: string): boolean =>
  [...cards, ...(entry?.laptops?.all ?? [])].some((each) => each.address === address)

const probe = ({ ports }: Context, { id }: RouterPlan, what: Probe, done: Done<Echo>): void =>
  ports.routers.probe(id, what, done)
