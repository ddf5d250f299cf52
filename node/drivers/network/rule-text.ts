/** Formats a network's rules for people, and detects rules that could never match. */
import type { NetworkRule } from '../../../protocols/networks.ts'

export const ICMP_TYPES = {
  'echo-reply': 0,
  'destination-unreachable': 3,
  redirect: 5,
  'echo-request': 8,
  'time-exceeded': 11,
  'timestamp-request': 13,
} as const

export function trafficOf({ icmpType, ports, protocol }: NetworkRule): string {
  if (ports !== undefined)
    return `${ports.first}${ports.last === ports.first ? '' : `-${ports.last}`}/${protocol}`
  if (icmpType === undefined) return protocol ?? 'all'
  return `icmp ${Object.entries(ICMP_TYPES).find(([, type]) => type === icmpType)?.[0] ?? icmpType}`
}

export const printRule = (rule: NetworkRule): string =>
  `${rule.action} ${trafficOf(rule)} from ${rule.from} to ${rule.to}`

export function whyNoRule({ from, icmpType, ports, protocol, to }: NetworkRule): string | undefined {
  if (from === 'internet')
    return 'the internet comes in only by published ports, whose clients have the tag lan'
  if (to === 'lan')
    return 'lan is the tag of clients that come in; all that is outside the network is internet'
  if (ports !== undefined && protocol !== 'tcp' && protocol !== 'udp') return 'only tcp and udp have ports'
  if (ports !== undefined && ports.first > ports.last) return 'write the lower port first'
  return icmpType !== undefined && protocol !== 'icmp' ? 'only icmp has types' : undefined
}
