/**
 * Builds cloud-init's network configuration for the NICs of a VM. Without that configuration, cloud-init starts only
 * the first NIC, with DHCP.
 */
import type { VmId } from '../../../protocols/ids.ts'
import { numberOf } from '../../../protocols/ipv4.ts'
import { NETWORK_MTU } from '../../../protocols/networks.ts'
import { isIpv6 } from '../../vm/spec/spec-devices.ts'
import type { VmSpec } from '../../vm/spec/spec.ts'
import { macOf } from '../../vm/mac.ts'
import { userDataFor } from '../../vm/user-data/user-data-format.ts'

type Card = VmSpec['nics'][number] & {
  readonly name: string
  readonly mac: string
  readonly isOfClone: boolean
}

/** The route metric of the first NIC, as netplan sets it, and the increment for each further NIC. */
const METRIC = 100

/**
 * Returns the network configuration, or undefined if cloud-init needs none. It is written as JSON, which is valid YAML
 * with all strings quoted.
 */
export function networkConfig(vm: VmId, spec: VmSpec): string | undefined {
  const { cloudInit, machine = 1, nics } = spec
  if (cloudInit?.networkConfig !== undefined) return cloudInit.networkConfig
  const isOfClone = cloudInit?.isClone === true && nics.length > 0 && isForCloudInit(spec)
  const cards = nics.map((nic, index) => ({
    ...nic,
    isOfClone,
    name: `eth${index}`,
    mac: nic.mac ?? macOf(vm, index),
  }))
  const isFixed = cards.some(({ address, address6 }) => (address ?? address6) !== undefined)
  // A VM without cloud-init data gets no configuration, because the seed would add a disk to it. The seeds of machine
  // layout 1 must never change.
  if (!isFixed && !isOfClone && (cards.length < 2 || cloudInit === undefined || machine === 1))
    return undefined
  if (machine >= 5 && isForCloudInit(spec)) return textOf(unnamed(cards))
  return textOf(isFixed ? fixed(cards) : dynamic(cards))
}

/** Other programs read a seed too, and some of them understand fixed addresses only in format version 1. */
const isForCloudInit = ({ cloudInit, os }: VmSpec): boolean =>
  os !== 'windows' && !('reader' in userDataFor(cloudInit?.userData ?? ''))

/**
 * Builds a configuration that finds each NIC by its MAC address, and leaves its name to the guest. cloud-init cannot
 * rename a NIC for which the initramfs has taken a lease, as in Ubuntu 26.04, and the NIC then lacks its settings.
 *
 * The keys are still `ethN`, because cloud-init before 22.3 needs them to be the names unless it renders with netplan.
 */
const unnamed = (cards: readonly Card[]): object => ({
  version: 2,
  ethernets: Object.fromEntries(
    cards.map((card, index) => [
      card.name,
      { match: { macaddress: card.mac }, ...mtuOf(card.kind), ...(addressesOf(card) ?? dhcpOf(card, index)) },
    ]),
  ),
})

/** Returns the keys of format version 2 for a NIC with fixed addresses, or undefined for a NIC with DHCP. */
function addressesOf({ address, address6, gateway, gateway6, nameServers = [] }: Card): object | undefined {
  const addresses = [address, address6].filter((each) => each !== undefined)
  if (addresses.length === 0) return undefined
  // cloud-init attaches all routes to the first address in a guest that lacks netplan, and an IPv6 route may fail there.
  // So the second address uses the older key `gateway6`, unless its gateway needs `on-link`.
  const hasOwnKey = addresses.length > 1 && gateway6 !== undefined && isNeighbour(gateway6, addresses)
  const routes = [gateway, hasOwnKey ? undefined : gateway6]
    .filter((via) => via !== undefined)
    // Older releases of cloud-init do not understand `to: default` in a guest that lacks netplan.
    .map((via) => ({
      to: isIpv6(via) ? '::/0' : '0.0.0.0/0',
      via,
      ...(!isNeighbour(via, addresses) && { 'on-link': true }),
    }))
  return {
    addresses,
    ...(routes.length > 0 && { routes }),
    ...(hasOwnKey && { gateway6 }),
    ...(nameServers.length > 0 && { nameservers: { addresses: nameServers } }),
  }
}

/** Returns whether a gateway is link-local, or in the subnet of one of the addresses. */
const isNeighbour = (gateway: string, addresses: readonly string[]): boolean =>
  [...addresses, 'fe80::/10'].some((each) => {
    const [address = '', prefix] = each.split('/')
    const subnet = bitsOf(address).slice(0, Number(prefix))
    return isIpv6(address) === isIpv6(gateway) && bitsOf(gateway).startsWith(subnet)
  })

/** Returns the binary digits of an IP address. */
function bitsOf(address: string): string {
  if (!isIpv6(address)) return numberOf(address).toString(2).padStart(32, '0')
  const digitsOf = (group: string): string =>
    group.includes('.') ? bitsOf(group) : Number.parseInt(group, 16).toString(2).padStart(16, '0')
  const [head = '', tail = ''] = address
    .split('::')
    .map((half) => half.split(':').filter(Boolean).map(digitsOf).join(''))
  return head + tail.padStart(128 - head.length, '0')
}

/**
 * Builds a configuration with fixed addresses that renames the NICs. It uses format version 1, in which every
 * cloud-init release finds a NIC by its MAC address.
 */
const fixed = (cards: readonly Card[]): object => ({
  version: 1,
  config: cards.map((card) => ({
    type: 'physical',
    name: card.name,
    mac_address: card.mac,
    ...mtuOf(card.kind),
    subnets: subnetsOf(card),
  })),
})

function subnetsOf({ address, address6, gateway, gateway6, nameServers }: Card): object[] {
  const subnets = [
    { address, gateway },
    { address: address6, gateway: gateway6 },
  ].flatMap((each) =>
    each.address === undefined ? [] : [{ type: isIpv6(each.address) ? 'static6' : 'static', ...each }],
  )
  const [first, ...others] = subnets
  return first === undefined ? [{ type: 'dhcp' }] : [{ ...first, dns_nameservers: nameServers }, ...others]
}

/**
 * Builds a DHCP configuration that renames the NICs. It uses format version 2, because only that can rank default
 * routes, and keep a boot from waiting for a NIC whose network has no DHCP server.
 */
const dynamic = (cards: readonly Card[]): object => ({
  version: 2,
  ethernets: Object.fromEntries(
    cards.map((card, index) => [
      card.name,
      { match: { macaddress: card.mac }, 'set-name': card.name, ...mtuOf(card.kind), ...dhcpOf(card, index) },
    ]),
  ),
})

/** A clone asks for an address before it has a machine id of its own, from which systemd would make its client id. */
const dhcpOf = ({ isOfClone }: Card, index: number): object => ({
  dhcp4: true,
  ...(isOfClone && { 'dhcp-identifier': 'mac' }),
  'dhcp4-overrides': { 'route-metric': METRIC * (index + 1) },
  ...(index > 0 && { optional: true }),
})

const mtuOf = (kind: Card['kind']): object => (kind === 'network' ? { mtu: NETWORK_MTU } : {})

const textOf = (config: object): string => `${JSON.stringify(config, null, 2)}\n`
