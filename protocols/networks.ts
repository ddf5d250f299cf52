/** The shapes and constants that logs and messages share for networks that span sites (design.md, section 13). */
import { name, ulid } from './ids.ts'
import { IPV4, printAddress, rangeOf, SUBNET } from './ipv4.ts'
import { ADDRESSES_OF_VM_MAX } from './limits.ts'
import { integer, list, matching, type Of, oneOf, optional, record } from './shape.ts'

/**
 * The MTU of every network. It fits even a relayed tunnel over IPv6 and PPPoE, so it never has to change for a running
 * guest.
 */
export const NETWORK_MTU = 1_300

export const ipv4 = matching(IPV4, 'an IPv4 address')
export const subnet = matching(SUBNET, 'an IPv4 subnet')
export const portNumber = integer(1, 65_535)
/**
 * How often an address has been issued. If a restored log brings back a deleted holder, the holder with the higher
 * serial has the address.
 */
export const serial = integer(1, 2 ** 32)

/**
 * An issued IP address as the VM that holds it records it. `network` is an id, because a later network may have the
 * same `name`.
 */
export const issuedAddress = record({ network: ulid, name, address: ipv4, serial })
export type IssuedAddress = Of<typeof issuedAddress>
export const issuedAddresses = list(issuedAddress, ADDRESSES_OF_VM_MAX)

/**
 * Returns the gateway address of a subnet, which is the same at every host. The gateway is also the guests' DHCP and
 * DNS server.
 */
export const gatewayOf = (of: string): string => printAddress(rangeOf(of).first + 1)

export const ruleAction = oneOf('allow', 'deny')
/**
 * A firewall rule of a network. `from` and `to` are each a tag, `any`, or one of `lan`, `laptops` and `internet`, which
 * no VM can have as a tag.
 */
export const networkRule = record({
  action: ruleAction,
  from: name,
  to: name,
  protocol: optional(oneOf('tcp', 'udp', 'icmp')),
  ports: optional(record({ first: portNumber, last: portNumber })),
  icmpType: optional(integer(0, 255)),
})
export type NetworkRule = Of<typeof networkRule>
export const RESERVED_TAGS: readonly string[] = ['any', 'lan', 'laptops', 'internet']
