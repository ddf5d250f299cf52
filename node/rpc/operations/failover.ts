/** `vm failover` (operations.ts), and what peers ask each other for it (peer-questions.ts). */
import { z } from 'zod'
import { PEERS_MAX } from '../../../protocols/limits.ts'
import { point } from '../../../protocols/points.ts'
import { CHOICE, pointView, shaped } from './points.ts'
import { early, flag, job, named, remoteBytes, type Rows, startsJob, typedName, VM_ID } from './row.ts'

const order = named.extend({
  ...CHOICE,
  to: typedName.optional().describe('peer or site that is to run it'),
  as: z.string().max(256).optional().describe('make a fork with this name'),
})

const planView = z.object({
  name: z.string(),
  site: z.string().describe('home of the VM'),
  host: z.string().describe('the host that is lost; empty if it is unknown'),
  mode: z.enum(['takeover', 'fork']).describe('a takeover keeps the id of the VM, and needs force'),
  why: z.string().describe('why it is a fork'),
  as: z.string().describe('its name afterwards'),
  to: z.string().describe('the peer that gets it'),
  toId: z.string(),
  start: z.boolean(),
  point: pointView.describe('for a synchronous copy: its id, and the time of its last write in sync'),
  isCopy: z.boolean().optional().describe('it goes on from its synchronous copy'),
  isDeleted: z.boolean().optional().describe('its site has deleted it, so that it comes back as a fork'),
  recoversAt: z
    .string()
    .optional()
    .describe("id of the peer that first starts a new generation of the site's group"),
  leavesSite: z
    .string()
    .optional()
    .describe("id of the VM's site, if that is silent and another site takes the VM over"),
  caveat: z.string().optional().describe('what the VM lacks at that other site'),
  lacksMajority: z.boolean().optional().describe('the mesh has no majority, so that takeover is refused'),
  dependsOn: z.array(z.string()).optional(),
  silentSince: z.string().nullable().describe('when its host was last heard'),
  lostMs: z.number().describe('from the point until then, or else until now'),
  remoteBytes,
  missing: z.array(z.string()).describe('other peers that did not answer, and may hold a newer point'),
})
export type FailoverPlan = z.infer<typeof planView>

export const FAILOVER = {
  'vm.failover.plan': { params: order, answer: planView, kind: 'failover', changes: false },
  'vm.failover': {
    params: order.extend({ force: flag, early }),
    ...startsJob,
    shownBy: 'godwit job list --filter subject=',
  },
} as const satisfies Rows

const vm = z.string().regex(VM_ID)
const peer = z.string().max(64)

export const FAILOVER_QUESTIONS = {
  /** Asks a peer of the VM's site whether the site's log can be written, and what it knows of the VM. */
  'failover.check': {
    params: z.strictObject({ name: vm }),
    answer: z.object({
      isWritable: z.boolean(),
      vm: z
        .object({
          name: z.string().max(256),
          host: peer,
          isHostLost: z.boolean(),
          start: z.boolean(),
          dependsOn: z.array(z.string().max(256)).max(256).optional(),
          /** The time since the answering peer last heard from the VM's host. */
          silentMs: z.number().min(0).optional(),
          /** The standby of a VM that is armed for automatic failover. */
          armedAt: peer.optional(),
        })
        .optional(),
      /** The VM's synchronous copy, if the answering peer has it. */
      copy: z
        .object({
          id: z.ulid(),
          atMs: z
            .int()
            .min(0)
            .max(2 ** 48),
          point: shaped(point),
        })
        .optional(),
      /**
       * Present if the answering peer could recover the site's Raft group as a new generation without the VM's host. It
       * is the log index from which that generation would start.
       */
      recoversFrom: z.number().optional(),
    }),
    askers: 'mesh',
  },
  /**
   * Asks the peer that has survived the VM's host to recover the site's group. It answers once the site's log can be
   * written.
   */
  'failover.recover': {
    params: z.strictObject({ name: vm }),
    answer: z.object({}),
    askers: 'mesh',
    changes: true,
  },
  /**
   * Asks the VM's site which host should take the VM over. `only` restricts the choice to one host. Otherwise the
   * `holders` of the point are preferred, if the VM fits there.
   */
  'failover.place': {
    params: z.strictObject({
      point: shaped(point),
      holders: z.array(peer).max(PEERS_MAX),
      only: peer.optional(),
    }),
    answer: z.object({ host: peer }),
    askers: 'mesh',
  },
  /**
   * Runs the failover on the peer that gets the VM. `point` is the id of a recovery point or of the synchronous copy.
   * If the failover replaces the VM with a new one (a fork), `fork` is the new VM's name. If the peer takes the VM
   * from a silent site, `from` is the id of that site.
   */
  'failover.run': {
    params: z.strictObject({
      name: vm,
      point: z.ulid(),
      fork: z.string().max(256).optional(),
      from: z.string().max(64).optional(),
      start: z.boolean(),
      early,
    }),
    answer: job,
    askers: 'mesh',
    changes: true,
  },
} as const
