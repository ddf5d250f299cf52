/** Commands for networks that span sites: create, list, delete. */
import { type Command, instead, OWN_ALONE } from '../command.ts'
import { DRY_RUN } from '../input/confirmation.ts'
import { usage } from '../failures.ts'

export const NETWORK = { name: 'network', summary: 'name or id', complete: 'network' } as const

export const NETWORK_COMMANDS: readonly Command[] = [
  {
    name: 'network create',
    summary: 'Create a network on which VMs keep their addresses at every site',
    about: 'VMs join it with `vm create --nic NAME`. Only their hosts need WireGuard, dnsmasq and nftables.',
    arguments: [{ name: 'name', summary: 'name of the network' }],
    options: [
      {
        flags: '--subnet <subnet>',
        summary: 'private IPv4 subnet that no LAN of the mesh uses: 10.77.0.0/16',
      },
      {
        flags: '--default <action>',
        summary: 'for connections that no rule matches; default: allow',
        choices: ['allow', 'deny'],
      },
      { flags: '--project <name>', summary: 'the project that it belongs to', complete: 'project' },
      DRY_RUN,
    ],
    examples: [['network create shop --subnet 10.77.0.0/16', 'enough for 500 sites']],
    ending: instead<{ name: string }>(({ name }) => `network ${name} was created`),
    timeout: '2m',
    async run(session) {
      const subnet =
        session.text('subnet') ??
        usage('--subnet is missing', 'add one that no LAN uses: --subnet 10.77.0.0/16')
      const name = session.word('name')
      const dryRun = session.has('dryRun')
      const params = {
        name,
        subnet,
        project: session.text('project'),
        dryRun,
        default: session.text('default') === 'deny' ? 'deny' : 'allow',
      } as const
      const { unchecked, unserved } = await session.print('network', 'network.create', params)
      if (unchecked.length > 0)
        session.note(`not compared with the LANs of hosts that do not answer: ${unchecked.join(', ')}`)
      if (unserved.length > 0) session.note(`these sites have no addresses yet: ${unserved.join(', ')}`)
      session.note(
        dryRun
          ? `network ${name} would be created`
          : `next: godwit vm create NAME --image IMAGE --nic ${name}`,
      )
      return 0
    },
  },
  {
    name: 'network list',
    aliases: ['ls'],
    guesses: ['net-list'],
    summary: 'List the networks',
    options: [{ flags: '--project <name>', summary: 'only those of this project', complete: 'project' }],
    examples: [['network list', 'with the addresses that this site has left']],
    lists: true,
    timeout: '10s',
    method: 'network.list',
    kind: 'network',
  },
  {
    name: 'network tunnels',
    summary: "List this host's tunnels to other hosts, with their paths and traffic",
    about: 'The first packet for a host opens its tunnel, and five minutes without any close it.',
    examples: [['network tunnels', 'direct, relayed, or over the connections of the mesh']],
    lists: true,
    timeout: '10s',
    method: 'tunnel.list',
    kind: 'tunnel',
  },
  {
    name: 'network delete',
    aliases: ['rm'],
    summary: 'Delete a network that no VM uses, with its rules and ways in',
    arguments: [NETWORK],
    options: [
      { flags: '--force', summary: 'although some sites do not answer; their VMs lose the network' },
      DRY_RUN,
    ],
    destroys: {
      what: 'the network, its rules and its ways in',
      question: ({ words }) => `Delete network ${words['network']}?`,
    },
    examples: [['network delete shop --yes', 'hosts remove what they have set up for it']],
    ending: OWN_ALONE,
    timeout: '2m',
    async run(session) {
      const name = session.word('network')
      const dryRun = session.has('dryRun')
      const network = await session.print('network', 'network.delete', {
        name,
        force: session.has('force'),
        dryRun,
      })
      session.note(`network ${network.name} ${dryRun ? 'would be' : 'was'} deleted`)
      return 0
    },
  },
]
