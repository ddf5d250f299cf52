/**
 * Checks whether a move would put a bridged guest into another subnet, where its address is useless. A host's subnets
 * are derived from its own addresses.
 */
import { BlockList, isIPv6 } from 'node:net'
import type { VmSpec } from '../../vm/spec/spec.ts'

/** Addresses with their prefixes, by the name of the interface. */
export type Addresses = Readonly<Record<string, readonly string[] | undefined>>

/** One end of a move: the host's addresses, and the VM's spec on that host, where a bridge may have another name. */
type End = { readonly spec: VmSpec; readonly addresses: Addresses }

/**
 * Returns a warning for each NIC that would be unreachable after the move. NICs on a VLAN, or on a bridge where the
 * host has no address, cannot be checked.
 *
 * @param isLive Whether the move is live. The guest then keeps its DHCP address, whereas a guest that boots asks for a
 * new one.
 */
export function strandedCards(here: End, there: End & { readonly host: string }, isLive: boolean): string[] {
  return there.spec.nics.flatMap(({ address, address6, bridge, vlan }, index) => {
    if (bridge === undefined || vlan !== undefined) return []
    const leased = isLive ? here.addresses[here.spec.nics[index]?.bridge ?? ''] : undefined
    const fixed = [address, address6].filter((each) => each !== undefined)
    const own = fixed.length === 0 ? (leased ?? []) : fixed
    const subnets = there.addresses[bridge] ?? []
    for (const isSix of [false, true]) {
      const [old, present] = [own, subnets].map((all) =>
        all.filter((each) => each.includes(':') === isSix),
      ) as [string[], string[]]
      if (old.length === 0 || present.length === 0) continue
      if (old.some((each) => present.some((subnet) => contains(subnet, each)))) return []
      const what =
        fixed.length === 0
          ? `its address from the subnet of ${old[0]} until its DHCP lease ends`
          : `its fixed address ${old[0]}`
      return [
        `${there.spec.name} keeps ${what}, but bridge ${bridge} on ${there.host} is in another subnet (${present[0]}): it will not be reachable there`,
      ]
    }
    return []
  })
}

export function contains(subnet: string, address: string): boolean {
  const [base = '', prefix] = subnet.split('/')
  const [other = ''] = address.split('/')
  const family = isIPv6(base) ? 'ipv6' : 'ipv4'
  const list = new BlockList()
  list.addSubnet(base, Number(prefix), family)
  return list.check(other, family)
}
