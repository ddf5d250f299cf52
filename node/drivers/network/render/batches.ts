/** Renders a router's devices and routes as lines for `ip -batch`. Running the lines again interrupts no traffic. */
import type { PeerId } from '../../../../protocols/ids.ts'
import { numberOf, rangeOf } from '../../../../protocols/ipv4.ts'
import { gatewayOf, NETWORK_MTU } from '../../../../protocols/networks.ts'
import type { RouterPlan } from '../router.ts'
import { tapOf, type Wiring } from './wiring.ts'

/** The gateway has the same MAC address on every host, so a guest's ARP cache stays valid when the guest moves. */
const GATEWAY_MAC = '02:67:77:00:00:01'
/** The routing protocol number that marks the routes of `routesOf`, so that they can be found again. */
export const ROUTE_PROTOCOL = '103'
/** The routing table for packets from other hosts. */
const ARRIVALS = '100'
export const ARRIVALS_RULE = `pref 100 iif vx lookup ${ARRIVALS}`
/** The length of a tap's queue, where packets wait for an arriving guest. It covers a downtime of 300 ms at 140 Mbit/s. */
const TAP_QUEUE = 4_096

/** The sysctls of a router. All are set explicitly, because a new namespace inherits the host's values. */
export const ROUTER_SYSCTLS = {
  'ipv4/ip_forward': 1,
  ...Object.fromEntries(
    Object.entries({
      rp_filter: 0,
      send_redirects: 0,
      accept_redirects: 0,
      accept_source_route: 0,
      proxy_arp: 0,
      // ICMP errors of other hosts' routers come from the gateway's address, which is also local here.
      accept_local: 1,
      // A tap without a guest must not swallow packets that another host can deliver.
      ignore_routes_with_linkdown: 1,
    }).flatMap(([key, value]) => ['all', 'default'].map((of) => [`ipv4/conf/${of}/${key}`, value])),
  ),
}

export const newVeth = ({ veth }: Wiring, namespace: number): string[] => [
  `link add ${veth} mtu ${NETWORK_MTU} type veth peer name host mtu ${NETWORK_MTU} netns ${namespace}`,
]

export const hostEnd = ({ dialer, host, router, veth }: Wiring): string[] => [
  `address replace ${host}/31 dev ${veth} scope link`,
  `address replace ${dialer}/32 dev ${veth} scope link`,
  `link set ${veth} up`,
  `route replace default via ${router} dev ${veth} table ${numberOf(dialer)}`,
]

/**
 * Returns the policy rule for the host's connections to guests. `protocol kernel` keeps systemd-networkd from removing
 * the rule.
 */
export const dialerRule = ({ dialer }: Wiring): string =>
  `pref 100 from ${dialer} lookup ${numberOf(dialer)} protocol kernel`

/**
 * Adds or removes the host's route to the network's subnet. The route has its own metric, so that it replaces no route
 * of the host.
 */
export const lanRoute = ({ entry, subnet }: RouterPlan, { router, veth }: Wiring): string[] => [
  entry?.routesLan === true
    ? `route replace ${subnet} via ${router} dev ${veth} proto ${ROUTE_PROTOCOL} metric ${ROUTE_PROTOCOL}`
    : `route flush dev ${veth} proto ${ROUTE_PROTOCOL}`,
]

export const routerEnd = (subnet: string, { host, router }: Wiring): string[] => [
  `address replace ${gatewayOf(subnet)}/32 dev lo`,
  `address replace ${router}/31 dev host`,
  'link set lo up',
  'link set host up',
  `route replace unreachable ${subnet}`,
  `route replace default via ${host} dev host`,
]

export const endOf = (tap: string): string => tap.replace('tap', 'end')

export const newTap = (tap: string, isVeth = false): string[] => [
  isVeth ? `link add ${tap} type veth peer name ${endOf(tap)}` : `tuntap add ${tap} mode tap vnet_hdr`,
  `link set ${tap} address ${GATEWAY_MAC} mtu ${NETWORK_MTU} txqueuelen ${TAP_QUEUE} up`,
]

/**
 * Sets a tap's gateway address and its guest's neighbour entry. The entry is permanent, because a guest that has not
 * arrived yet answers no ARP.
 */
export const tapAddresses = (
  tap: string,
  subnet: string,
  { address, mac }: RouterPlan['cards'][number],
): string[] => [
  `address replace ${gatewayOf(subnet)}/${rangeOf(subnet).prefix} dev ${tap} noprefixroute`,
  `neighbour replace ${address} lladdr ${mac} dev ${tap} nud permanent`,
]

export const bytesPerSecond = (rateMbit: number): number => Math.round(rateMbit * 125_000)

/** Returns the `tc` line that limits the rate towards the guest. The nftables ruleset limits the other direction. */
export function tapRate(tap: string, rateMbit: number): string {
  const rate = bytesPerSecond(rateMbit)
  const burst = Math.max(16_384, Math.round(rate / 50))
  return `qdisc replace dev ${tap} root tbf rate ${rate}bps burst ${burst} limit ${5 * burst + 65_536}`
}

/** The next hop of each route, keyed by `ADDRESS table TABLE`. */
export type Routes = ReadonlyMap<string, string>

export const routeKey = (address: string, table = 'main'): string => `${address} table ${table}`
export const routeKeysOf = (address: string): string[] => [routeKey(address), routeKey(address, ARRIVALS)]

/**
 * Computes a router's routes from its plan.
 * @param devices The devices that exist. Routes over other devices are left out.
 */
export function routesOf(
  { cards, entry, routes }: Pick<RouterPlan, 'cards' | 'entry' | 'routes'>,
  wiring: Wiring,
  devices: ReadonlySet<string>,
  addressOf: (host: PeerId) => string,
): Routes {
  const all = new Map<string, string>()
  const add = (key: string, device: string, via?: string): void => {
    if (devices.has(device))
      all.set(key, via === undefined ? `dev ${device}` : `via ${via} dev ${device} onlink`)
  }
  for (const [address, host] of Object.entries(routes)) add(routeKey(address), 'vx', addressOf(host))
  for (const { address, isLeaving, vm } of cards) {
    if (routes[address] === undefined) add(routeKey(address), tapOf(wiring, vm))
    else if (isLeaving !== true) add(routeKey(address, ARRIVALS), tapOf(wiring, vm))
  }
  if (entry !== undefined) add(routeKey(entry.address), 'host', wiring.host)
  for (const { address } of entry?.laptops?.all ?? []) add(routeKey(address), wiring.laptops)
  return all
}

/**
 * Returns the lines that turn the present routes into the wanted routes. New routes are added first, so that an
 * arriving guest always has a route.
 */
export function routeChanges(present: Routes, wanted: Routes): string[] {
  const changed = [...wanted].filter(([key, to]) => present.get(key) !== to)
  const gone = [...present.keys()].filter((key) => !wanted.has(key))
  return [
    ...changed.map(([key, to]) => `route replace ${key} proto ${ROUTE_PROTOCOL} ${to}`),
    ...gone.map((key) => `route delete ${key}`),
  ]
}
