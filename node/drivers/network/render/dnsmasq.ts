/**
 * The files of a router's three dnsmasq.
 *
 *   dhcp       restarts when the cards change, so that no old lease withholds an address from its next card
 *   dns        never restarts, and reads the names again on SIGHUP
 *   forwarder  runs on the host, where a resolver on loopback or IPv6 can be reached, and follows /etc/resolv.conf
 */
import { hash } from 'node:crypto'
import { printAddress, rangeOf } from '../../../../protocols/ipv4.ts'
import { gatewayOf, NETWORK_MTU } from '../../../../protocols/networks.ts'
import type { RouterPlan } from '../router.ts'
import { FORWARDER_PORT, tapOf, type Wiring } from './wiring.ts'

const fileOf = (lines: readonly string[]): string => lines.map((line) => `${line}\n`).join('')

export function dhcpConfig({ cards, subnet }: RouterPlan, wiring: Wiring): string {
  const { first, size } = rangeOf(subnet)
  return fileOf([
    'port=0',
    'no-resolv',
    'no-ping',
    'leasefile-ro',
    'dhcp-authoritative',
    'dhcp-ignore-clid',
    // For a unicast it would overwrite the card's fixed neighbour.
    'dhcp-broadcast',
    `dhcp-lease-max=${size}`,
    // An address never changes, and the renewals of two cards with one MAC would refuse each other.
    `dhcp-range=${printAddress(first)},static,${printAddress(2 ** 32 - size)},infinite`,
    `dhcp-option=option:dns-server,${gatewayOf(subnet)}`,
    'dhcp-option=option:domain-name,internal',
    'dhcp-option=option:domain-search,internal',
    `dhcp-option-force=option:mtu,${NETWORK_MTU}`,
    ...cards
      .flatMap(({ address, mac, name, vm }) => {
        // By tap, because a fork has the MAC of its original. In dhcp-host a name such as `ignore` or `5m` would be a keyword.
        const tag = `tag:${tapOf(wiring, vm)}`
        return [`dhcp-host=${mac},${tag},${address}`, `dhcp-option=${tag},12,"${name}"`]
      })
      .sort(),
  ])
}

/** Guests may not cache the names, or an unhealthy VM would stay in their answers. */
export const dnsConfig = (names: string, { host }: Wiring): string =>
  fileOf([
    'no-resolv',
    'local-ttl=0',
    `addn-hosts=${names}`,
    `servers-file=${names}.local`,
    `server=${host}#${FORWARDER_PORT}`,
  ])

/** @param resolvers The text of /etc/resolv.conf. A change restarts dnsmasq, which would miss one of a file that is mounted. */
export const forwarderConfig = ({ host }: Wiring, resolvers: string): string =>
  fileOf([
    `port=${FORWARDER_PORT}`,
    `listen-address=${host}`,
    'bind-interfaces',
    'no-poll',
    `# ${hash('sha256', resolvers)}`,
  ])

export const namesFile = ({ names }: RouterPlan): string =>
  fileOf(Object.entries(names).flatMap(([name, all]) => all.map((address) => `${address} ${name}`)))

/**
 * No question for a name of the mesh leaves the router, so a site that is cut off answers at once, also that there is no IPv6 address. All
 * other names go to the LAN's server, which may have its own in .internal. That includes those below a short name, such as `app`.
 */
export const localNamesFile = ({ names }: RouterPlan): string =>
  fileOf(
    Object.keys(names).flatMap((name) => [
      `server=/${name}/`,
      ...(name.split('.').length <= 2 ? [`server=/*.${name}/#`] : []),
    ]),
  )
