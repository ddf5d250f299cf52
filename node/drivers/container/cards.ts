/**
 * Builds the steps of a container's plan (plan.ts) that set up its NICs. NIC N is the container's ethN, with the
 * addresses that a VM would get. The functions are pure.
 */
import { join } from 'node:path'
import { NETWORK_MTU } from '../../../protocols/networks.ts'
import { namespaceDescriptor, tapDescriptor, type Veth } from '../network/taps.ts'
import { forwardsOf } from '../../vm/forwards.ts'
import { isIpv6 } from '../../vm/spec/spec-devices.ts'
import type { VmSpec } from '../../vm/spec/spec.ts'
import { portInUse } from '../qemu/start-messages.ts'
import { HOME } from './runc-config.ts'
import { inGroup } from '../common/loopback-means.ts'
import { BACKLOG } from '../common/tools.ts'
import type { BridgePort } from '../network/linux/bridge-ports.ts'
import { isOnLink } from '../../vm/nic-rules.ts'

export type Step = readonly [name: string, ...words: (number | string)[]]

type Nic = VmSpec['nics'][number] & { readonly index: number; readonly mac: string }
/** The host's end of the veth pair of a bridged NIC. */
type Port = BridgePort & { readonly name: string }
/** How the slirp4netns of a NIC behind NAT is kept from the host's loopback (../common/loopback-ruleset.ts). */
export type Nat = {
  /** The group id with which slirp4netns runs, and by which nftables recognises it. */
  readonly group: number
  /** Whether the gateway's address leads to the loopback, of which nftables opens only the listed ports. */
  readonly hasOpenGateway: boolean
}
export type Card = Nic & {
  readonly mtu: number
  readonly veth?: Veth
  readonly port?: Port
  /** The host's NIC on which a NIC on the LAN is a macvlan. */
  readonly parent?: string
  readonly nat?: Nat | undefined
}

/** What the containers of a spec say about names. */
export type Naming = {
  readonly name: string
  /** Further names of the container itself. */
  readonly aliases: readonly string[]
  readonly hosts: Readonly<Record<string, string>>
  readonly nameServers: readonly string[]
  readonly searchDomains: readonly string[]
  /** Whether its programs may expect Docker's resolver. */
  readonly isOfStack: boolean
}

const NET = `${HOME}/net`
const RESOLVER = '127.0.0.11'
/**
 * The MTU of a `user` NIC. slirp4netns copies each packet, so large packets are faster, and they never reach a physical
 * network.
 */
const USER_MTU = 65_520

export const userAddress = (index: number, last = 15): string => `10.0.${2 + index}.${last}`

export const userCard = (nic: Nic): Card => ({
  ...nic,
  mtu: USER_MTU,
  address: `${userAddress(nic.index)}/24`,
  gateway: userAddress(nic.index, 2),
  nameServers: [userAddress(nic.index, 3)],
})

export function networkCard(nic: Nic, veth: Veth): Card {
  const { address, gateway } = veth
  return { ...nic, veth, mtu: NETWORK_MTU, address, gateway, nameServers: [gateway] }
}

const usesDhcp = ({ address, address6 }: Card): boolean => (address ?? address6) === undefined
/** Returns the metric of a NIC's default route, so that the first NIC is preferred. */
const metricOf = ({ index }: Card): number => 100 * (index + 1)

/**
 * Returns the container's hostname, hosts and resolver files, by path. A system container that uses DHCP runs its own
 * client, and keeps its own resolv.conf.
 */
export function hostFiles(naming: Naming, cards: readonly Card[], isSystem: boolean): Record<string, string> {
  const { aliases, hosts, name } = naming
  const others = Object.entries(hosts).map(([host, address]) => `${address} ${host}\n`)
  const fixed = cards.filter((card) => isOnLink(card) && !usesDhcp(card)).map(({ index }) => `eth${index}`)
  const first = naming.isOfStack ? (cards.find(({ veth }) => veth) ?? cards[0]) : cards[0]
  const own = first?.address?.split('/')[0] ?? '127.0.1.1'
  return {
    '/etc/hostname': `${name}\n`,
    '/etc/hosts': `127.0.0.1 localhost\n::1 localhost ip6-localhost ip6-loopback\n${own} ${[name, ...new Set(aliases)].join(' ')}\n${others.join('')}`,
    ...(!(isSystem && learnsResolvers(naming, cards)) && { '/etc/resolv.conf': resolversOf(naming, cards) }),
    // NICs with a fixed address are marked as unmanaged, or systemd-networkd would drop the address and use DHCP.
    ...(isSystem &&
      fixed.length > 0 && {
        '/run/systemd/network/00-godwit.network': `[Match]\nName=${fixed.join(' ')}\n[Link]\nUnmanaged=yes\n`,
      }),
  }
}

