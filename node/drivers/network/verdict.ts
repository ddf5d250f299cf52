/**
 * Evaluates a network's rules for a new connection. The routers' nftables must give the same result.
 *
 *   to                        matched by a rule to     if none matches
 *   an address of the subnet  its tags, or `any`       the network's default
 *   any other address         `internet` alone         allowed
 *
 * Clients of published ports and of a LAN's route have the tag `lan`. No rule concerns the gateway: DHCP, DNS, health
 * checks, `vm ssh`.
 */
import { overlaps } from '../../../protocols/ipv4.ts'
import { gatewayOf, type NetworkRule } from '../../../protocols/networks.ts'
import type { RouterPlan } from './router.ts'

export type Connection = {
  readonly from: string
  readonly to: string
  readonly protocol: 'tcp' | 'udp' | 'icmp'
  readonly port?: number | undefined
  readonly icmpType?: number | undefined
}

/** The action for a connection. `rule` is the number of the first matching rule, counted from 1. */
export type Verdict = { readonly action: NetworkRule['action']; readonly rule?: number }

export function verdict(
  plan: Pick<RouterPlan, 'default' | 'rules' | 'subnet' | 'tags'>,
  { from, to, protocol, port = 0, icmpType }: Connection,
): Verdict {
  if ([from, to].includes(gatewayOf(plan.subnet))) return { action: 'allow' }
  const isInside = overlaps(plan.subnet, to)
  const has = (address: string, tag: string): boolean =>
    tag === 'any' || (Object.hasOwn(plan.tags, tag) && plan.tags[tag]?.includes(address) === true)
  const at = plan.rules.findIndex(
    (rule) =>
      has(from, rule.from) &&
      (isInside ? has(to, rule.to) : rule.to === 'internet') &&
      (rule.protocol ?? protocol) === protocol &&
      (rule.ports === undefined || (rule.ports.first <= port && port <= rule.ports.last)) &&
      (rule.icmpType ?? icmpType) === icmpType,
  )
  const action = plan.rules[at]?.action
  return action === undefined ? { action: isInside ? plan.default : 'allow' } : { action, rule: at + 1 }
}
