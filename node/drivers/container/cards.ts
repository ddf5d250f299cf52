/** The network cards of a container, as steps of its plan (plan.ts). Card N is its ethN, with the addresses that a VM would get. Pure. */
import { NETWORK_MTU } from '../../../protocols/networks.ts'
import { namespaceDescriptor, tapDescriptor, type Veth } from '../network/taps.ts'
import { forwardsOf } from '../../vm/forwards.ts'
import { isIpv6 } from '../../vm/spec-devices.ts'
import type { VmSpec } from '../../vm/spec.ts'
import { portInUse } from '../qemu/start-messages.ts'
import { HOME } from './runc-config.ts'
import { BACKLOG } from '../common/tools.ts'
import type { BridgePort } from '../network/linux/bridge-ports.ts'

export type Step = readonly [name: string, ...words: (number | string)[]]

type Nic = VmSpec['nics'][number] & { readonly index: number; readonly mac: string }
/** The host's end of a card on a bridge. */
type Port = BridgePort & { readonly name: string }
export type Card = Nic & { readonly mtu: number; readonly veth?: Veth; readonly port?: Port }

const NET = `${HOME}/net`
/** slirp4netns copies each packet, so few large ones are faster. They never reach a wire. */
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
/** The first card has the default route. */
const metricOf = ({ index }: Card): number => 100 * (index + 1)

/** The text of each file, by its path. A system container that uses DHCP runs its own client, and keeps its own resolv.conf. */
export function hostFiles(
  name: string,
  cards: readonly Card[],
  isSystem: boolean,
  aliases: readonly string[] = [],
): Record<string, string> {
  const fixed = cards.filter((card) => card.port && !usesDhcp(card)).map(({ index }) => `eth${index}`)
  const own = cards[0]?.address?.split('/')[0] ?? '127.0.1.1'
  return {
    '/etc/hostname': `${name}\n`,
    '/etc/hosts': `127.0.0.1 localhost\n::1 localhost ip6-localhost ip6-loopback\n${own} ${[name, ...new Set(aliases)].join(' ')}\n`,
    ...(!(isSystem && learnsResolvers(cards)) && { '/etc/resolv.conf': resolversOf(cards) }),
    // systemd-networkd would drop a fixed address, and ask DHCP.
    ...(isSystem &&
      fixed.length > 0 && {
        '/run/systemd/network/00-godwit.network': `[Match]\nName=${fixed.join(' ')}\n[Link]\nUnmanaged=yes\n`,
      }),
  }
}

/** Only a router knows the names of its network, and a resolver takes the first "no such name" that it gets. */
function resolversOf(cards: readonly Card[]): string {
  const routed = cards.filter(({ veth }) => veth !== undefined)
  const servers = (routed.length > 0 ? routed : cards).flatMap(({ nameServers = [] }) => nameServers)
  return (
    (routed.length > 0 ? 'search internal\n' : '') + servers.map((each) => `nameserver ${each}\n`).join('')
  )
}

const learnsResolvers = (cards: readonly Card[]): boolean => cards.some(usesDhcp) && resolversOf(cards) === ''

/** The supervisor keeps each router's namespace, and a file with the card's name, where network/linux/lost-holder.ts looks. */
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

export function cardSteps(name: string, cards: readonly Card[], isSystem: boolean): Step[] {
  const batch = ['nsenter', `--net=${NET}`, 'ip', '-batch', 'cards']
  const dynamic = isSystem ? [] : cards.filter(usesDhcp)
  return [
    ...cards.flatMap((card) => deviceSteps(name, card)),
    ['file', 'cards', ['link set lo up', ...cards.flatMap(addressLines), ''].join('\n')],
    // A system may take its cards down when it reboots.
    [isSystem ? 'at-boot' : 'run', ...batch],
    ...dynamic.flatMap((card, at) => dhcpSteps(name, card, at === 0 && learnsResolvers(cards))),
  ]
}

function deviceSteps(name: string, card: Card): Step[] {
  const { index, mtu, port, veth } = card
  if (port !== undefined) return bridgeSteps(card, port)
  if (veth !== undefined) {
    const router = `--net=/proc/1/fd/${namespaceDescriptor(index)}`
    return [['run', 'nsenter', router, 'ip', 'link', 'set', veth.end, 'netns', NET, 'name', `eth${index}`]]
  }
  const socket = `${HOME}/slirp${index}`
  const confined = ['--disable-host-loopback', '--enable-sandbox', '--enable-seccomp']
  const terms = [
    `--mtu=${mtu}`,
    `--cidr=${userAddress(index, 0)}/24`,
    `--api-socket=${socket}`,
    '--netns-type=path',
  ]
  return [
    ['helper', `slirp4netns for eth${index}`, 'slirp4netns', ...confined, ...terms, NET, `eth${index}`],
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
        portInUse(name, forward),
      ]
    }),
    ...(card.forwards?.length ? [['backlog', BACKLOG, `slirp4netns for eth${index}`] as const] : []),
  ]
}

/** The port goes up last, so no frame reaches another VLAN. A bridge takes the lowest address of its ports, so this one is high. */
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

/** The DHCP client runs as the container's root, which has no rights on the host. The start waits 5 s for a lease; then the client goes on asking. */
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
