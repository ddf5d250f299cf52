/** Operations on networks that span sites. */
import { z } from 'zod'
import { SITE_VMS_MAX } from '../../../protocols/limits.ts'
import { plainName } from '../../vm/spec/spec-devices.ts'
import { flag, listOf, named, type Rows, typedName } from './row.ts'

export const ruleAction = z.enum(['allow', 'deny'])

export const networkView = z.object({
  id: z.string(),
  name: z.string(),
  project: z.string().optional().describe('default when absent'),
  subnet: z.string(),
  gateway: z.string().describe('also the DHCP and DNS server of its guests'),
  mtu: z.number(),
  default: ruleAction.describe('for a connection that no rule matches'),
  blockSize: z.number().describe('addresses that a site gets at a time'),
  freeBlocks: z.number(),
  freeHere: z.number().describe("addresses that this peer's site can give while it is cut off"),
  awaited: z
    .array(z.string())
    .describe('sites from which a recovered mesh has to hear before it gives blocks'),
})
export type NetworkView = z.infer<typeof networkView>

export const NETWORK_OPERATIONS = {
  'network.list': { ...listOf('network', networkView), path: '/v1/networks' },
  'network.create': {
    params: z.strictObject({
      name: plainName,
      project: plainName.optional(),
      subnet: z.string().max(64),
      default: ruleAction.default('allow'),
      dryRun: flag,
    }),
    answer: networkView.extend({
      unchecked: z.array(z.string()).describe('hosts that did not say which LANs they have'),
      unserved: z.array(z.string()).describe('sites that have no addresses yet'),
    }),
    kind: 'network',
    changes: true,
  },
  'network.delete': {
    params: named.extend({ force: flag, dryRun: flag }),
    answer: networkView,
    kind: 'network',
    changes: true,
    foundIn: ['mesh'],
  },
} as const satisfies Rows

export const NETWORK_QUESTIONS = {
  /** Asks a host for an interface whose addresses overlap a subnet. */
  'network.overlaps': {
    params: z.strictObject({ subnet: z.cidrv4() }),
    answer: z.array(z.object({ name: typedName, other: typedName })).max(1),
    askers: 'mesh',
  },
  /** Lists the VMs of the answering peer's site that have a NIC on the network. */
  'network.users': { params: named, answer: z.array(typedName).max(2 * SITE_VMS_MAX), askers: 'mesh' },
} as const
