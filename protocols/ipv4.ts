/** IPv4 addresses and subnets. Each has one spelling, so texts can be compared. */
const OCTET = String.raw`(25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)`
export const IPV4 = new RegExp(String.raw`^(${OCTET}\.){3}${OCTET}$`)
export const SUBNET = new RegExp(String.raw`^(${OCTET}\.){3}${OCTET}/(3[0-2]|[12]?\d)$`)

export const numberOf = (address: string): number =>
  address.split('.').reduce((sum, octet) => sum * 256 + Number(octet), 0)

export const printAddress = (number: number): string =>
  [24, 16, 8, 0].map((shift) => (number >>> shift) & 255).join('.')

/** Returns the address range of a subnet, of a host's address with its prefix, or of a single address. */
export function rangeOf(subnet: string): { first: number; size: number; prefix: number } {
  const [address = '', prefix = '32'] = subnet.split('/')
  const number = numberOf(address)
  const size = 2 ** (32 - Number(prefix))
  return { first: number - (number % size), size, prefix: Number(prefix) }
}

export function overlaps(one: string, other: string): boolean {
  const a = rangeOf(one)
  const b = rangeOf(other)
  return a.first < b.first + b.size && b.first < a.first + a.size
}
