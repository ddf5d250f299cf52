/**
 * Renders the nftables table that filters the bridge ports of one VM. Pure.
 *
 * Answers, ARP, neighbour discovery and the guest's own DHCP need no rule. Frames that are neither IP nor ARP are
 * dropped, because a second VLAN tag would hide a packet from the rules.
 */
import type { NetworkRule } from '../../../../protocols/networks.ts'
import { GUEST, hasRules, rulesOf } from '../../../vm/nic-rules.ts'
import type { VmSpec } from '../../../vm/spec/spec.ts'
import { block, chain, hook, when } from './nftables.ts'

/** `return` lets the rules of the other end judge too. */
const VERDICTS = { allow: 'return', deny: 'drop' }
const ALWAYS = [
  'meta protocol arp return',
  'meta protocol != { ip, ip6 } drop',
  'ct state established,related return',
  'icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert, nd-router-solicit, mld-listener-query, mld-listener-report, mld2-listener-report } return',
]
const TO_GUEST = [
  'udp sport 67 udp dport 68 return',
  'udp sport 547 udp dport 546 return',
  'icmpv6 type nd-router-advert return',
]
const FROM_GUEST = ['udp sport 68 udp dport 67 return', 'udp sport 546 udp dport 547 return']

export const tableOf = (prefix: string): string => `godwit-${prefix}`

/** Returns the text for `nft -f`. It only deletes the table if no NIC has rules. */
export function nicRuleset(prefix: string, nics: VmSpec['nics']): string {
  const head = `table bridge ${tableOf(prefix)}`
  const filtered = [...nics.entries()].filter(([, nic]) => hasRules(nic))
  const chains = filtered.flatMap(([index, nic]) => {
    const { incoming = [], outgoing = [] } = Object.groupBy(rulesOf(nic), ({ to }) =>
      to === GUEST ? 'incoming' : 'outgoing',
    )
    return [
      chain(`to${index}`, [
        ...ALWAYS,
        ...TO_GUEST,
        ...incoming.map(lineOf),
        VERDICTS[nic.default ?? 'allow'],
      ]),
      chain(`from${index}`, [...ALWAYS, ...FROM_GUEST, ...outgoing.map(lineOf)]),
    ]
  })
  const sent = filtered.map(([index]) => `iifname "${prefix}${index}*" jump from${index}`)
  const received = filtered.map(([index]) => `oifname "${prefix}${index}*" jump to${index}`)
  const hooks = [
    hook('filter', 'forward', 0, [...sent, ...received]),
    hook('filter', 'input', 0, sent),
    hook('filter', 'output', 0, received),
  ]
  return [head, `delete ${head}`, ...when(chains.length > 0, block(head, [...chains, ...hooks])), ''].join(
    '\n',
  )
}

function lineOf({ action, from, icmpType, ports, protocol, to }: NetworkRule): string {
  const [field, other] = to === GUEST ? ['saddr', from] : ['daddr', to]
  return [
    ...when(other !== 'any', `${other.includes(':') ? 'ip6' : 'ip'} ${field} ${other}`),
    ...when(protocol !== undefined, `meta l4proto ${protocol === 'icmp' ? '{ icmp, ipv6-icmp }' : protocol}`),
    ...when(ports !== undefined, `th dport ${[...new Set([ports?.first, ports?.last])].join('-')}`),
    ...when(icmpType !== undefined, `icmp type ${icmpType}`),
    VERDICTS[action],
  ].join(' ')
}
