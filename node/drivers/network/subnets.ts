/** Which subnets a network may have. */
import { numberOf, overlaps, printAddress, rangeOf, SUBNET } from '../../../protocols/ipv4.ts'

/**
 * The private ranges that a network may use. Any other subnet would hide a part of the internet from guests and their
 * hosts.
 */
export const PRIVATE = ['10.0.0.0/8', '172.16.0.0/12', '192.168.0.0/16', '100.64.0.0/10', '198.18.0.0/15']
/** The allowed prefix lengths. The largest subnet holds BLOCKS_MAX address blocks of the largest size. */
const PREFIX = { min: 14, max: 28 }

export function whyNoSubnet(text: string): string | undefined {
  if (text.includes(':')) return 'guests get IPv4 addresses, also on hosts that have IPv6 alone'
  if (!SUBNET.test(text)) return 'write an address with its prefix, such as 10.77.0.0/16'
  const { first, prefix } = rangeOf(text)
  if (prefix < PREFIX.min || prefix > PREFIX.max)
    return `the prefix must be from /${PREFIX.min} to /${PREFIX.max}`
  if (first !== numberOf(text.split('/')[0] ?? ''))
    return `that subnet is written ${printAddress(first)}/${prefix}`
  const isPrivate = PRIVATE.some((each) => overlaps(each, text) && rangeOf(each).prefix <= prefix)
  return isPrivate ? undefined : `it must be a part of one of ${PRIVATE.join(', ')}`
}

/**
 * Returns the host's interface addresses that overlap `subnet`.
 * @param interfaces A host's addresses with their prefixes.
 */
export const overlapsOf = (
  subnet: string,
  interfaces: Readonly<Record<string, readonly string[]>> = {},
): { name: string; other: string }[] =>
  Object.entries(interfaces).flatMap(([name, all]) =>
    all.filter((other) => SUBNET.test(other) && overlaps(other, subnet)).map((other) => ({ name, other })),
  )
