/** What peers ask each other for themselves, one row each. To an operator these do not exist. */
import { z } from 'zod'
import { SIGNER_QUESTIONS } from './operations/signers.ts'
import {
  COMMAND_BYTES_MAX,
  DISKS_MAX,
  IMAGE_BYTES_MAX,
  MISSED_DIGESTS_MAX,
  NAME_LENGTH_MAX,
  PEERS_MAX,
  SITE_VMS_MAX,
  SPEC_BYTES_MAX,
  USER_DATA_LENGTH_MAX,
  CONFIRM_COPY_IMAGES_MAX,
} from '../../protocols/limits.ts'
import { ADDRESSES_MAX } from '../../protocols/join/messages.ts'
import { failed, ok, type Outcome } from '../../protocols/outcome.ts'
import { MEASURES } from './history-tiers.ts'
import { type Askers, checkTexts, flag, IMAGE_ID, job, named, nothing, VM_ID } from './operations/row.ts'
import { historyQuestion } from './history-params.ts'
import { imageView, type JobView, jobView, type KeptView, seriesView, vmPage } from './views.ts'
import { BALANCE_QUESTIONS } from './operations/balance.ts'
import { LOST_SITE_QUESTIONS } from './operations/lost-site.ts'
import { SITE_QUESTIONS } from './operations/sites.ts'
import { ROLLOUT_QUESTIONS } from './operations/rollouts.ts'
import { FAILOVER_QUESTIONS } from './operations/failover.ts'
import { REPLICA_QUESTIONS } from './operations/replicas.ts'
import { BACKUP_QUESTIONS } from './operations/backups.ts'
import { POINT_QUESTIONS } from './operations/points.ts'
import { PAIR_QUESTIONS } from './operations/standby.ts'
import { SLEEP_QUESTIONS } from './operations/sleep.ts'
import { NETWORK_ACCESS_QUESTIONS } from './operations/network-access.ts'
import { NETWORK_QUESTIONS } from './operations/networks.ts'
import { PROJECT_QUESTIONS } from './operations/projects.ts'
import { FLEET_SITE_QUESTIONS } from './operations/fleet-sites.ts'
import { SECRET_QUESTIONS } from './operations/secrets.ts'
import { QUEUE_QUESTIONS } from './operations/queue.ts'
import { VOLUME_QUESTIONS } from './operations/volumes.ts'
import { DEVICE_QUESTIONS } from './operations/devices.ts'
import { SPARE_QUESTIONS } from './operations/spares.ts'

const forwardedDigests = z.object({
  digests: z
    .array(z.object({ author: z.string().max(64), ageMs: z.number().min(0), frame: z.base64() }))
    .max(MISSED_DIGESTS_MAX),
})

type PeerQuestion = {
  readonly params: z.ZodType
  /** Of every version. Fields that it does not name are dropped. */
  readonly answer: z.ZodType
  readonly askers: Askers
  /** Named in the journal with the peer that asks. */
  readonly changes?: true
  /** The same. */
  readonly secret?: true
}

const peer = z.strictObject({ name: z.string().min(1).max(64) })
const count = z.number().min(0)
const imageId = z.string().regex(IMAGE_ID)
const imageBytes = count.max(IMAGE_BYTES_MAX)
const chosenHost = z.object({ host: z.string().max(64) })
const arriving = {
  vm: z.string().max(64),
  name: z.string().min(1).max(NAME_LENGTH_MAX),
  spec: z.string().max(SPEC_BYTES_MAX),
  /** Null: the leader chooses one. */
  host: z.string().max(64).nullable(),
  epoch: z.tuple([z.int(), z.int(), z.int(), z.int()]).readonly(),
  /** Total size of its disks. */
  bytes: z.number().min(0),
  /** What they count for in a quota. Only a mesh with projects sends it. */
  diskMiB: z
    .int()
    .min(0)
    .max(2 ** 52)
    .optional(),
}
export const foundImage = z.object({
  image: imageId,
  name: z.string(),
  bytes: z.number(),
  dataBytes: z.number(),
  container: imageView.shape.container,
  project: z.string().optional(),
})

