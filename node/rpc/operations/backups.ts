/**
 * Operations on backups outside the mesh (operations.ts), and the requests between peers for them (peer-questions.ts).
 * The peer that receives an operation does the work, because it has the folder, the key and the credentials. `path`
 * names the backup repository.
 */
import { z } from 'zod'
import { BACKUP_PINGS_MAX, PING_URL_MAX, SPEC_BYTES_MAX } from '../../../protocols/limits.ts'
import { issuedAddresses } from '../../../protocols/networks.ts'
import { point } from '../../../protocols/points.ts'
import { backupFindings } from '../../../storage/backup-findings.ts'
import { volumeRecord } from '../../state/volume-record.ts'
import { plainName } from '../../vm/spec/spec-devices.ts'
import { backupPlace } from '../../vm/spec/spec-backups.ts'
import { backupRule, drillCheck, keepRule, protection } from '../../vm/spec/spec-protection.ts'
import { CHOICE, shaped } from './points.ts'
import { flag, nothing, onVm, type Rows, startsJob, typedName, VM_ID } from './row.ts'
import { causeView } from '../cause-view.ts'
import { fileAction, guestPath, sidecar, ticket, visit } from './vm-access.ts'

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

const login = z
  .strictObject({
    endpoint: endpoint.optional(),
    region: z
      .string()
      .regex(/^[\w-]{1,64}$/)
      .optional(),
    accessKeyId: secret,
    secretAccessKey: secret,
  })
  .optional()

const pingUrl = z
  .string()
  .max(PING_URL_MAX)
  .regex(/^https?:\/\/[!-~]+$/, 'write a URL that begins with https:// or http://')
  .refine((text) => URL.canParse(text), 'write a valid URL')

/** New names for bridges or pools, by their old names. */
export const nameMap = z.record(z.string().max(64), z.string().min(1).max(64)).optional()

const restoreOrder = ofVm.extend({
  as: z.string().max(256).optional(),
  start: z.boolean().optional().describe('when absent a copy starts, and a VM that is gone starts if it ran'),
  to: typedName.optional().describe('the site at which a VM that is gone comes back, instead of its own'),
  force: flag.describe('also while a site that may have the VM is silent'),
  ifGone: flag.describe('leave a VM alone that the mesh has'),
  bridges: nameMap.describe('for a VM that is gone: the bridges that it gets, by those that it had'),
  setup: z
    .strictObject({
      spec: z.string().max(SPEC_BYTES_MAX),
      addresses: shaped(issuedAddresses),
      replica: z
        .strictObject({ vm: z.string().regex(VM_ID), point: z.ulid() })
        .optional()
        .describe('read in place of the backup'),
    })
    .optional()
    .describe('set by `site restore`: what the VM gets at this site, even if it must stay off to fit'),
})

