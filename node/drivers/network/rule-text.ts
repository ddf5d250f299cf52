/** Formats a network's rules for people, and detects rules that could never match. */
import type { NetworkRule } from '../../../protocols/networks.ts'
import { ICMP_TYPES, whyNoTraffic } from '../../vm/traffic.ts'

export function trafficOf({ icmpType, ports, protocol }: NetworkRule): string {
  if (ports !== undefined)
    return `${ports.first}${ports.last === ports.first ? '' : `-${ports.last}`}/${protocol}`
  if (icmpType === undefined) return protocol ?? 'all'
  return `icmp ${Object.entries(ICMP_TYPES).find(([, type]) => type === icmpType)?.[0] ?? icmpType}`
}

export const printRule = (rule: NetworkRule): string =>
  `${rule.action} ${trafficOf(rule)} from ${rule.from} to ${rule.to}`

export function whyNoRule({ from, to, ...traffic }: NetworkRule): string | undefined {
  if (from === 'internet')
    return 'the internet comes in only by published ports, whose clients have the tag lan'
  if (to === 'lan')
    return 'lan is the tag of clients that come in; all that is outside the network is internet'
  return whyNoTraffic(traffic)
}