const routersOf = (cards: readonly Card[]): string[] => cards.flatMap(({ veth }) => veth?.gateway ?? [])

/** Whether the container gets resolver.pl. One router alone can answer all its questions, unless it names servers. */
const hasResolver = ({ isOfStack, nameServers }: Naming, cards: readonly Card[]): boolean =>
  routersOf(cards).length > (isOfStack || nameServers.length > 0 ? 0 : 1)

/**
 * Returns the text of resolv.conf. If a NIC is on a Godwit network, the servers of other NICs are left out: only a
 * router knows its network's names, and a resolver accepts the first "no such name".
 */
function resolversOf(naming: Naming, cards: readonly Card[]): string {
  const routers = routersOf(cards)
  const ofCards = routers.length > 0 ? routers : cards.flatMap(({ nameServers = [] }) => nameServers)
  const others = naming.nameServers.length > 0 ? naming.nameServers : ofCards
  // The other servers stay listed behind resolver.pl, because it answers no queries over TCP.
  const servers = [...(hasResolver(naming, cards) ? [RESOLVER] : []), ...others]
  const domains = [...(routers.length > 0 ? ['internal'] : []), ...naming.searchDomains]
  const lines = servers.map((each) => `nameserver ${each}\n`).join('')
  return domains.length > 0 && lines !== '' ? `search ${domains.join(' ')}\n${lines}` : lines
}

const learnsResolvers = (naming: Naming, cards: readonly Card[]): boolean =>
  cards.some(usesDhcp) && resolversOf(naming, cards) === ''

function resolverSteps(naming: Naming, cards: readonly Card[]): Step[] {
  if (!hasResolver(naming, cards)) return []
  const routers = routersOf(cards)
  const servers = naming.nameServers.length > 0 ? naming.nameServers : routers.slice(0, 1)
  const ready = `${HOME}/resolver`
  const script = ['perl', join(import.meta.dirname, 'resolver.pl'), ready, routers.join(), servers.join()]
  return [
    ['run', 'nsenter', `--net=${NET}`, 'ip', 'link', 'set', 'lo', 'up'],
    ['helper', 'resolver', 'nsenter', `--net=${NET}`, ...script],
    ['wait', ready],
  ]
}

/**
 * Returns steps that make the supervisor keep each router's namespace and a file with the NIC's name open, on the
 * descriptors where network/linux/lost-holder.ts looks.
 */
export const routerSteps = (cards: readonly Card[]): Step[] =>
  cards.flatMap(({ index, veth }): Step[] =>
    veth === undefined
      ? []
      : [
          ['keep', namespaceDescriptor(index), veth.namespace],
          ['file', veth.name, ''],
          ['keep', tapDescriptor(index), veth.name],
        ],
  )

export function cardSteps(naming: Naming, cards: readonly Card[], isSystem: boolean): Step[] {
  const { name } = naming
  const batch = ['nsenter', `--net=${NET}`, 'ip', '-batch', 'cards']
  const dynamic = isSystem ? [] : cards.filter(usesDhcp)
  return [
    ...cards.flatMap((card) => deviceSteps(name, card)),
    ['file', 'cards', ['link set lo up', ...cards.flatMap(addressLines), ''].join('\n')],
    // A system container's NICs are configured at each boot, because it may take them down when it reboots.
    [isSystem ? 'at-boot' : 'run', ...batch],
    ...dynamic.flatMap((card, at) => dhcpSteps(name, card, at === 0 && learnsResolvers(naming, cards))),
    ...resolverSteps(naming, cards),
  ]
}

