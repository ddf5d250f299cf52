/**
 * Renders the tables that routers add to their host's own nftables. The host's firewall still sees every packet, and
 * may drop it.
 */
import type { HostPort, RouterPlan } from '../router.ts'
import { chain, hook, table, when } from './nftables.ts'
import { FORWARDER_PORT, type Wiring } from './wiring.ts'

export const hostTableOf = ({ veth }: Wiring): string => `godwit-${veth}`

/**
 * Returns a router's table on the host. Clients from outside are source-NATed to the ingress address, so that every
 * router applies the same rules to them.
 *
 * @param published The published ports of all routers on this host, which the host's own guests may use too.
 */
export function hostRuleset(
  { entry, subnet }: RouterPlan,
  wiring: Wiring,
  published: readonly HostPort[],
): string {
  const { dialer, host, router } = wiring
  const from = `iifname "${wiring.veth}"`
  const to = `oifname "${wiring.veth}"`
  return table(hostTableOf(wiring), [
    // This chain runs before DNAT, which would hide that a container's published port is a port of the host.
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
    // Guests must not reach the host itself at a published port. The port may have lost its router, and a program of
    // the host may listen on it.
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
    // Of the loopback addresses only 127.0.0.1 is redirected, because the host's resolver may be at 127.0.0.53.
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
  /**
   * The devices that the host had when its routers turned forwarding on. A later device, such as a VPN's, is not among
   * them.
   */
  readonly earlier: readonly string[]
  /** The host's devices on which forwarding was on before the routers turned it on. */
  readonly forwarding: readonly string[]
  /** The bridges whose frames pass the forward hook, because of br_netfilter. */
  readonly filtered: readonly string[]
}

/**
 * Returns the table that drops new forwarding between the host's own devices, after the routers have turned forwarding
 * on.
 */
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
