/**
 * Renders the files of a router's three dnsmasq processes.
 *
 *   dhcp       restarts when the NICs change, so that no old lease withholds an address from its next NIC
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
    // Replies are broadcast, because for a unicast reply dnsmasq would overwrite the NIC's permanent neighbour entry.
    'dhcp-broadcast',
    `dhcp-lease-max=${size}`,
    // Leases are infinite, because an address never changes, and the renewals of two NICs with the same MAC would
    // conflict.
    `dhcp-range=${printAddress(first)},static,${printAddress(2 ** 32 - size)},infinite`,
    `dhcp-option=option:dns-server,${gatewayOf(subnet)}`,
    'dhcp-option=option:domain-name,internal',
    'dhcp-option=option:domain-search,internal',
    `dhcp-option-force=option:mtu,${NETWORK_MTU}`,
    ...cards
      .flatMap(({ address, mac, name, vm }) => {
        // Guests are matched by tap, because a VM that replaces a lost VM (a fork) has the MAC of its original. The
        // host name is a separate option, because in dhcp-host a name such as `ignore` or `5m` would be a keyword.
        const tag = `tag:${tapOf(wiring, vm)}`
        return [`dhcp-host=${mac},${tag},${address}`, `dhcp-option=${tag},12,"${name}"`]
      })
      .sort(),
  ])
}

/** Returns the DNS server's configuration. The TTL is 0, or an unhealthy VM would stay in guests' caches. */
export const dnsConfig = (names: string, { host }: Wiring): string =>
  fileOf([
    'no-resolv',
    'local-ttl=0',
    `addn-hosts=${names}`,
    `servers-file=${names}.local`,
    `server=${host}#${FORWARDER_PORT}`,
  ])

/**
 * Returns the configuration of the DNS forwarder on the host.
 * @param resolvers The text of /etc/resolv.conf. Its hash is included so that a change restarts dnsmasq, which would
 * not notice a change of a bind-mounted file.
 */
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
 * Returns the file that makes the mesh's names local. No query for them leaves the router, so a site that is cut off
 * answers at once, even an AAAA query without a result. All other names go to the LAN's server, which may have its own
 * names in .internal. That includes subdomains of a short name such as `app`.
 */
export const localNamesFile = ({ names }: RouterPlan): string =>
  fileOf(
    Object.keys(names).flatMap((name) => [
      `server=/${name}/`,
      ...(name.split('.').length <= 2 ? [`server=/*.${name}/#`] : []),
    ]),
  )