export const BACKUPS = {
  /** Opens a backup repository. Every backup command begins with this operation. */
  'backup.open': {
    params: atPlace.extend({
      key: z.string().max(4_096).optional().describe('a text with the key'),
      login,
      plain: flag,
      allowsSecrets: z
        .boolean()
        .optional()
        .describe('true: VMs with secrets may be backed up there unencrypted'),
      sharesLogin: z.boolean().optional().describe('whether the other hosts of this site get the login'),
      writes: flag,
      isNew: flag,
    }),
    answer: z.object({
      key: z.string().describe('empty for plain backups'),
      isFresh: z.boolean().describe('the key is new, and the operator has to keep it'),
      via: z.string().describe('this peer, as site/name'),
      isSealed: z.boolean().optional().describe("the owner's key of this site opens the repository"),
      isReplaced: z.boolean().optional().describe('later backups have a key that this peer lacks'),
      refusesSecrets: z.boolean().optional().describe('it is plain, and `allowsSecrets` has not been given'),
    }),
    kind: 'backup-place',
    changes: true,
    secret: true,
    reaches: 'files',
  },
  /** Reads the key of a repository as it was sealed for the owner's key with this fingerprint. */
  'backup.sealed-key': {
    params: atPlace.extend({ owner: z.string().regex(/^[0-9a-f]{16}$/), login }),
    answer: z.object({ sealed: z.string().optional() }),
    kind: 'backup-sealed-key',
    changes: false,
    reaches: 'files',
  },
  /** Lists the repositories that this peer has opened and not disconnected. */
  'backup.places': {
    params: nothing,
    answer: z.object({
      places: z.array(z.string()),
      pings: z
        .array(
          z.object({
            place: z.string(),
            of: z.string().describe('the id of a site or a VM'),
            server: z.string(),
          }),
        )
        .optional()
        .describe('the servers that this peer calls after complete runs'),
    }),
    kind: 'backup-places',
    changes: false,
    reaches: 'files',
  },
  /** Takes a repository out of `backup.places` until it is opened again. Its backups and its keys stay. */
  'backup.disconnect': {
    params: atPlace,
    answer: z.object({ place: z.string() }),
    kind: 'backup-disconnection',
    changes: true,
    reaches: 'files',
  },
  /**
   * Sets the URL that this peer calls after each complete run of the backups that it writes to a repository: those by the
   * rule of the VM `name`, or else by the rule of a site.
   */
  'backup.ping': {
    params: ofVms.extend({
      site: typedName.optional(),
      url: pingUrl.nullable().describe('null ends the calls'),
    }),
    answer: z.object({ server: z.string().describe('the host and port of the URL; empty without one') }),
    kind: 'backup-ping',
    changes: true,
    reaches: 'files',
  },
  'backup.list': {
    params: ofVms,
    answer: z.object({
      backups: z.array(backupView).describe('the oldest first'),
      volumes: z.array(backupView).optional().describe('the backups of free volumes, each named volume:NAME'),
      unreadable: z.array(z.string()).describe('records that are damaged, or that have a later key'),
      isReplaced: z.boolean().optional().describe('later backups have a key that this peer lacks'),
    }),
    kind: 'backup-list',
    changes: false,
    reaches: 'files',
  },
  /** Backs up a recovery point, or the VM's present state if no point is named. */
  'backup.create': { params: ofVm.extend({ freeze }), ...onFiles },
  /** Restores a backup. If the VM still exists in the mesh, the job ends once this peer holds the recovery point. */
  'backup.restore': { params: restoreOrder, ...onFiles },
  /** Works like `backup.restore`, but its job also reverts an existing VM to the restored point. */
  'backup.recover': { params: restoreOrder, ...onFiles },
  /** Creates a free volume from its backup. */
  'backup.restore-volume': {
    params: ofVm.extend({
      as: plainName.optional(),
      to: typedName.optional().describe('the site at which it comes back, instead of its own'),
      ifGone: flag.describe('leave a volume alone that the site has'),
    }),
    ...onFiles,
  },
  /** Returns a site's protection rule, and the VMs and free volumes to which it may apply. */
  'backup.coverage': {
    params: z.strictObject({ site: typedName.optional() }),
    answer: z.object({
      site: z.string(),
      rule: protection.strip(),
      vms: z.array(
        z.object({
          id: z.string(),
          name: z.string(),
          backups: z.array(z.object({ to: z.string(), isOfSite: z.boolean().describe('it is inherited') })),
          folders: z
            .array(z.string())
            .describe('the folders of its host that it mounts, which no rule covers'),
          hostDisks: z.array(z.string()).optional().describe('the same for whole disks of its host'),
          hasDisks: z.boolean().describe('false if a driver program has them'),
        }),
      ),
      volumes: z.array(z.object({ id: z.string().describe('of its backups'), name: z.string() })),
    }),
    kind: 'coverage',
    changes: false,
    askers: 'mesh',
  },
  /** Reads a backup into this peer's store, so that `backup.files` can open it during the next hour. */
  'backup.load': { params: ofVm, ...onFiles },
  /** Works like `vm.files` on a backup that `backup.load` has read. `file` is the path in the guest. */
  'backup.files': {
    params: visit.extend({
      path: backupPlace,
      point: typedName,
      action: fileAction,
      file: guestPath,
      filesystem: typedName.optional(),
      sidecar,
    }),
    answer: ticket,
    kind: 'guest-ticket',
    changes: true,
    reaches: 'guest',
  },
  'backup.verify': { params: ofVms, ...onFiles },
  /** Deletes backups. With neither `keep` nor `point`, it only frees unused space. */
  'backup.prune': {
    params: ofVms.extend({ keep: keepRule.optional(), point: CHOICE.point, dryRun: flag }),
    ...onFiles,
  },
  'backup.drill': { params: ofVm.extend({ check: drillCheck.optional() }), ...onFiles },
} as const satisfies Rows

