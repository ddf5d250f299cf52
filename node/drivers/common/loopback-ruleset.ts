/**
 * Renders the nftables table that keeps guests behind NAT from the host's loopback. A guest's NAT is a process that
 * opens sockets for the guest, and the table recognises those sockets by the group id of that process.
 *
 * TCP is judged without connection tracking, so the table also ends a connection that was opened while it was missing.
 */
import { isIPv4 } from 'node:net'
import type { Forward } from '../../vm/forwards.ts'

/**
 * The loopback address on which a peer opens temporary port forwards (../qemu/agent/guest-dial.ts). Nothing else uses it, so
 * a forward left by a killed peer is recognisable.
 */
export const DIAL_ADDRESS = '127.47.10.1'

type BlockedGuest = {
  readonly group: number
  readonly forwards: readonly Forward[]
  /** The ports of other peers on this machine to which QEMU itself connects, for a synchronous copy or a move. */
  readonly ownPorts: readonly number[]
}

export type OpenToGuests = {
  /** The configuration keys of the same names. */
  readonly loopbackPorts: readonly number[]
  readonly copyPorts: string
  /** The addresses of the host's name servers. */
  readonly resolvers: readonly string[]
}

/** Matches every TCP segment but the one that opens a connection. */
const NOT_OPENING = 'tcp flags & (syn | ack) != syn'
/** The table comes before destination NAT, with which Docker redirects the ports that it publishes on loopback. */
const PRIORITY = -150
/** The peer reads the refused ports every few seconds. A guest that scans all ports must not use up the kernel's memory. */
const REFUSED = 'type gid . inet_proto . inet_service; flags dynamic, timeout; timeout 30s; size 1024;'

/** Returns the chains of the table by name, each with its rules. */
export function loopbackChains(guests: readonly BlockedGuest[], open: OpenToGuests): Map<string, string[]> {
  const byGroup = `meta skgid vmap ${setOf(guests.map(({ group }) => `${group} : goto guest-${group}`))}`
  return new Map([
    ['any-guest', commonRules(open)],
    ...guests.map((guest): [string, string[]] => [`guest-${guest.group}`, guestRules(guest)]),
    ['output', [`ip daddr 127.0.0.0/8 ${byGroup}`, `ip6 daddr ::1 ${byGroup}`]],
  ])
}

function guestRules({ forwards, ownPorts }: BlockedGuest): string[] {
  const forwarded = (protocol: Forward['protocol']): number[] =>
    forwards.filter((each) => each.protocol === protocol).map(({ port }) => port)
  return [
    ...acceptPorts(`${NOT_OPENING} tcp sport`, forwarded('tcp')),
    // QEMU sends all datagrams from a forwarded port of the guest through one socket, so only answers may pass.
    ...acceptPorts('ct direction reply udp sport', forwarded('udp')),
    ...acceptPorts('tcp dport', ownPorts),
    'goto any-guest',
  ]
}

const commonRules = ({ copyPorts, loopbackPorts, resolvers }: OpenToGuests): string[] => [
  `ip saddr ${DIAL_ADDRESS} ${NOT_OPENING} accept`,
  // These two keep the connections of moves and synchronous copies, also those that an earlier peer process began.
  `${NOT_OPENING} tcp sport ${copyPorts} accept`,
  `${NOT_OPENING} tcp dport ${copyPorts} accept`,
  'meta l4proto != { tcp, udp } reject',
  ...acceptPorts('th dport', loopbackPorts),
  ...resolvers.map((address) => `${isIPv4(address) ? 'ip' : 'ip6'} daddr ${address} th dport 53 accept`),
  // A rule ends at a set that is full, so the refusals have rules of their own.
  'add @refused { meta skgid . meta l4proto . th dport }',
  'meta l4proto tcp reject with tcp reset',
  'reject',
]

const acceptPorts = (match: string, ports: readonly number[]): string[] =>
  ports.length === 0 ? [] : [`${match} ${setOf(ports)} accept`]

const setOf = (elements: readonly (number | string)[]): string => `{ ${[...new Set(elements)].join(', ')} }`

/** Returns the commands that delete a table. They succeed even if the table does not exist. */
export const noLoopbackTable = (name: string): string[] => [`table inet ${name}`, `delete table inet ${name}`]

/**
 * Returns the commands that replace a table in one transaction.
 * @param stamp The comment of each rule, by which the peer recognises the rules that it wants.
 */
export const loopbackTable = (name: string, chains: Map<string, string[]>, stamp: string): string[] => [
  ...noLoopbackTable(name),
  `table inet ${name} {`,
  `set refused { ${REFUSED} }`,
  ...[...chains].flatMap(([chain, rules]) => [
    `chain ${chain} {`,
    ...(chain === 'output' ? [`type filter hook output priority ${PRIORITY};`] : []),
    ...rules.map((rule) => `${rule} comment "${stamp}"`),
    '}',
  ]),
  '}',
]
