/** Reads the words with which a firewall rule of a network or a NIC names its traffic. The errors name the flags. */
import type { NetworkRule } from '../../protocols/networks.ts'
import { refuse } from '../../protocols/outcome.ts'

export const ICMP_TYPES = {
  'echo-reply': 0,
  'destination-unreachable': 3,
  redirect: 5,
  'echo-request': 8,
  'time-exceeded': 11,
  'timestamp-request': 13,
} as const

export type Traffic = Pick<NetworkRule, 'icmpType' | 'ports' | 'protocol'>
export type WrittenTraffic = { readonly [Key in 'icmpType' | 'port' | 'protocol']?: string | undefined }

const usage = (why: string): never => refuse({ code: 'USAGE', why })

/** @throws GodwitError USAGE */
export function readTraffic({ icmpType: type, port, protocol: named }: WrittenTraffic): Traffic {
  const icmp = type !== undefined && { protocol: 'icmp', icmpType: icmpTypeOf(type) }
  if (port === undefined) return { ...icmp, ...(named && { protocol: named }) } as Traffic
  const [range, protocol = named ?? 'tcp'] = splitProtocol(port)
  if ((named ?? protocol) !== protocol) usage(`--port ${port} does not go with --protocol ${named}`)
  const [, first = range, last = range] = /^(\d+)-(\d+)$/.exec(range) ?? []
  return { ...icmp, protocol, ports: { first: portOf(first), last: portOf(last) } } as Traffic
}

export function whyNoTraffic({ icmpType, ports, protocol }: Traffic): string | undefined {
  if (ports !== undefined && protocol !== 'tcp' && protocol !== 'udp') return 'only tcp and udp have ports'
  if (ports !== undefined && ports.first > ports.last) return 'write the lower port first'
  return icmpType !== undefined && protocol !== 'icmp' ? 'only icmp has types' : undefined
}

const icmpTypeOf = (text: string): number =>
  /^\d+$/.test(text) && Number(text) <= 255
    ? Number(text)
    : (new Map(Object.entries(ICMP_TYPES)).get(text) ??
      usage(`--icmp-type ${text}: write a number up to 255, or one of ${Object.keys(ICMP_TYPES).join(', ')}`))

export const portOf = (text: string): number =>
  /^[1-9]\d*$/.test(text) && Number(text) <= 65_535
    ? Number(text)
    : usage(`port ${text}: write a number from 1 to 65535`)

/** Splits the protocol from a port such as `53/udp`. */
export function splitProtocol(text: string): [rest: string, protocol: string | undefined] {
  const [, rest = text, protocol] = /^(.*)\/(tcp|udp)$/.exec(text) ?? []
  return [rest, protocol]
}
