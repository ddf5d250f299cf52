/**
 * Operations on the set-up of a site in its backups and on the owner's key (operations.ts), and the requests between
 * peers for them (peer-questions.ts).
 */
import { z } from 'zod'
import { FLEETS_MAX, SITE_VMS_MAX } from '../../../protocols/limits.ts'
import { SETUP_DIGEST, SUBJECT } from '../../../storage/backup/setups.ts'
import { WIREGUARD_KEY } from '../../state/network-entries.ts'
import { KEY_FILE_LENGTH_MAX, OWNER_KEY } from '../../state/site-setup.ts'
import { backupPlace } from '../../vm/spec/spec-backups.ts'
import { nameMap } from './backups.ts'
import { CHOICE } from './points.ts'
import { flag, type Rows, startsJob, typedName, VM_ID } from './row.ts'

const restoreStep = z.object({
  kind: z.string().describe('such as vm, network, port or laptop'),
  name: z.string(),
  action: z
    .enum(['restore', 'keep', 'by hand', 'lost', 'restored', 'failed'])
    .describe('keep: the mesh decides; by hand: `note` has the command; lost: the backups lack it'),
  from: z.string().optional().describe("the time of a VM's backup"),
  note: z.string(),
})
export type RestoreStep = z.infer<typeof restoreStep>

const siteId = z.string().regex(/^[0-9a-z]{8}$/)
const subject = z.string().regex(SUBJECT)
const digest = z.string().regex(SETUP_DIGEST)

const ofSetup = z.strictObject({
  path: backupPlace,
  site: typedName.optional().describe('the name that the site had'),
  siteId: siteId.optional().describe('as `setup.plan` has answered it, so that all steps use one set-up'),
  atMs: CHOICE.atMs,
})

const ownerKey = {
  answer: z.object({
    site: z.string(),
    fingerprint: z.string(),
    key: z.string().describe('the public half'),
    file: z.string().describe('where the private half lies, as MACHINE:PATH; empty once a copy is confirmed'),
  }),
  kind: 'owner-key',
  askers: 'mesh',
} as const
const atSite = z.strictObject({ site: typedName.optional() })

export const SETUPS = {
  'owner-key.show': { ...ownerKey, params: atSite, changes: false },
  'owner-key.set': {
    ...ownerKey,
    params: atSite.extend({
      key: z.string().regex(OWNER_KEY).describe('the public half, in base64url'),
      file: z.string().min(1).max(KEY_FILE_LENGTH_MAX).optional(),
      isFirst: flag.describe('leave a key that the site has'),
      dryRun: flag,
    }),
    changes: true,
  },
  'setup.plan': {
    params: ofSetup,
    answer: z.object({
      site: z.string(),
      siteId: z.string(),
      at: z.string().describe('the time of its last change'),
      otherSites: z.array(z.string()).describe('the other sites of its mesh, if this mesh is another'),
      hosts: z.array(z.object({ id: z.string(), name: z.string() })),
      steps: z.array(restoreStep),
      vms: z
        .array(
          z.object({ id: z.string(), name: z.string(), isMissing: z.boolean(), hasSecrets: z.boolean() }),
        )
        .describe('those with work left, their dependencies first'),
    }),
    kind: 'setup-plan',
    changes: false,
    reaches: 'files',
  },
  /** Returns what a record of a host or a VM holds for the owner's key, or the revision in the record of a fleet. */
  'setup.sealed': {
    params: ofSetup.extend({ subject }),
    answer: z.object({ sealed: z.string().optional() }),
    kind: 'setup-sealed',
    changes: false,
    reaches: 'files',
  },
  /** Restores the parts of a set-up that come before its VMs, or starts the VMs and restores the other parts. */
  'setup.restore': {
    params: ofSetup.extend({
      phase: z.enum(['before', 'after']),
      laptopKeys: z
        .record(z.string().max(128), z.string().regex(WIREGUARD_KEY))
        .optional()
        .describe('the private keys of former hosts, by the ids of host and network'),
      failed: z
        .array(z.string().regex(VM_ID))
        .max(SITE_VMS_MAX)
        .default([])
        .describe('the VMs that stay barred'),
      failedFleets: z.array(typedName).max(FLEETS_MAX).default([]).describe('the fleets that stay held'),
      isComplete: flag.describe('no earlier step has failed, so the restore ends if none of these does'),
    }),
    answer: z.array(restoreStep),
    kind: 'restore-step',
    changes: true,
    reaches: 'files',
  },
  'setup.restore-vm': {
    params: ofSetup.extend({ vm: z.string().regex(VM_ID), bridges: nameMap, pools: nameMap, force: flag }),
    ...startsJob,
    reaches: 'files',
  },
  /** Lets the VMs and fleets go on that a restore has held because another mesh may run them. */
  'site.release': {
    params: z.strictObject({ dryRun: flag }),
    answer: z.array(restoreStep),
    kind: 'restore-step',
    changes: true,
  },
  /** Ends the restore of this site, so that its schedules prune again. */
  'site.confirm': {
    params: z.strictObject({ dryRun: flag }),
    answer: z.object({ site: z.string(), wasRestored: z.boolean() }),
    kind: 'site-confirmation',
    changes: true,
  },
} as const satisfies Rows

const withSite = z.boolean()

export const SETUP_QUESTIONS = {
  /** Has the writer of a repository fetch what has changed in the set-up of a site. The writer asks itself. */
  'setup.save': {
    params: z.strictObject({ path: backupPlace, site: siteId }),
    answer: z.object({}),
    askers: 'site',
  },
  /** Tells the writer of a repository that the records of `peer` have changed. The writer fetches them before it answers. */
  'setup.changed': {
    params: z.strictObject({ path: backupPlace, peer: z.string().max(64), withSite }),
    answer: z.object({}),
    askers: 'mesh',
  },
  /** Lists the records that the answering host makes, with the record of its site if `withSite` is set. */
  'setup.digests': {
    params: z.strictObject({ withSite }),
    answer: z
      .record(subject, digest)
      .refine((all) => Object.keys(all).length <= SITE_VMS_MAX + FLEETS_MAX + 2),
    askers: 'mesh',
  },
  /** Returns one record, or nothing if the answering host no longer makes it. */
  'setup.read': {
    params: z.strictObject({ subject }),
    answer: z.object({ digest: digest.optional(), record: z.unknown().optional() }),
    askers: 'mesh',
  },
} as const
