/** Operations on a network's firewall rules and ingress, and `network show` and `network check`. */
import { z } from 'zod'
import { NETWORK_RULES_MAX } from '../../../protocols/limits.ts'
import { WIREGUARD_KEY } from '../../state/network-entries.ts'
import { plainName } from '../../vm/spec/spec-devices.ts'
import { networkView, ruleAction } from './networks.ts'
import { flag, named, type Rows, typedName } from './row.ts'

const text = z.string()
const texts = z.array(text)
const port = z.int().min(1).max(65_535)
const transport = z.enum(['tcp', 'udp'])
const protocol = z.enum(['tcp', 'udp', 'icmp'])
const key = text.regex(WIREGUARD_KEY)
const ruleNumber = z.int().min(1).max(NETWORK_RULES_MAX)

const ruleFields = {
  action: ruleAction,
  from: plainName,
  to: plainName,
  protocol: protocol.exactOptional(),
  ports: z.strictObject({ first: port, last: port }).exactOptional(),
  icmpType: z.int().min(0).max(255).exactOptional(),
}
const ruleView = z.object({ number: z.number(), ...ruleFields })
export type RuleView = z.infer<typeof ruleView>

const networkDetail = networkView.extend({
  vms: z.array(
    z.object({
      id: text,
      name: text,
      site: text,
      host: text,
      address: text,
      state: z.enum(['running', 'unhealthy', 'stopped', 'unreachable']),
      tags: texts,
    }),
  ),
  services: z.array(z.object({ name: text, healthy: texts, others: texts })),
  rules: z.array(ruleView),
  entries: z.array(
    z.object({
      host: text,
      address: text.describe('under which guests see its clients'),
      reachable: z.boolean(),
    }),
  ),
  ports: z.array(
    z.object({
      host: text,
      protocol: transport,
      port: z.number(),
      kind: z.enum(['vm', 'service']),
      target: text,
      targetPort: z.number(),
      addresses: texts.describe('that get new connections'),
    }),
  ),
  laptops: z.array(z.object({ name: text, address: text, host: text, port: z.number(), publicKey: text })),
  routes: z.array(
    z.object({ site: text, host: text, command: text.describe("to type at the LAN's router") }),
  ),
  opensRoute: text.nullable().describe("the command that opens a route for this site's LAN, if it has none"),
  blocks: z.array(z.object({ site: text, subnets: texts })),
})
export type NetworkDetail = z.infer<typeof networkDetail>

const networkChange = z.object({
  network: text,
  change: text,
  applied: texts.describe('hosts'),
  unreachable: texts.describe('hosts that apply it when they are back'),
  failed: z.array(z.object({ host: text, why: text })).describe('hosts that keep trying'),
  notes: texts,
})
export type NetworkChange = z.infer<typeof networkChange>

const path = z.enum(['local', 'direct', 'relayed', 'mesh', 'down'])
const drop = z.enum([
  'stopped',
  'other-network',
  'no-target',
  'host',
  'router',
  'tunnel',
  'rule',
  'default',
  'closed',
  'silent',
])
export type Drop = z.infer<typeof drop>

const networkCheck = z.object({
  network: text,
  from: text,
  to: text,
  path: path.nullable(),
  rttMs: z.number().nullable(),
  mtu: z.number().nullable(),
  rule: z.number().nullable().describe('the first one that matches'),
  droppedBy: drop.nullable(),
  hops: z.array(z.object({ hop: text, state: z.enum(['ok', 'warning', 'problem']), text })),
})
export type NetworkCheck = z.infer<typeof networkCheck>

const changing = named.extend({ dryRun: flag })
const atHost = changing.extend({ host: typedName.optional() })
const CHANGE = { answer: networkChange, kind: 'network-change', changes: true } as const
const READ = { params: named, changes: false, foundIn: ['mesh'] } as const

export const NETWORK_ACCESS_OPERATIONS = {
  'network.show': {
    ...READ,
    answer: networkDetail,
    kind: 'network-detail',
    path: '/v1/network',
    takesQuery: true,
  },
  'network.publish': {
    ...CHANGE,
    params: atHost.extend({ target: typedName, targetPort: port, protocol: transport, port }),
  },
  'network.unpublish': { ...CHANGE, params: atHost.extend({ protocol: transport, port }) },
  'network.route': { ...CHANGE, params: atHost.extend({ remove: flag }) },
  'network.join': {
    ...CHANGE,
    params: atHost.extend({ laptop: plainName.optional(), key }),
    answer: networkChange.extend({
      laptop: text,
      address: text,
      subnet: text,
      dns: text,
      mtu: z.number(),
      hostKey: text,
      hostAddress: text,
      isPublic: z.boolean(),
      port: z.number(),
    }),
    kind: 'network-laptop',
  },
  'network.leave': { ...CHANGE, params: changing.extend({ laptop: typedName }) },
  'network.rule.list': { ...READ, answer: z.array(ruleView), kind: 'network-rule' },
  'network.rule.add': { ...CHANGE, params: changing.extend({ ...ruleFields, at: ruleNumber.optional() }) },
  'network.rule.remove': {
    ...CHANGE,
    params: changing.extend({
      number: ruleNumber,
      ifRule: text.optional().describe('refuse unless the rule reads like this'),
    }),
  },
  'network.rule.default': { ...CHANGE, params: changing.extend({ action: ruleAction }) },
  'network.check': {
    params: z.strictObject({
      from: typedName,
      to: typedName,
      network: typedName.optional(),
      protocol,
      port: port.optional(),
    }),
    answer: networkCheck,
    kind: 'network-check',
    changes: false,
    reaches: 'guest',
  },
} as const satisfies Rows

const network = text.regex(/^[0-9A-Z]{26}$/)
const connection = z.strictObject({ network, from: z.ipv4(), to: z.ipv4(), protocol, port: port.optional() })
const echo = z.object({ state: z.enum(['open', 'closed', 'silent']), rttMs: z.number() })

export const NETWORK_ACCESS_QUESTIONS = {
  /** Waits until the answering host's router matches the mesh's log. */
  'network.applied': {
    params: z.strictObject({ network }),
    answer: z.object({ warnings: z.array(z.string().max(400)).max(16).optional() }),
    askers: 'mesh',
  },
  /**
   * Asks a host for the key, port and address with which it can be an ingress. Fails with PORT_IN_USE if the `wanted`
   * port is taken.
   */
  'network.entrance': {
    params: z.strictObject({ network, wanted: z.strictObject({ protocol: transport, port }).optional() }),
    answer: z.object({ key, laptopPort: port, lanAddress: z.ipv4().optional() }),
    askers: 'mesh',
  },
  /**
   * Asks the host of `from` to ping that guest, and to test the tunnel that the route to `to` takes. An answer without
   * `path` means that there is no route.
   */
  'network.probe-source': {
    params: connection,
    answer: z.object({
      guest: echo.optional(),
      path: path.optional(),
      next: typedName.optional(),
      via: typedName.optional(),
      rttMs: z.number().optional(),
      mtu: z.number().optional(),
    }),
    askers: 'mesh',
  },
  /** Asks the host of `to` whether its firewall rules allow the connection and, if so, how the guest responds. */
  'network.probe-target': {
    params: connection,
    answer: z.object({
      action: ruleAction,
      rule: ruleView.optional(),
      hasRouteBack: z.boolean(),
      ping: echo.optional(),
      port: echo.optional(),
    }),
    askers: 'mesh',
  },
} as const
