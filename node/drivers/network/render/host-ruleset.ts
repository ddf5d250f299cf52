/** What routers add to their host's own nftables. The host's firewall still sees every packet, and may drop it. */
import type { HostPort, RouterPlan } from '../router.ts'
import { chain, hook, table, when } from './nftables.ts'
import { FORWARDER_PORT, type Wiring } from './wiring.ts'

export const hostTableOf = ({ veth }: Wiring): string => `godwit-${veth}`

/**
 * The host gives clients the entry's address, so every router judges them alike.
 *
 * @param published The ports of all its routers. Its own guests are clients of them too.
 */
export function hostRuleset(
  { entry, subnet }: RouterPlan,
  wiring: Wiring,
  published: readonly HostPort[],
): string {
  const { dialer, host, router } = wiring
  const [from, to] = [`iifname "${wiring.veth}"`, `oifname "${wiring.veth}"`]
  return table(hostTableOf(wiring), [
    // Before NAT, which would hide that a port of a container is one of the host.
    hook('filter', 'prerouting', -150, [
      `${from} ct direction reply accept`,
      `${from} ip daddr ${host} meta l4proto { tcp, udp } th dport ${FORWARDER_PORT} accept`,
      ...published.map(
        ({ port, protocol }) =>
          `${from} ip daddr != { 127.0.0.0/8, 169.254.0.0/16 } ${protocol} dport ${port} accept`,
      ),
      `${from} fib daddr type { local, broadcast, anycast, multicast } drop`,
      `iifname != "lo" ip daddr ${host}/30 drop`,
      `iifname != "lo" ip saddr ${dialer} drop`,
    ]),
    // Such a port may have lost its router, and got a program of the host.
    hook(
      'filter',
      'input',
      0,
      published.map(
        ({ port, protocol }) =>
          `${from} ct direction original ${protocol} dport ${port} ip daddr != ${host} drop`,
      ),
    ),
    hook('filter', 'forward', 0, [
      `${from} oifname "gwn*" ct status dnat accept`,
      `${from} oifname "gwn*" drop`,
      `${from} ct state invalid drop`,
      `${to} ct direction reply accept`,
      `${to} ct status dnat accept`,
      ...when(entry?.routesLan === true, `${to} ip daddr ${subnet} accept`),
      `${to} drop`,
    ]),
    hook('filter', 'output', 0, [`${to} ip saddr ${dialer} meta skuid != 0 drop`]),
    chain(
      'published',
      (entry?.ports ?? []).map(({ port, protocol }) => `${protocol} dport ${port} dnat to ${router}`),
    ),
    hook('nat', 'prerouting', -100, [
      'ip daddr != { 127.0.0.0/8, 169.254.64.0/18 } fib daddr type local jump published',
    ]),
    // Other loopback addresses stay the host's: its resolver may be at 127.0.0.53.
    hook('nat', 'output', -100, [
      'ip daddr != 127.0.0.2-127.255.255.255 fib daddr type local jump published',
    ]),
    hook('nat', 'postrouting', 100, [
      `ip saddr ${router} oifname != "gwn*" masquerade`,
      ...when(entry !== undefined, `${to} ip saddr != ${dialer} snat to ${entry?.address}`),
    ]),
  ])
}

type Devices = {
  /** Those that the host had when its routers turned forwarding on. One of a later VPN is not among them. */
  readonly earlier: readonly string[]
  /** Those of them that have forwarded before. */
  readonly forwarding: readonly string[]
  /** Bridges whose frames pass this hook (br_netfilter). */
  readonly filtered: readonly string[]
}

/** For a host on which the routers have turned forwarding on. */
export function forwardingRuleset(name: string, { earlier, filtered, forwarding }: Devices): string {
  const all = `{ ${earlier.map((each) => `"${each}"`).join(', ')} }`
  return table(name, [
    hook('filter', 'forward', 0, [
      ...forwarding.map((each) => `iifname "${each}" accept`),
      ...filtered.map((each) => `iifname "${each}" oifname "${each}" accept`),
      `iifname ${all} oifname ${all} counter drop`,
    ]),
  ])
}
