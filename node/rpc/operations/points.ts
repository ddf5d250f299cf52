/** Operations on recovery points (operations.ts), and what peers ask each other about them (peer-questions.ts). */
import { z } from 'zod'
import {
  POINT_DESCRIPTION_MAX,
  POINTS_PAGE,
  SNAPSHOTS_MAX,
  SNAPSHOT_VMS_MAX,
  SPEC_BYTES_MAX,
} from '../../../protocols/limits.ts'
import { diskState } from '../../../protocols/disk-state.ts'
import { epoch } from '../../../protocols/epoch.ts'
import { origin, point, SNAPSHOT_NAME } from '../../../protocols/points.ts'
import type { Shape } from '../../../protocols/shape.ts'
import { keepsStandby, protection } from '../../vm/spec/spec-protection.ts'
import { issuedAddresses } from '../../../protocols/networks.ts'
import { changesVm, flag, named, type Rows, startsJob, typedName, VM_ID, ruleDryRun } from './row.ts'

/** Wraps a shape of protocols/ as a zod schema for use in a request. Fields that the shape does not know are dropped. */
export const shaped = <T>(shape: Shape<T>): z.ZodType<T> =>
  z.unknown().transform((value, context) => {
    try {
      return shape(value, 'value')
    } catch (error) {
      context.addIssue({ code: 'custom', message: String(error) })
      return z.NEVER
    }
  })

export const pointView = z.object({
  id: z.string(),
  vm: z.string(),
  name: z.string().describe('of the VM at that time'),
  at: z.string(),
  epoch: z.string(),
  cause: z.string().describe('why it was made'),
  snapshot: z.string().describe('its name; empty for a point that is no snapshot'),
  description: z.string(),
  parent: z.string().describe('the snapshot from which it descends; empty if there is none'),
  isCurrent: z.boolean().describe("the snapshot from which the VM's present state descends"),
  guest: z.string().describe('off, running or frozen when it was made'),
  hasMemory: z.boolean().describe('a restore resumes the guest'),
  hasDeltas: z
    .literal(true)
    .optional()
    .describe('a holder has to hash its changes before anything is made from it'),
  bytes: z.number().describe('size of its disks'),
  freesBytes: z
    .number()
    .nullable()
    .optional()
    .describe('in a list of snapshots: the most that its deletion frees'),
  holders: z.array(z.string()).describe('peers that have all of it'),
  replicaHolders: z.array(z.string()).optional().describe('those of them that hold it as a replica'),
})
export type PointView = z.infer<typeof pointView>

const snapshotName = z
  .string()
  .regex(
    SNAPSHOT_NAME,
    'the name of a snapshot has up to 63 letters, digits and . _ -, and begins with neither sign',
  )

const SNAPSHOT = {
  snapshot: snapshotName.optional(),
  description: z.string().min(1).max(POINT_DESCRIPTION_MAX).optional(),
  memory: flag.describe("with the guest's memory"),
  freeze: z.boolean().default(true).describe("freeze the guest's file systems, if its agent answers"),
}

/** The parameters that select a recovery point. If both are absent, the newest point is used. */
export const CHOICE = {
  point: typedName.optional().describe('name of a snapshot, or id of a point'),
  atMs: z.number().min(0).optional().describe('the newest point that is not after this time'),
}
export type Choice = z.infer<z.ZodObject<typeof CHOICE>>

const word = z.string().max(512)

export const POINTS = {
  'point.list': {
    params: named.extend({ snapshots: flag }),
    answer: z.object({
      points: z.array(pointView).describe('the oldest first'),
      missing: z.array(z.string()).describe('peers that did not answer'),
    }),
    kind: 'point-list',
    changes: false,
  },
  'point.show': { params: named.extend(CHOICE), answer: pointView, kind: 'point', changes: false },
  'vm.snapshot': {
    params: named.extend({
      ...SNAPSHOT,
      group: z.ulid().optional().describe('set by vm.snapshot.group: its job'),
    }),
    ...changesVm,
    ...startsJob,
    shownBy: 'godwit vm snapshot list',
  },
  /** Makes snapshots of several VMs at the same moment. */
  'vm.snapshot.group': {
    params: z.strictObject({ names: z.array(typedName).min(2).max(SNAPSHOT_VMS_MAX), ...SNAPSHOT }),
    ...startsJob,
  },
  'vm.snapshot.delete': {
    params: named.extend({ point: typedName }),
    answer: pointView,
    kind: 'snapshot',
    changes: true,
  },
  'vm.restore': {
    params: named.extend({
      ...CHOICE,
      memory: z.boolean().default(true).describe('resume the guest, if the point has its memory'),
    }),
    ...changesVm,
    ...startsJob,
  },
  /** Clones a VM from a recovery point, or from its present state if no point is named. */
  'vm.copy': {
    params: named.extend({
      ...CHOICE,
      as: z.string().max(256),
      isolated: flag.describe('without NICs and cloud-init, to look at it'),
      start: z.boolean().default(true),
    }),
    ...changesVm,
    ...startsJob,
    shownBy: 'godwit job list --filter subject=',
  },
  'site.protect': {
    params: z.strictObject({
      changes: z
        .record(z.string().max(64), z.unknown())
        .nullable()
        .describe('merge patch; null removes the rule'),
      keepsStandby,
      isExact: z.boolean().optional().describe('`changes` sets only its own keys, and carries no rpo over'),
      addBackup: z
        .strictObject({
          to: word,
          via: word,
          every: word,
          at: word.nullable(),
          keep: word,
          drill: word.nullable(),
        })
        .partial({ every: true, at: true, keep: true, drill: true })
        .optional()
        .describe('merge patch for the backups to the same place; `backup.open` answers `via`'),
      removeBackup: word.optional().describe('the place whose regular backups end'),
      site: typedName.optional().describe('this site when absent'),
      dryRun: ruleDryRun,
    }),
    answer: protection.extend({ site: z.string() }),
    kind: 'protection',
    changes: true,
    askers: 'mesh',
  },
} as const satisfies Rows

