/**
 * Operations on backups outside the mesh (operations.ts), and what peers ask each other for them (peer-questions.ts). The peer that gets an
 * operation does the work, because the folder, the key and the credentials are its own. `path` is the place.
 */
import { z } from 'zod'
import { point } from '../../../protocols/points.ts'
import { backupPlace } from '../../vm/spec-backups.ts'
import { backupRule, drillCheck, keepRule } from '../../vm/spec-protection.ts'
import { CHOICE, shaped } from './points.ts'
import { flag, type Rows, startsJob, typedName, VM_ID } from './row.ts'

const backupView = z.object({
  id: z.string().describe('of the recovery point'),
  vm: z.string(),
  name: z.string().describe('of the VM at that time'),
  site: z.string().optional().describe('of the VM at that time; empty if it is unknown'),
  project: z.string().optional(),
  dependsOn: z.array(z.string()).optional(),
  at: z.string(),
  snapshot: z.string().describe('its name; empty for a point that is no snapshot'),
  guest: z.string().describe('off, running or frozen when it was made'),
  isScheduled: z.boolean(),
  bytes: z.number().describe('size of its disks'),
  addedBytes: z.number().describe('what it has added to the repository'),
})
export type BackupView = z.infer<typeof backupView>

const atPlace = z.strictObject({ path: backupPlace })
const ofVms = atPlace.extend({ name: typedName.optional() })
const ofVm = atPlace.extend({ name: typedName, ...CHOICE })
const onFiles = { reaches: 'files', ...startsJob } as const
const secret = z.string().min(1).max(256).optional()

const freeze = z.boolean().optional().describe("false: the guest's agent does not freeze its file systems")

const endpoint = z
  .string()
  .max(256)
  .regex(/^https?:\/\/(\[[0-9a-f:]+\]|[\w.-]+)(:\d{1,5})?\/?$/i, 'write https://host or https://host:port')

const restoreOrder = ofVm.extend({
  as: z.string().max(256).optional(),
  start: z.boolean().default(true),
  to: typedName.optional().describe('the site at which a VM that is gone comes back, instead of its own'),
  force: flag.describe('also while a site that may have the VM is silent'),
  ifGone: flag.describe('leave a VM alone that the mesh has'),
})

export const BACKUPS = {
  /** Every command begins with it. */
  'backup.open': {
    params: atPlace.extend({
      key: z.string().max(4_096).optional().describe('a text with the key'),
      login: z
        .strictObject({
          endpoint: endpoint.optional(),
          region: z
            .string()
            .regex(/^[\w-]{1,64}$/)
            .optional(),
          accessKeyId: secret,
          secretAccessKey: secret,
        })
        .optional(),
      plain: flag,
      writes: flag,
      isNew: flag,
    }),
    answer: z.object({
      key: z.string().describe('empty for plain backups'),
      isFresh: z.boolean().describe('the key is new, and the operator has to keep it'),
      via: z.string().describe('this peer, as site/name'),
    }),
    kind: 'backup-place',
    changes: true,
    secret: true,
    reaches: 'files',
  },
  'backup.list': {
    params: ofVms,
    answer: z.object({
      backups: z.array(backupView).describe('the oldest first'),
      unreadable: z.array(z.string()).describe('records that are damaged'),
    }),
    kind: 'backup-list',
    changes: false,
    reaches: 'files',
  },
  /** Of a point, or without one of the VM as it is now. */
  'backup.create': { params: ofVm.extend({ freeze }), ...onFiles },
  /** For a VM that the mesh has, its job ends once this peer holds the point. */
  'backup.restore': { params: restoreOrder, ...onFiles },
  /** As `backup.restore`, but its job also takes such a VM back to that point. */
  'backup.recover': { params: restoreOrder, ...onFiles },
  'backup.verify': { params: ofVms, ...onFiles },
  /** With neither `keep` nor `point` it only frees space. */
  'backup.prune': {
    params: ofVms.extend({ keep: keepRule.optional(), point: CHOICE.point, dryRun: flag }),
    ...onFiles,
  },
  'backup.drill': { params: ofVm.extend({ check: drillCheck.optional() }), ...onFiles },
} as const satisfies Rows

const vm = z.string().regex(VM_ID)

export const BACKUP_QUESTIONS = {
  /** At the VM's host: makes a point for a backup. */
  'backup.capture': {
    params: z.strictObject({ name: vm, freeze }),
    answer: shaped(point),
    askers: 'mesh',
    changes: true,
  },
  /** At the site of a VM that is gone: creates it again from a backup that `holder` has read. `peer` has the job. */
  'backup.revive': {
    params: z.strictObject({ point: shaped(point), holder: z.string().max(64), start: z.boolean() }),
    answer: z.object({ job: z.ulid(), peer: z.string().max(64) }),
    askers: 'mesh',
    changes: true,
  },
  /** At the peer of a rule: whether its place has a backup of the VM. A peer reads only places that an operator has opened on it. */
  'backup.exists': {
    params: z.strictObject({ name: vm, rule: backupRule.strip() }),
    answer: z.object({ exists: z.boolean() }),
    askers: 'mesh',
  },
  /** From the VM's host to the peer of a rule: starts what is due. Answers why the last backup and the last drill have failed, if so. */
  'backup.tend': {
    params: z.strictObject({ name: vm, rule: backupRule.strip() }),
    // `isPending`: no turn has ended since this peer started, so the failures that the host knows still stand.
    answer: z.object({
      backup: z.string().max(2_000),
      drill: z.string().max(2_000),
      isPending: z.boolean().optional(),
    }),
    askers: 'mesh',
  },
} as const