const foundVm = z.object({ id: z.string().regex(VM_ID), name: z.string().max(256), host: z.string().max(64) })

export const PEER_QUESTIONS = {
  ...POINT_QUESTIONS,
  ...PROJECT_QUESTIONS,
  ...VOLUME_QUESTIONS,
  ...REPLICA_QUESTIONS,
  ...SECRET_QUESTIONS,
  ...QUEUE_QUESTIONS,
  ...FAILOVER_QUESTIONS,
  ...LOST_SITE_QUESTIONS,
  ...SPARE_QUESTIONS,
  ...SLEEP_QUESTIONS,
  ...DEVICE_QUESTIONS,
  ...SIGNER_QUESTIONS,
  ...SITE_QUESTIONS,
  ...ROLLOUT_QUESTIONS,
  ...FLEET_SITE_QUESTIONS,
  ...NETWORK_QUESTIONS,
  ...NETWORK_ACCESS_QUESTIONS,
  ...BACKUP_QUESTIONS,
  ...BALANCE_QUESTIONS,
  ...PAIR_QUESTIONS,
  /** Room for a VM that moves to this site. */
  'move.reserve': {
    params: z.strictObject({
      m: z.string().length(26),
      ...arriving,
    }),
    answer: chosenHost,
    askers: 'home',
    changes: true,
  },
  /** Whether a VM can move to this site, and to which host. Nothing changes. */
  'move.check': {
    params: z.strictObject({
      ...arriving,
      /** The VM's host, which is not chosen. */
      from: z.string().max(64),
      /** The members of its `together` groups that move after it. */
      followers: z
        .array(z.strictObject({ id: arriving.vm, name: arriving.name, spec: arriving.spec, bytes: count }))
        .max(SITE_VMS_MAX)
        .optional(),
    }),
    answer: chosenHost,
    askers: 'home',
  },
  /** Whether a VM can run on this host as it is now. */
  'move.check-host': {
    params: z.strictObject({
      vm: z.string().max(64),
      spec: z.string().max(SPEC_BYTES_MAX),
      engine: z.strictObject({ driver: z.string().max(16), version: z.string().max(32) }).optional(),
    }),
    answer: z.object({
      /** Why the guest has to be off during the move; empty when it can run meanwhile, absent without `engine`. */
      whyCold: z.string().optional(),
      /** This host knows `guest.check`. */
      checks: z.boolean().optional(),
      /** It leaves a guest paused or off; earlier versions do not. */
      keepsRest: z.literal(true).optional(),
      /** Its own on the VM's bridges. */
      addresses: z.record(z.string(), z.array(z.string()).readonly().optional()).optional(),
      /** The source checks it, and compares the guest's CPU with it. */
      platform: z.unknown().optional(),
    }),
    askers: 'home',
  },
  /** Whether a VM that has moved to this host does its work. */
  'guest.check': {
    params: z.strictObject({ name: z.string().regex(VM_ID), checks: checkTexts }),
    answer: z.object({ results: z.array(z.string()) }),
    askers: 'source',
  },
  /** What a move of these images to this host would send. */
  'move.cost': {
    params: z.strictObject({
      vm: z.string().max(64),
      from: z.string().max(64),
      images: z.array(z.strictObject({ image: imageId, bytes: imageBytes })).max(DISKS_MAX),
      memoryBytes: z.number().min(0).optional(),
    }),
    answer: z.object({
      wireBytes: z.number(),
      comparedBytes: z.number(),
      /** Of `wireBytes`, chunks that were not compared in time and count as whole. An older peer does not report it. */
      unsureBytes: z.number().optional(),
      /** This is the slowness of the answering host (node/base/slowness.ts). An older peer does not report it. */
      slowness: z.number().positive().optional(),
      bytesPerSecond: z.number().nullable(),
    }),
    askers: 'home',
  },
  /** The site's leader is about to place a VM on this host. */
  'user-data.keep': {
    params: z.strictObject({ name: z.string().regex(VM_ID), userData: z.string().max(USER_DATA_LENGTH_MAX) }),
    answer: z.unknown(),
    askers: 'site',
  },
  /** The disks that this host has of a VM. Absent while it has none, is changing them, or goes by another spec than this one. */
  'vm.disks': {
    params: z.strictObject({ name: z.string().regex(VM_ID), spec: z.string().max(SPEC_BYTES_MAX) }),
    answer: z.object({
      disks: z
        .array(z.object({ image: imageId, bytes: imageBytes }))
        .max(DISKS_MAX)
        .readonly()
        .optional(),
    }),
    askers: 'site',
  },
  /** Fails with QUOTA if the disks that this host has of a VM do not fit into that pool. Without `pool` it means the data folder. */
  'vm.pool-room': {
    params: z.strictObject({ name: z.string().regex(VM_ID), pool: z.string().max(64).optional() }),
    answer: z.unknown(),
    askers: 'site',
  },
  /** Fails, with the reason, unless the VM's guest is off or can get these keys of the spec while it runs. */
  'vm.pluggable': {
    params: z.strictObject({
      name: z.string().regex(VM_ID),
      spec: z.string().max(SPEC_BYTES_MAX),
      keys: z.array(z.string().max(64)).max(64),
    }),
    answer: z.unknown(),
    askers: 'site',
  },
  /** The destination of a move gives them to the disks that it makes. Empty when the VM has none, or if their SHA-256 is `unless`. */
  'vm.variables': {
    params: z.strictObject({ name: z.string().regex(VM_ID), unless: z.hash('sha256').optional() }),
    answer: z.object({ variables: z.string() }),
    askers: 'destination',
  },
  /** The jobs of this peer, newest first. `ofSite`: also those that it knows of its site. */
  'job.page': {
    params: z.strictObject({
      ofSite: z.boolean(),
      before: z.ulid().optional(),
      subject: z.string().max(256).optional(),
    }),
    answer: z.object({ jobs: z.array(jobView), hasMore: z.boolean() }),
    askers: 'mesh',
  },
  /** A plan for VMs of this site that was typed at another, as JSON (node/state/plans.ts). */
  'plan.store': {
    params: z.strictObject({ plan: z.string().max(2 * COMMAND_BYTES_MAX) }),
    answer: job,
    askers: 'mesh',
    changes: true,
  },
  /** A move that no peer runs, by the id of its job or by its VM. */
  'job.recorded': {
    params: named,
    answer: z.object({ job: z.custom<JobView>().optional() }),
    askers: 'mesh',
  },
  /** The VM of this site that a name means, for a peer that has not heard of it yet. */
  'vm.find': {
    params: named,
    answer: z.object({
      vm: foundVm.optional(),
      /** For an id: the VMs of its machine (node/vm/twins.ts) that the site has, and those that it has deleted. */
      twins: z.array(foundVm.extend({ isActive: z.boolean() })).optional(),
      deleted: z.array(z.string().regex(VM_ID)).optional(),
      /** For an id: a host that has not reported its VMs since the log was recovered, and may have one of that machine. */
      unheard: z.string().max(128).optional(),
      /** No leader has confirmed that the log is current. */
      isStale: z.boolean().optional(),
    }),
    askers: 'mesh',
  },
  /** VMs that gossip leaves out. */
  'vm.page': {
    params: z.strictObject({
      of: z.enum(['host', 'site']),
      after: z.string().max(64).default(''),
    }),
    answer: vmPage,
    askers: 'mesh',
  },
  /** Digests of other sites that the asking peer has missed. */
  'digests.read': {
    params: z.strictObject({ sites: z.array(z.string().max(64)).max(MISSED_DIGESTS_MAX) }),
    answer: forwardedDigests,
    askers: 'mesh',
  },
  /** The digest of the peer's own site with the load of now, while an operator looks at it. */
  'digests.fresh': { params: nothing, answer: forwardedDigests, askers: 'mesh' },
  /** The load of a host and its VMs over time. */
  'history.read': {
    params: historyQuestion,
    answer: z.object({ series: z.record(z.string(), seriesView) }),
    askers: 'mesh',
  },
  'load.read': {
    params: nothing,
    answer: z.object({
      ageMs: count,
      loads: z.record(z.string(), z.partialRecord(z.enum(MEASURES), z.number())),
      /** Since the start of the VM on its host. */
      counters: z.record(
        z.string(),
        z.object({
          cpuSeconds: count,
          diskReadBytes: count,
          diskWrittenBytes: count,
          receivedBytes: count.optional(),
          sentBytes: count.optional(),
        }),
      ),
    }),
    askers: 'mesh',
  },
  /** Between this peer and those that it is connected to. */
  'round-trips.read': {
    params: nothing,
    answer: z.object({
      peers: z
        .record(z.string().max(64), z.object({ rttMs: count, loss: count.max(1).optional() }))
        .refine((peers) => Object.keys(peers).length <= PEERS_MAX),
    }),
    askers: 'mesh',
  },
  'image.find': {
    params: named,
    answer: z.array(foundImage),
    askers: 'mesh',
  },
  /** Deletes the copy that this peer has kept of a VM that has left it. */
  'kept.delete': {
    params: z.strictObject({
      vm: z.string().regex(VM_ID),
      dryRun: flag,
      force: flag,
    }),
    answer: z.custom<KeptView>(),
    askers: 'home',
    changes: true,
  },
  'image.room': {
    params: z.strictObject({
      what: z.string().max(128),
      images: z.array(z.strictObject({ image: imageId, dataBytes: imageBytes })).max(DISKS_MAX),
      pool: z.string().max(32).optional(),
    }),
    answer: z.unknown(),
    askers: 'site',
  },
  'image.vouch': {
    params: z.strictObject({
      images: z.array(imageId).max(CONFIRM_COPY_IMAGES_MAX),
    }),
    answer: z.object({ held: z.array(z.boolean()).max(CONFIRM_COPY_IMAGES_MAX) }),
    askers: 'mesh',
  },
  'raft.read': {
    params: z.strictObject({ group: z.string().min(1).max(96) }),
    answer: z.object({
      index: z.number(),
      /** The leader of an older version does not say. */
      generation: z.number().optional(),
    }),
    askers: 'mesh',
  },
  /** Whether a group can have a leader while `without` has no vote in it, as far as this peer knows. */
  'raft.electable': {
    params: z.strictObject({ group: z.string().min(1).max(96), without: z.string().min(1).max(64) }),
    answer: z.object({ electable: z.boolean() }),
    askers: 'mesh',
  },
  'raft.kept': {
    params: z.strictObject({ group: z.string().min(1).max(96) }),
    answer: z.object({
      log: z.object({ generation: z.number(), index: z.number(), voters: z.array(z.string()) }).optional(),
    }),
    askers: 'mesh',
  },
  /** At a deputy of a new token: opens its join listener. */
  'token.listen': {
    params: nothing,
    answer: z.object({ addresses: z.array(z.string().min(1).max(256)).max(ADDRESSES_MAX) }),
    askers: 'mesh',
  },
  'peer.votes': {
    params: peer,
    answer: z.object({ votes: z.array(z.string()), sole: z.array(z.string()).optional() }),
    askers: 'mesh',
  },
  'peer.lives': {
    params: peer,
    answer: z.object({
      vms: z.array(z.string()),
      volumes: z.array(z.string()).optional(),
      remains: z.array(z.string()).optional(),
      isCurrent: z.boolean().optional(),
    }),
    askers: 'mesh',
  },
  /** Its sole copies. With `handOver` a drained peer gives them away, and is asked again while it `isBusy`. `why`: some had to stay. */
  'peer.stores': {
    params: z.strictObject({ handOver: z.enum(['drain', 'removal']).optional() }),
    answer: z.object({
      copies: z.array(z.string()),
      isBusy: z.boolean().optional(),
      why: z.string().optional(),
    }),
    askers: 'mesh',
  },
} as const satisfies Record<string, PeerQuestion>

/** The answer of another peer, if it is one to that question. That to an operation passes as it is. */
export function checkAnswer(method: string, answer: unknown): Outcome<unknown> {
  const checked = (PEER_QUESTIONS as Record<string, PeerQuestion>)[method]?.answer.safeParse(answer)
  if (checked?.success === false)
    return failed({ code: 'FRAME_INVALID', at: method, expected: 'an answer as its schema says' })
  return ok(checked === undefined ? answer : checked.data)
}
