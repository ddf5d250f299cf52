/** `site recover` (operations.ts), and what peers ask each other for it (peer-questions.ts). */
import { z } from 'zod'
import { SITE_VMS_MAX, SPEC_BYTES_MAX } from '../../../protocols/limits.ts'
import { assetViews } from './estates.ts'
import { pointView } from './points.ts'
import { early, flag, job, named, remoteBytes, type Rows, startsJob, typedName, VM_ID } from './row.ts'
import { bridgeMap } from './vms.ts'
import { causeView } from '../cause-view.ts'

const order = named.extend({
  to: typedName.describe('site or peer that is to run its VMs'),
  bridges: bridgeMap,
  drill: flag.describe('start copies without a network, check them, and delete them'),
})

const vmPlan = z.object({
  id: z.string(),
  name: z.string(),
  state: z.enum(['ready', 'recovered', 'impossible']),
  why: z.string().describe('why it cannot come back'),
  causes: z.array(causeView).optional().describe('why the hosts refuse it, as codes with parameters'),
  as: z.string().describe('its name afterwards'),
  to: z.string().describe('the peer that gets it'),
  toId: z.string(),
  start: z.boolean(),
  point: pointView.nullable(),
  remoteBytes,
  lostMs: z.number().nullable().describe('from the point until the site was last heard, or else until now'),
})
export type VmRecovery = z.infer<typeof vmPlan>

const meshRecovery = z.object({
  on: z.string().describe('the trusted peer with the newest log of the mesh, which recovers that log'),
  onId: z.string(),
  unheard: z.array(z.string()).describe('trusted peers outside the lost site that may have a newer log'),
  toConfirm: z.array(z.string()).describe('sites with signers, which follow only after `raft confirm`'),
})
export type MeshRecovery = z.infer<typeof meshRecovery>

const planView = z.object({
  site: z.string(),
  to: z.string(),
  heardAt: z
    .string()
    .nullable()
    .describe('when the site was last heard; null while it answers, or if unknown'),
  isListed: z.boolean().describe('whether a peer knows which VMs the site had; else only replicas tell'),
  first: z.string().describe('what has to be done before; empty if nothing'),
  mesh: meshRecovery.optional().describe('present if `site.recover.mesh` can do what `first` asks for'),
  vms: z.array(vmPlan).describe('in the order of their starts'),
  missing: z
    .array(z.string())
    .describe('peers of other sites that did not answer, and may hold newer points'),
  left: assetViews.describe('what does not follow the VMs; the ports do with `publishPorts`'),
})
export type RecoveryPlan = z.infer<typeof planView>

/**
 * The outcome for one VM in the result of the job. `time` is the time of its recovery point. `tookMs` is the time from
 * the start of the job until the VM was ready.
 */
export type RecoveryResult = Record<'as' | 'detail' | 'name' | 'on' | 'outcome', string> & {
  readonly time: string | null
  readonly lostMs: number | null
  readonly tookMs: number | null
}

export const LOST_SITE = {
  'site.recover.plan': {
    params: order,
    answer: planView,
    kind: 'site-recovery',
    changes: false,
    askers: 'mesh',
  },
  'site.recover': {
    params: order.extend({
      force: flag,
      early,
      publishPorts: z.literal(true).optional().describe("open the site's published ports at `to`"),
    }),
    ...startsJob,
    askers: 'mesh',
    shownBy: 'godwit job list --filter subject=',
  },
  /** Recovers the mesh's log if it has no majority without the lost site. */
  'site.recover.mesh': {
    params: order.pick({ name: true, to: true }),
    answer: z.object({
      generation: z.string(),
      on: z.string().describe('the peer that has recovered the log; empty if the mesh had its majority'),
    }),
    kind: 'mesh-recovery',
    changes: true,
    askers: 'mesh',
  },
} as const satisfies Rows

const vm = z.string().regex(VM_ID)
const site = z.string().max(64)
const vms = <T extends z.ZodRawShape>(fields: T) =>
  z.array(z.object({ id: vm, name: z.string().max(256), ...fields })).max(SITE_VMS_MAX)

const meshLog = z.object({
  generation: z.number(),
  commit: z.number(),
  lastIndex: z.number(),
  needsSite: z.boolean().describe('whether its voters are no majority without the site'),
  canRecover: z.boolean(),
})
export type MeshLog = z.infer<typeof meshLog>

export const LOST_SITE_QUESTIONS = {
  /**
   * Asks a peer about another site: whether that site answers it, and whether it holds replicas of the site's VMs or a
   * copy of its log.
   */
  'recovery.remains': {
    params: z.strictObject({ site }),
    answer: z.object({
      answers: z.string().max(256).describe('a peer of the site that has just answered; empty if none'),
      silentMs: z.number().nullable(),
      replicas: vms({ atMs: z.number(), isOff: z.boolean().optional() }),
      log: z
        .object({ generation: z.number(), index: z.number(), vms: vms({ start: z.boolean() }) })
        .optional(),
      mesh: meshLog.optional(),
    }),
    askers: 'mesh',
  },
  /** Asks a trusted peer to start a new generation from its log of the mesh, without the lost site. */
  'recovery.mesh': {
    params: z.strictObject({ site }),
    answer: z.object({ generation: z.int().min(0) }),
    askers: 'mesh',
    changes: true,
  },
  /**
   * Asks a peer how its site would take one VM of the lost site `from`, for `vm failover`. `only` restricts the choice to
   * one host.
   */
  'recovery.place': {
    params: z.strictObject({ name: vm, from: site, point: z.ulid(), only: z.string().max(64).optional() }),
    answer: z.object({
      as: z.string().max(256),
      host: z.string().max(64),
      start: z.boolean(),
      caveat: z.string().max(4_096),
      lacksMajority: z.boolean(),
    }),
    askers: 'mesh',
  },
  /** Asks a host to take over one VM of the lost site `from`. */
  'recovery.take': {
    params: z.strictObject({
      name: vm,
      from: site,
      point: z.ulid(),
      spec: z.string().max(SPEC_BYTES_MAX),
      start: z.boolean(),
      early,
      lostMs: z
        .int()
        .min(0)
        .max(2 ** 48),
    }),
    answer: job,
    askers: 'site',
    changes: true,
  },
} as const