const vm = z.string().regex(VM_ID)

/** A recovery point without its spec and images, so that many points fit in one page. */
const summary = z.object({
  id: z.string().max(26),
  vm,
  name: z.string().max(256),
  epoch: shaped(epoch),
  number: z.number(),
  atMs: z
    .number()
    .min(0)
    .max(2 ** 48),
  cause: z.string().max(32),
  snapshot: z.string().max(64).optional(),
  description: z.string().max(POINT_DESCRIPTION_MAX).optional(),
  lineage: z.array(z.string().max(26)).readonly(),
  guest: z.string().max(16),
  hasMemory: z.boolean().optional(),
  bytes: z.number(),
  role: z.string().max(16),
  /**
   * Whether the answering peer stores the recovery point as deltas (changed blocks), and has yet to hash them into
   * whole images.
   */
  hasChains: z.boolean().optional(),
  /** Whether the VM is wanted stopped, if its host has told the answering peer. */
  isStopped: z.boolean().optional(),
})
export type Summary = z.infer<typeof summary>

export const POINT_QUESTIONS = {
  /**
   * Lists the points that the answering peer holds, ordered by id. `name` is the id of a VM, or the name of a deleted
   * VM.
   */
  'point.page': {
    params: named.extend({ snapshots: flag, after: z.string().max(26).default('') }),
    answer: z.object({ points: z.array(summary).max(POINTS_PAGE), hasMore: z.boolean() }),
    askers: 'mesh',
  },
  /**
   * Returns a recovery point. A point with deltas is first resolved (hashed into whole images), unless `asStored` is
   * set. The answer is BUSY until that has ended, so the caller retries. The answer is DISK_DAMAGED if the peer has
   * lost blocks that resolving needs, unless `evenDamaged` is set.
   */
  'point.read': {
    params: z.strictObject({
      name: vm,
      id: z.ulid(),
      asStored: z.literal(true).optional(),
      evenDamaged: z.literal(true).optional(),
    }),
    answer: shaped(point),
    askers: 'mesh',
    secret: true,
  },
  /**
   * Lets a VM's part of a group snapshot continue after `passed` stages (shared-moment.ts). Once the point is made,
   * `guest` in the answer is the guest's state in that point.
   */
  'point.meet': {
    params: z.strictObject({
      name: vm,
      group: z.ulid(),
      passed: z.int().min(0).max(16),
      isAborted: z.boolean(),
    }),
    answer: z.object({
      reached: z.int().min(0).max(16),
      guest: z.string().max(16).optional(),
      // Whether this guest must be frozen last, because Windows stays frozen for 10 s at most.
      freezesLast: z.boolean().optional(),
    }),
    askers: 'mesh',
  },
  /** Deletes a recovery point that this peer has made as the VM's host. */
  'point.delete': {
    params: z.strictObject({
      name: vm,
      id: z.ulid(),
      /**
       * The ownership epoch under which the caller, as the VM's host, has taken the recovery point over. A peer that
       * hosts the VM under a later epoch keeps the point, because the request is outdated.
       */
      takenUnder: shaped(epoch).optional(),
    }),
    answer: z.unknown(),
    askers: 'mesh',
    changes: true,
  },
  /** Returns, for each snapshot that the answering peer holds, the most bytes that its deletion would free there. */
  'point.frees': {
    params: z.strictObject({ name: vm }),
    answer: z.record(z.string().max(26), z.number().min(0)),
    askers: 'mesh',
  },
  /** Asks the VM's host to take these snapshots over from an earlier host. Other peers forward the request. */
  'point.follow': {
    params: z.strictObject({
      name: vm,
      holder: z.string().max(64),
      ids: z.array(z.ulid()).max(2 * SNAPSHOTS_MAX),
    }),
    answer: z.unknown(),
    askers: 'mesh',
  },
  /** Asks the site's leader to create a VM from a recovery point, on `host` if it fits there. */
  'vm.create-from': {
    params: z.strictObject({
      spec: z.string().max(SPEC_BYTES_MAX),
      disks: shaped(diskState),
      origin: shaped(origin),
      host: z.string().max(64),
      start: z.boolean(),
      /** The VM of another site that a fork replaces, if the fork has placement rules by site. */
      replaces: vm.optional(),
      /** The VM whose machine identity the new VM shares (node/vm/twins.ts). */
      twinOf: vm.optional(),
      /** Whether the VM only tests a recovery, and may thus use the same memory as a real recovery. */
      isDrill: z.boolean().optional(),
      /** The addresses that a VM from a backup gets again. */
      addresses: shaped(issuedAddresses).optional(),
      /** Whether a VM that is barred from starting may go to a host that lacks what it needs to run. */
      isParked: z.boolean().optional(),
      dryRun: z.boolean().optional(),
    }),
    answer: z.object({ id: z.string(), name: z.string(), host: z.string(), epoch: z.string() }),
    askers: 'site',
    changes: true,
  },
} as const
