/**
 * Builds cloud-init's network configuration for the NICs of a VM. Without that configuration, cloud-init starts only
 * the first NIC, with DHCP.
 */
import type { VmId } from '../../../protocols/ids.ts'
import { NETWORK_MTU } from '../../../protocols/networks.ts'
import { isIpv6 } from '../../vm/spec-devices.ts'
import type { VmSpec } from '../../vm/spec.ts'
import { macOf } from '../../vm/mac.ts'

type Card = VmSpec['nics'][number] & { readonly name: string; readonly mac: string }

/** The route metric of the first NIC, as netplan sets it, and the increment for each further NIC. */
const METRIC = 100

/**
 * Returns the network configuration, or undefined if cloud-init needs none. It is written as JSON, which is valid YAML
 * with all strings quoted.
 */
export function networkConfig(vm: VmId, { cloudInit, machine = 1, nics }: VmSpec): string | undefined {
  if (cloudInit?.networkConfig !== undefined) return cloudInit.networkConfig
  const cards = nics.map((nic, index) => ({ ...nic, name: `eth${index}`, mac: nic.mac ?? macOf(vm, index) }))
  if (cards.some(({ address, address6 }) => (address ?? address6) !== undefined)) return textOf(fixed(cards))
  // A VM without cloud-init data gets no configuration, because the seed would add a disk to it. The seeds of machine
  // layout 1 must never change.
  return cards.length > 1 && cloudInit !== undefined && machine > 1 ? textOf(dynamic(cards)) : undefined
}

/**
 * Builds a configuration with fixed addresses. It uses format version 1, in which every cloud-init release finds a NIC
 * by its MAC address.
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
 * Builds a DHCP configuration. It uses format version 2, because only that can rank default routes, and keep a boot
 * from waiting for a NIC whose network has no DHCP server.
 */
const dynamic = (cards: readonly Card[]): object => ({
  version: 2,
  ethernets: Object.fromEntries(
    cards.map(({ kind, mac, name }, index) => [
      name,
      {
        match: { macaddress: mac },
        'set-name': name,
        ...mtuOf(kind),
        dhcp4: true,
        'dhcp4-overrides': { 'route-metric': METRIC * (index + 1) },
        ...(index > 0 && { optional: true }),
      },
    ]),
  ),
})

const mtuOf = (kind: Card['kind']): object => (kind === 'network' ? { mtu: NETWORK_MTU } : {})

const textOf = (config: object): string => `${JSON.stringify(config, null, 2)}\n`
