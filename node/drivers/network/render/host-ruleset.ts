/** What routers add to their host's own nftables. The host's firewall still sees every packet, and may drop it. */
import type { RouterPlan } from '../router.ts'
import { chain, hook, table, when } from './nftables.ts'
import { FORWARDER_PORT, type Wiring } from './wiring.ts'

export const hostTableOf = ({ veth }: Wiring): string => `godwit-${veth}`

/** The host gives clients the entry's address, so every router judges them alike. */
export function hostRuleset({ entry, subnet }: RouterPlan, wiring: Wiring): string {
  const { dialer, host, router } = wiring
  const [from, to] = [`iifname "${wiring.veth}"`, `oifname "${wiring.veth}"`]
  return table(hostTableOf(wiring), [
    // Before NAT, which would hide that a port of a container is one of the host.
    hook('filter', 'prerouting', -150, [
      `${from} ct direction reply accept`,
      `${from} ip daddr ${host} meta l4proto { tcp, udp } th dport ${FORWARDER_PORT} accept`,
      `${from} fib daddr type { local, broadcast, anycast, multicast } drop`,
      `iifname != "lo" ip daddr ${host}/30 drop`,
      `iifname != "lo" ip saddr ${dialer} drop`,
    ]),
    hook('filter', 'forward', 0, [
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
      'iifname != "gwn*" ip daddr != 127.0.0.0/8 fib daddr type local jump published',
    ]),
    // Other loopback addresses stay the host's: its resolver may be at 127.0.0.53.
    hook('nat', 'output', -100, [
      'ip daddr != 127.0.0.2-127.255.255.255 fib daddr type local jump published',
    ]),
    hook('nat', 'postrouting', 100, [
      `ip saddr ${router} masquerade`,
      ...when(entry !== undefined, `${to} ip saddr != ${dialer} snat to ${entry?.address}`),
    ]),
  ])
}

type Exempt = {
  /** Devices that have forwarded before. */
  readonly forwarding: readonly string[]
  /** Those of programs that turn forwarding on themselves. */
  readonly managed: readonly string[]
  /** Bridges whose frames pass this hook (br_netfilter). */
  readonly filtered: readonly string[]
}

/** For a host on which the routers have turned forwarding on. */
export const forwardingRuleset = (name: string, { filtered, forwarding, managed }: Exempt): string =>
  table(name, [
    hook('filter', 'forward', 0, [
      ...['gwn*', ...managed].flatMap((each) => [`iifname "${each}" accept`, `oifname "${each}" accept`]),
      ...forwarding.map((each) => `iifname "${each}" accept`),
      ...filtered.map((each) => `iifname "${each}" oifname "${each}" accept`),
      'drop',
    ]),
  ])
