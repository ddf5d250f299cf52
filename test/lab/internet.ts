/**
 * A layout of the lab with an internet: each site has its own LAN, and a router that is open or does NAT with nftables.
 *
 *   quay 192.168.2.10 ─┬ br0 (NAT) wan0 11.0.0.2 ═══ wan2 ┐
 * client 192.168.2.11 ─┘                                  ├ the core, which is also the server 11.0.99.1
 *     tower 11.0.1.10 ── br0       wan0 11.0.0.1 ═══ wan1 ┘
 *
 * No device leads out of the lab. Its addresses look public, because libp2p takes those for examples as private.
 */
import { check, inside, type Site, type Tcp, type Topology, type Wire } from './topology.ts'

/** How a site is connected. Hosts of an open site also have IPv6 if any site is `ipv6-only`. */
export type Uplink = 'open' | 'ports-kept' | 'ports-random' | 'udp-blocked' | 'ipv6-only'
export type ConnectedSite = Site & { readonly uplink: Uplink }

export const SERVER = { name: 'www.example.test', address: '11.0.99.1', address6: '2a00:11:99::1' }

const NATS: Partial<Record<Uplink, { readonly flags?: string; readonly filter?: string }>> = {
  'ports-kept': {},
  'ports-random': { flags: 'fully-random' },
  'udp-blocked': { filter: 'oifname wan0 udp dport != 53 drop;' },
}

/** The addresses of a machine of a site. */
export function addressesOf(sites: readonly ConnectedSite[], site: ConnectedSite, name: string): string[] {
  return lansOf(sites, site).map(({ stem }) => `${stem}${site.peers.indexOf(name) + 10}`)
}

/** `peers` also has `SITE/router` and `internet/server`. */
export function planInternet(core: string, sites: readonly ConnectedSite[], tcp: Tcp): Topology {
  check(sites)
  const peers = new Map([['internet/server', { namespace: core, address: SERVER.address }]])
  const uplinks = new Map<string, { wire: Wire; far: boolean }>()
  const before = [
    ...namespace(core, true),
    ...[SERVER.address, SERVER.address6].map((address) => `ip -n ${core} addr add ${address} dev lo`),
  ]
  const after: string[] = []
  for (const [index, site] of sites.entries()) {
    const router = `${core}-${site.name}`
    const lans = lansOf(sites, site)
    const nat = NATS[site.uplink]
    const near = { namespace: router, device: 'wan0', address: `11.0.0.${index + 1}` }
    const far = { namespace: core, device: `wan${index + 1}`, address: '11.0.0.254' }
    uplinks.set(site.name, { wire: { near, far, prefix: '' }, far: false })
    peers.set(`${site.name}/router`, near)
    before.push(
      ...namespace(router, true),
      `ip -n ${router} link add br0 up type bridge mcast_snooping 0`,
      ...lans.map(({ stem, bits }) => `ip -n ${router} addr add ${stem}1/${bits} dev br0`),
    )
    for (const [y, name] of site.peers.entries()) {
      const own = `${router}.${name}`
      peers.set(`${site.name}/${name}`, { namespace: own, address: addressesOf(sites, site, name)[0] ?? '' })
      before.push(
        ...namespace(own, false),
        `ip -n ${own} link add eth0 up${tcp.offload ? '' : ' gso_max_segs 1'} type veth peer name lan${y} netns ${router}`,
        `ip -n ${router} link set lan${y} master br0 up`,
        ...lans.flatMap(({ stem, bits }) => [
          `ip -n ${own} addr add ${stem}${y + 10}/${bits} dev eth0`,
          `ip -n ${own} route add default via ${stem}1 congctl ${tcp.congestion}`,
        ]),
      )
    }
    after.push(
      ...[near, far].map((end) => `ip -n ${end.namespace} link set ${end.device} txqueuelen 4000 up`),
    )
    for (const { stem, bits } of lans) {
      const [here, there] = bits === 24 ? [near.address, far.address] : ['fe80::2', 'fe80::1']
      after.push(
        `ip -n ${router} addr add ${here} peer ${there} dev wan0`,
        `ip -n ${core} addr add ${there} peer ${here} dev ${far.device}`,
        `ip -n ${router} route add default via ${there} dev wan0`,
      )
      if (nat === undefined)
        after.push(`ip -n ${core} route add ${stem}0/${bits} via ${here} dev ${far.device}`)
    }
    // A packet that the router itself accepted would take the port that hole punching needs.
    if (nat !== undefined)
      after.push(`ip netns exec ${router} nft 'table ip lab {
        chain out { type nat hook postrouting priority srcnat; oifname wan0 masquerade ${nat.flags ?? ''}; }
        chain in { type filter hook input priority filter; iifname wan0 drop; }
        chain through { type filter hook forward priority filter; ${nat.filter ?? ''} }
      }'`)
  }
  const namespaces = [...peers.values()].map((each) => each.namespace)
  return { namespaces, peers, wires: [...uplinks.values()].map(({ wire }) => wire), uplinks, before, after }
}

/** A site's subnets. An address is the stem and a number. */
function lansOf(sites: readonly ConnectedSite[], site: ConnectedSite): { stem: string; bits: number }[] {
  const x = sites.indexOf(site) + 1
  const ipv6 = sites.some(({ uplink }) => uplink === 'ipv6-only')
    ? [{ stem: `2a00:11:${x}::`, bits: 64 }]
    : []
  if (site.uplink === 'ipv6-only') return ipv6
  return site.uplink === 'open'
    ? [{ stem: `11.0.${x}.`, bits: 24 }, ...ipv6]
    : [{ stem: `192.168.${x}.`, bits: 24 }]
}

/** A new namespace inherits `ip_forward` from the machine, so hosts set it too. */
const namespace = (name: string, forwards: boolean): string[] => [
  `ip netns add ${name}`,
  inside(
    name,
    `ip link set lo up; cd /proc/sys/net; echo 1 >ipv4/tcp_no_metrics_save; echo 0 >ipv6/conf/default/accept_dad
    for file in ipv4/ip_forward ipv6/conf/all/forwarding; do echo ${Number(forwards)} >$file; done`,
  ),
]