const vm = z.string().regex(VM_ID)

/**
 * The state of a schedule at its writer. `isPending` means that no scheduled backup or restore test has ended since that
 * peer started, so the failures that the VM's host knows still apply.
 */
const tended = z.object({
  backup: z.string().max(2_000),
  cause: causeView.optional(),
  drill: z.string().max(2_000),
  isPending: z.boolean().optional(),
  newestMs: z.int().min(0).optional(),
  drilledMs: z.int().min(0).optional(),
})

/** A host asks the writer to tend a rule. It sets `keepsAll` while the schedule is to delete no backup. */
const tending = z.strictObject({ name: vm, rule: backupRule.strip(), keepsAll: z.boolean().optional() })

export const BACKUP_QUESTIONS = {
  /** Asks the VM's host to make a recovery point for a backup. */
  'backup.capture': {
    params: z.strictObject({ name: vm, freeze }),
    answer: shaped(point),
    askers: 'mesh',
    changes: true,
  },
  /** Tells a VM's host all that the jobs of the peer `owner` have found wrong with the VM's backups. */
  'backup.findings': {
    params: z.strictObject({ name: vm, owner: z.string().max(64), findings: shaped(backupFindings) }),
    answer: z.object({}),
    ...onVm,
  },
  /**
   * Asks the site of a VM that is gone to recreate it from a backup that `holder` has read. `peer` in the answer runs
   * the job.
   */
  'backup.revive': {
    params: z.strictObject({ point: shaped(point), holder: z.string().max(64), start: z.boolean() }),
    answer: z.object({ job: z.ulid(), peer: z.string().max(64) }),
    askers: 'mesh',
    changes: true,
  },
  /**
   * Asks the peer that a backup rule names whether its repository has a backup of the VM. A peer reads only
   * repositories that an operator has opened on it.
   */
  'backup.exists': {
    params: z.strictObject({ name: vm, rule: backupRule.strip() }),
    answer: z.object({ exists: z.boolean() }),
    askers: 'mesh',
  },
  /**
   * The VM's host asks the peer that a backup rule names to start any backup or drill that is due. The answer has the
   * failures of the last backup and the last drill, if any.
   */
  'backup.tend': {
    params: tending,
    answer: tended,
    askers: 'mesh',
  },
  /** Works like `backup.tend` for a free volume. `name` is the id of its backups. Each host of its site asks. */
  'backup.tend-volume': {
    params: tending.extend({ volume: shaped(volumeRecord), isImage: z.boolean().optional() }),
    answer: tended.extend({ isSaved: z.boolean().optional() }),
    askers: 'mesh',
  },
  /** Reads the marker of a repository, by which a host shows that it reaches it. */
  'backup.marker': {
    params: atPlace.extend({ login }),
    answer: z.object({ fingerprint: z.string().max(64).optional(), id: z.string().max(64).optional() }),
    askers: 'site',
  },
  /** Gives a host what it needs to open a repository, and to stand in for `writer`. */
  'backup.share': {
    params: atPlace.extend({
      writer: z.string().max(64),
      key: secret,
      login,
      plain: z.boolean(),
      allowsSecrets: z.boolean(),
      pings: z
        .array(
          z.strictObject({
            of: z.string().min(1).max(64),
            url: pingUrl.optional(),
            version: z
              .int()
              .min(0)
              .max(2 ** 50),
          }),
        )
        .max(BACKUP_PINGS_MAX),
    }),
    answer: z.object({}),
    askers: 'site',
    changes: true,
  },
  /** Tells whether `writer` has shared the repository with this host. */
  'backup.stands-in': {
    params: atPlace.extend({ writer: z.string().max(64) }),
    answer: z.object({ standsIn: z.boolean() }),
    askers: 'mesh',
  },
  /** Works like `backup.revive` for a free volume. */
  'backup.revive-volume': {
    params: z.strictObject({ volume: shaped(volumeRecord), holder: z.string().max(64) }),
    answer: z.object({ job: z.ulid(), peer: z.string().max(64) }),
    askers: 'mesh',
    changes: true,
  },
} as const
