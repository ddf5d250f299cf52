/** Operations on the policy and the balance of a site (operations.ts), and what its leader asks its hosts (peer-questions.ts). */
import { z } from 'zod'
import { SITE_PEERS_MAX } from '../../../protocols/limits.ts'
import { MODES, policyKeys, writtenPolicy } from '../../placement/policy/schema.ts'
import { flag, nothing, type Rows, typedName } from './row.ts'

const ofSite = z.strictObject({ site: typedName.optional().describe('absent: the site of this peer') })
const version = z.int().min(0).optional()
const count = z.number().min(0)

const policyView = z.object({
  site: z.string(),
  version: z.number().describe('0: the default policy'),
  written: policyKeys,
  effective: policyKeys.describe('with the defaults'),
  versions: z
    .array(z.object({ version: z.number(), appliedAt: z.string(), restores: z.number().nullable() }))
    .describe('those that the log keeps, the one in force last'),
  changed: z.array(z.string()).optional().describe('of apply and rollback: the keys whose value changes'),
})
export type PolicyView = z.infer<typeof policyView>

const addedHost = z.strictObject({
  like: typedName.optional().describe('the host from which it has what is not given; absent: the largest'),
  name: z.string().min(1).max(63).optional(),
  cpus: z.int().min(1).max(65_536).optional(),
  memoryMiB: z.int().min(1).optional(),
  diskBytes: z.int().min(1).optional(),
  labels: z.record(z.string().max(63), z.string().max(63)).optional(),
})
export type AddedHost = z.infer<typeof addedHost>

const wishes = ofSite.extend({
  even: flag,
  cold: flag.describe('also move guests that have to be restarted for it'),
  movesMax: z.int().min(1).optional(),
})

const balanceView = z.object({
  site: z.string(),
  id: z.string().describe('of its steps, for godwit rebalance --accept; empty without steps'),
  mode: z.enum(MODES),
  steps: z.array(
    z.object({
      kind: z.string().describe('move, sleep or wake'),
      name: z.string().describe('of the VM or host'),
      from: z.string(),
      to: z.string(),
      goal: z.string(),
      reason: z.string(),
      gain: z.number(),
      gainUnit: z.string(),
      costBytes: z.number().describe('what the move would send, roughly'),
    }),
  ),
  unmet: z.array(z.object({ goal: z.string(), reason: z.string() })).describe('what the steps do not mend'),
  notes: z.array(z.string()).describe('what the plan could not know or use'),
  job: z.string().optional().describe('that carries the steps out'),
})
export type BalanceView = z.infer<typeof balanceView>

const replayView = z.object({
  policy: z.enum(['current', 'new']),
  hours: z.number().describe('of history'),
  moves: z.number(),
  movedBytes: z.number(),
  sleeps: z.number(),
  wakes: z.number(),
  unmetCpuShare: z.number(),
  overloadedHours: z.number().describe('added up over the hosts'),
  asleepHours: z.number(),
  steps: z.array(z.object({ at: z.string(), text: z.string() })).describe('the first ones'),
})
export type ReplayView = z.infer<typeof replayView>

const policy = { answer: policyView, kind: 'policy', askers: 'mesh', foundIn: ['mesh'] } as const
const balance = { ...policy, answer: balanceView, kind: 'plan' } as const

export const BALANCE = {
  'policy.show': {
    ...policy,
    params: ofSite.extend({ version }),
    answer: policy.answer.extend({ timeZone: z.string().optional().describe('of its hours and prices') }),
    changes: false,
  },
  'policy.apply': {
    ...policy,
    params: ofSite.extend({
      policy: writtenPolicy,
      dryRun: flag,
      ifVersion: version.describe('refuse it unless this version is in force'),
    }),
    changes: true,
  },
  'policy.rollback': { ...policy, params: ofSite.extend({ version, dryRun: flag }), changes: true },
  'policy.test': {
    ...policy,
    params: ofSite.extend({
      policy: writtenPolicy,
      hours: z
        .number()
        .min(0.01)
        .max(30 * 24)
        .default(7 * 24),
    }),
    answer: z.array(replayView),
    kind: 'policy-replay',
    changes: false,
  },
  'balance.plan': {
    ...balance,
    params: wishes.extend({
      without: z.array(typedName).max(SITE_PEERS_MAX).default([]),
      added: z.array(addedHost).max(16).default([]),
      spreads: flag.describe('as balance.start: spread the VMs if nothing is wrong but that a host is empty'),
    }),
    changes: false,
  },
  'balance.start': {
    ...balance,
    params: wishes.extend({
      accept: z.string().min(1).max(64).optional().describe('only the steps with this id'),
    }),
    changes: true,
  },
} as const satisfies Rows

export const BALANCE_QUESTIONS = {
  /** Asks a host what moves from and to it would cost, as far as it knows without reading a disk. */
  'balance.costs': {
    params: nothing,
    answer: z.object({
      guests: z.array(
        z.object({ vm: z.string(), memoryBytes: count, writtenBytes: count, whyCold: z.string() }),
      ),
      /** The VMs of which the host has a recovery point or a kept copy. */
      copies: z.array(z.string()),
      /** The bytes that the host has stored of each image of the site's VMs. */
      images: z.record(z.string(), count),
    }),
    askers: 'site',
  },
} as const
