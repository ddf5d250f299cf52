/** The firewall rules of a NIC on a bridge. A rule matches either connections to the guest, or connections that it opens. */
import type { NetworkRule } from '../../protocols/networks.ts'
import { readTraffic, whyNoTraffic, type WrittenTraffic } from './traffic.ts'

/** The word for the NIC's own end of a connection. */
export const GUEST = 'guest'

export type WrittenRule = WrittenTraffic & {
  readonly action: NetworkRule['action']
  readonly from?: string | undefined
  readonly to?: string | undefined
}

/** Whether a NIC is on a link of its host, where other machines see its own address. */
export const isOnLink = ({ kind }: { readonly kind: string }): boolean => kind === 'bridge' || kind === 'lan'

export const hasRules = (nic: { readonly default?: unknown; readonly rules?: unknown }): boolean =>
  (nic.rules ?? nic.default) !== undefined

/** Completes a written rule. Exactly one of `from` and `to` is GUEST in the result. */
export function readNicRule(written: WrittenRule): NetworkRule | { why: string } {
  const { action, to = written.from === GUEST ? 'any' : GUEST, from = to === GUEST ? 'any' : GUEST } = written
  if ((from === GUEST) === (to === GUEST))
    return { why: 'write `from` for connections to the guest, or `to` for those that it opens' }
  try {
    const rule = { action, from, to, ...readTraffic(written) }
    const isIpv6Type = rule.icmpType !== undefined && `${from}${to}`.includes(':')
    const why = isIpv6Type ? 'the types of icmp are those of IPv4' : whyNoTraffic(rule)
    return why === undefined ? rule : { why }
  } catch (error) {
    return { why: (error as Error).message.replaceAll('--', '') }
  }
}

/** Returns the complete rules of a NIC whose spec has been checked. */
export const rulesOf = ({
  rules = [],
}: {
  readonly rules?: readonly WrittenRule[] | undefined
}): NetworkRule[] => rules.map(readNicRule).flatMap((rule) => ('why' in rule ? [] : rule))
