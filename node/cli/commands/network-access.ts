/** Commands for a network's ingress and firewall rules, and `network show` and `network check`. */
import { ICMP_TYPES, portOf, readTraffic, splitProtocol, type WrittenTraffic } from '../../vm/traffic.ts'
import type { Drop } from '../../rpc/operations/network-access.ts'
import { type Command, instead, type OptionRow } from '../command.ts'
import { DRY_RUN } from '../input/confirmation.ts'
import { usage } from '../failures.ts'
import { changeAtHosts, changeNetwork, targetOf } from '../network-changes.ts'
import type { Session } from '../session.ts'
import { NETWORK } from './network.ts'
import type { Answer } from '../../rpc/operations.ts'

/** The flags that the rules of networks and of NICs share. */
export const TRAFFIC_FLAGS: readonly OptionRow[] = [
  { flags: '--port <ports>', summary: '5432, 8000-8099 or 53/udp' },
  {
    flags: '--protocol <protocol>',
    summary: 'default: tcp with --port, else all',
    choices: ['tcp', 'udp', 'icmp'],
  },
  {
    flags: '--icmp-type <type>',
    summary: 'a number, or a name such as echo-request',
    complete: Object.keys(ICMP_TYPES),
  },
  { flags: '--at <number>', summary: 'its place in the list; default: last' },
]

export const ACTION = { name: 'action', summary: 'allow or deny', complete: ['allow', 'deny'] } as const
const HOST = {
  flags: '--host <peer>',
  summary: 'the entry host; default: this one',
  complete: 'peer',
} as const

const EXITS: Readonly<Record<Drop, number>> = {
  closed: 1,
  router: 1,
  rule: 3,
  default: 3,
  stopped: 4,
  'other-network': 4,
  'no-target': 4,
  host: 5,
  tunnel: 5,
  silent: 5,
}

const NETWORK_CHANGED = instead<Answer<'network.publish'>>(
  ({ change, network }) => `network ${network} was changed: ${change}`,
)