function deviceSteps(name: string, card: Card): Step[] {
  const { index, mtu, nat, parent, port, veth } = card
  if (parent !== undefined)
    return [
      [
        'run',
        'ip',
        'link',
        'add',
        'link',
        parent,
        'name',
        `eth${index}`,
        'netns',
        NET,
        'type',
        'macvlan',
        'mode',
        'bridge',
      ],
    ]
  if (port !== undefined) return bridgeSteps(card, port)
  if (veth !== undefined) {
    const router = `--net=/proc/1/fd/${namespaceDescriptor(index)}`
    return [['run', 'nsenter', router, 'ip', 'link', 'set', veth.end, 'netns', NET, 'name', `eth${index}`]]
  }
  const socket = `${HOME}/slirp${index}`
  const program = [...(nat === undefined ? [] : inGroup(nat.group)), 'slirp4netns']
  const gateway = nat?.hasOpenGateway ? [] : ['--disable-host-loopback']
  const confined = [...gateway, '--enable-sandbox', '--enable-seccomp']
  const terms = [
    `--mtu=${mtu}`,
    `--cidr=${userAddress(index, 0)}/24`,
    `--api-socket=${socket}`,
    '--netns-type=path',
  ]
  return [
    ['helper', `slirp4netns for eth${index}`, ...program, ...confined, ...terms, NET, `eth${index}`],
    ['wait', socket],
    ...forwardsOf([card]).map((forward): Step => {
      const request = {
        proto: forward.protocol,
        host_addr: forward.address || '0.0.0.0',
        host_port: forward.port,
        guest_addr: userAddress(index),
        guest_port: forward.guestPort,
      }
      return [
        'ask',
        socket,
        JSON.stringify({ execute: 'add_hostfwd', arguments: request }),
        portInUse(name, forward).why,
      ]
    }),
    ...(card.forwards?.length ? [['backlog', BACKLOG, `slirp4netns for eth${index}`] as const] : []),
  ]
}

/**
 * Returns the steps that attach a NIC to a bridge. The port goes up last, so that no frame reaches another VLAN. It
 * gets a high MAC address, because a bridge adopts the lowest address of its ports.
 */
function bridgeSteps({ index, mac, mtu }: Card, { bridge, name, vlans }: Port): Step[] {
  const inner = ['peer', 'name', `eth${index}`, 'netns', NET]
  const outer = [name, 'address', `fe${mac.slice(2)}`, 'mtu', mtu, 'master', bridge]
  return [
    ['run', 'ip', 'link', 'add', ...outer, 'type', 'veth', ...inner],
    ...vlans.map((words): Step => ['run', 'bridge', 'vlan', ...words.split(' '), 'dev', name]),
    ['run', 'ip', 'link', 'set', name, 'up'],
  ]
}

function addressLines(card: Card): string[] {
  const device = `dev eth${card.index}`
  return [
    `link set ${device} address ${card.mac} mtu ${card.mtu} up`,
    ...[card.address, card.address6].flatMap((address) =>
      address === undefined
        ? []
        : `address replace ${address} ${device} ${isIpv6(address) ? 'nodad' : 'broadcast +'}`,
    ),
    ...[card.gateway, card.gateway6].flatMap((gateway) =>
      gateway === undefined
        ? []
        : `route replace default via ${gateway} ${device} metric ${metricOf(card)} onlink`,
    ),
  ]
}

/**
 * Returns the steps that start a DHCP client. The client runs as the container's root, which has no rights on the host.
 * The start waits 5 s for a lease; then the client goes on asking.
 */
function dhcpSteps(name: string, card: Card, setsResolvers: boolean): Step[] {
  const path = `${HOME}/dhcp${card.index}`
  const resolvers = `{ [ -z "$domain" ] || echo "search $domain"; for each in $dns; do echo "nameserver $each"; done; }`
  const script = [
    '#!/bin/sh -f',
    'case $1 in deconfig) exec ip -4 address flush dev "$interface" ;; bound | renew) ;; *) exit ;; esac',
    'ip address replace "$ip/${mask:-24}" broadcast + dev "$interface"',
    `[ -z "$router" ] || ip route replace default via "\${router%% *}" dev "$interface" metric ${metricOf(card)} onlink`,
    setsResolvers ? `${resolvers} >${HOME}/etc/resolv.conf\n` : '',
  ]
  const client = [
    'busybox',
    'udhcpc',
    '-b',
    '-t5',
    '-T1',
    '-A5',
    `-ieth${card.index}`,
    `-s${path}`,
    `-xhostname:${name}`,
  ]
  return [
    ['script', path, script.join('\n')],
    ['run', 'nsenter', `--user=${HOME}/user`, `--net=${NET}`, ...client],
  ]
}