export const NETWORK_ACCESS_COMMANDS: readonly Command[] = [
  {
    name: 'network show',
    summary: 'Show the VMs, services, rules and ways in of a network',
    arguments: [NETWORK],
    examples: [['network show shop', "with the static route for each site's LAN"]],
    timeout: '20s',
    method: 'network.show',
    kind: 'network-detail',
  },
  {
    name: 'network check',
    summary: 'Test a connection, and name the rule or hop that drops it',
    about:
      'It exits with 1 if the port is closed, 3 if the rules deny it, 4 if a VM is stopped or on another network, and 5 if a host, a tunnel or the guest does not answer.',
    arguments: [
      { name: 'from', summary: 'a VM or a laptop', complete: 'vm' },
      {
        name: 'to',
        summary: 'a VM, service or address, with :PORT or :PORT/udp; without a port it is pinged',
        complete: 'vm',
      },
    ],
    options: [
      { flags: '--network <network>', summary: 'default: the first that has both', complete: 'network' },
    ],
    examples: [
      ['network check web db:5432', 'with the path, the round trip and the MTU'],
      ['network check web db', 'a ping'],
    ],
    timeout: '1m',
    async run(session) {
      const { target: to, ...port } = targetOf(session.word('to'))
      const params = { from: session.word('from'), to, ...port, network: session.text('network') }
      const { droppedBy } = await session.print('network-check', 'network.check', params)
      return droppedBy === null ? 0 : (EXITS[droppedBy] ?? 1)
    },
  },
  {
    name: 'network publish',
    summary: 'Open a port of a host that leads to a VM or a service, wherever it runs',
    about:
      'New connections to a service are spread over its healthy VMs. For the rules, clients have the tag `lan`. With several entry hosts, all of them forward the port at all times.',
    arguments: [
      NETWORK,
      { name: 'target', summary: 'a VM or a service, with :PORT or :PORT/udp', complete: 'vm' },
    ],
    options: [
      { flags: '--port <port>', summary: "of the host; default: the target's" },
      { ...HOST, repeat: true },
      DRY_RUN,
    ],
    examples: [
      ['network publish shop web:80 --port 8080', 'at port 8080 of this host'],
      ['network publish shop dns:53/udp --host mast', 'at another host'],
      ['network publish shop web:443 --host quay --host mast', 'at two hosts, so that one may fail'],
    ],
    ending: NETWORK_CHANGED,
    timeout: '2m',
    run(session) {
      const { port: targetPort, protocol, target } = targetOf(session.word('target'))
      if (targetPort === undefined) usage(`${target} has no port`, `write it as ${target}:80`)
      const port = portOf(session.text('port') ?? `${targetPort}`)
      return changeAtHosts(session, 'network.publish', { target, targetPort, protocol, port })
    },
  },
  {
    name: 'network unpublish',
    summary: 'Close a published port',
    arguments: [NETWORK, { name: 'port', summary: 'of the host: PORT or PORT/udp' }],
    options: [{ ...HOST, summary: 'if several hosts publish that port', repeat: true }, DRY_RUN],
    examples: [
      ['network unpublish shop 8080', 'at the host that has it'],
      ['network unpublish shop 443 --host quay --host mast', 'at both of its entry hosts'],
    ],
    ending: NETWORK_CHANGED,
    timeout: '2m',
    run(session) {
      const [port, protocol = 'tcp'] = splitProtocol(session.word('port'))
      return changeAtHosts(session, 'network.unpublish', { port: portOf(port), protocol })
    },
  },
  {
    name: 'network route',
    summary: 'Make a host the way into a network for its LAN',
    about: 'It prints the static route that the LAN needs. For the rules, clients have the tag `lan`.',
    arguments: [NETWORK],
    options: [HOST, { flags: '--remove', summary: 'close the way again' }, DRY_RUN],
    examples: [
      ['network route shop', 'through this host'],
      ['network route shop --host mast --remove', 'no longer through mast'],
    ],
    ending: NETWORK_CHANGED,
    timeout: '2m',
    run: (session) =>
      changeNetwork(session, 'network.route', { host: session.text('host'), remove: session.has('remove') }),
  },
  {
    name: 'network join',
    summary: 'Print a WireGuard file that lets a laptop into a network',
    about: 'The file has the only copy of its private key. For the rules, the laptop has the tag `laptops`.',
    arguments: [
      NETWORK,
      { name: 'laptop', summary: 'a name for it; default: laptop-1, laptop-2, …', optional: true },
    ],
    options: [
      { ...HOST, summary: 'the entry host; default: one with a public address' },
      { flags: '--endpoint <address>', summary: 'at which the laptop reaches --host, with or without :PORT' },
      DRY_RUN,
    ],
    examples: [
      ['network join shop anna', 'save it as shop.conf, for wg-quick or a WireGuard app'],
      ['network join shop anna --host mast --endpoint vpn.example.org', 'behind a forwarded port'],
    ],
    ending: { otherwise: 'the laptop was added to the network' },
    timeout: '2m',
    run: async (session) => (await import('../wireguard-file.ts')).joinLaptop(session),
  },
  {
    name: 'network leave',
    summary: 'Remove a laptop from a network',
    arguments: [NETWORK, { name: 'laptop', summary: 'its name' }],
    options: [DRY_RUN],
    destroys: {
      what: "the laptop's access to the network",
      question: ({ words }) => `Remove ${words['laptop']} from ${words['network']}?`,
    },
    examples: [['network leave shop anna --yes', 'its file stops working']],
    ending: NETWORK_CHANGED,
    timeout: '2m',
    async run(session) {
      return changeNetwork(session, 'network.leave', { laptop: session.word('laptop') })
    },
  },
  {
    name: 'network rule add',
    summary: 'Allow or deny connections by the tags of VMs',
    about:
      'The first rule that matches a new connection decides. Answers need no rule, and open connections stay.',
    arguments: [NETWORK, ACTION],
    options: [
      { flags: '--from <tag>', summary: 'a tag of VMs, lan or laptops', otherwise: 'any' },
      { flags: '--to <tag>', summary: 'a tag of VMs, laptops or internet', otherwise: 'any' },
      ...TRAFFIC_FLAGS,
      DRY_RUN,
    ],
    examples: [
      ['network rule add shop allow --from web --to db --port 5432', 'between two tags'],
      ['network rule add shop deny --from db --to internet --at 1', 'before all others'],
    ],
    ending: NETWORK_CHANGED,
    timeout: '2m',
    run: (session) =>
      changeNetwork(session, 'network.rule.add', {
        action: actionOf(session),
        from: session.text('from') ?? 'any',
        to: session.text('to') ?? 'any',
        at: session.count('at'),
        ...readTraffic(trafficIn(session)),
      }),
  },
  {
    name: 'network rule list',
    aliases: ['ls'],
    summary: 'List the rules of a network',
    arguments: [NETWORK],
    examples: [['network rule list shop', 'in the order in which they are tried']],
    lists: true,
    timeout: '20s',
    method: 'network.rule.list',
    kind: 'network-rule',
  },
  {
    name: 'network rule remove',
    aliases: ['rm'],
    summary: 'Remove a rule',
    arguments: [NETWORK, { name: 'number', summary: 'as in `network rule list`' }],
    options: [
      { flags: '--if-rule <text>', summary: 'refuse unless the rule reads as --dry-run has printed it' },
      DRY_RUN,
    ],
    examples: [['network rule remove shop 2', 'the later ones move up']],
    ending: NETWORK_CHANGED,
    timeout: '2m',
    run(session) {
      const number = session.word('number')
      if (!/^[1-9]\d*$/.test(number))
        usage(`${number} is not the number of a rule`, `godwit network rule list ${session.word('network')}`)
      return changeNetwork(session, 'network.rule.remove', {
        number: Number(number),
        ifRule: session.text('ifRule'),
      })
    },
  },
  {
    name: 'network rule default',
    summary: 'Allow or deny the connections that no rule matches',
    about: 'The way out to the internet stays open unless a rule names `internet`.',
    arguments: [NETWORK, ACTION],
    options: [DRY_RUN],
    examples: [['network rule default shop deny', 'only what a rule allows reaches a VM']],
    ending: NETWORK_CHANGED,
    timeout: '2m',
    run: (session) => changeNetwork(session, 'network.rule.default', { action: actionOf(session) }),
  },
]

export const actionOf = (session: Session): string =>
  ACTION.complete.find((each) => each === session.word('action')) ??
  usage(`${session.word('action')}: write allow or deny`)

export const trafficIn = (session: Session): WrittenTraffic => ({
  protocol: session.text('protocol'),
  port: session.text('port'),
  icmpType: session.text('icmpType'),
})
