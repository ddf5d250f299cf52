/**
 * The internal requests between peers, called questions, with one row each. Operators cannot send them. In the comments
 * below, "this peer" is the peer that answers.
 */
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
  LABELS_MAX,
} from '../../protocols/limits.ts'
import { ADDRESSES_MAX } from '../../protocols/join/messages.ts'
import { failed, ok, type Outcome } from '../../protocols/outcome.ts'
import { MEASURES } from './history-tiers.ts'
import {
  type Askers,
  checkTexts,
  earlier,
  flag,
  IMAGE_ID,
  job,
  named,
  nothing,
  VM_ID,
  undrained,
} from './operations/row.ts'
import { historyQuestion } from './history-params.ts'
import { imageView, type JobView, jobView, type KeptView, seriesView, vmPage } from './views.ts'
import { BALANCE_QUESTIONS } from './operations/balance.ts'
import { LOST_SITE_QUESTIONS } from './operations/lost-site.ts'
import { SITE_QUESTIONS } from './operations/sites.ts'
import { ROLLOUT_QUESTIONS } from './operations/rollouts.ts'
import { EARLY_QUESTIONS } from './operations/early-starts.ts'
import { FAILOVER_QUESTIONS } from './operations/failover.ts'
import { REPLICA_QUESTIONS } from './operations/replicas.ts'
import { SETUP_QUESTIONS } from './operations/setups.ts'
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
import { DELETION_QUESTIONS } from './operations/deletions.ts'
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
  /** The schema of the answer, which must accept the answers of every release. Fields that it does not name are dropped. */
  readonly answer: z.ZodType
  readonly askers: Askers
  /** Set if the request changes something. The journal then records it with the requesting peer. */
  readonly changes?: true
  /** Set if the answer holds a secret. The journal then records the request with the requesting peer. */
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
  /** The destination host, or null to let the site's leader choose. */
  host: z.string().max(64).nullable(),
  epoch: z.tuple([z.int(), z.int(), z.int(), z.int()]).readonly(),
  /** The total size of the VM's disks. */
  bytes: z.number().min(0),
  /** The size with which the VM's disks count against a quota. Only a mesh with projects sends it. */
  diskMiB: z
    .int()
    .min(0)
    .max(2 ** 52)
    .optional(),
}
const foundImage = z.object({
  image: imageId,
  name: z.string(),
  bytes: z.number(),
  dataBytes: z.number(),
  container: imageView.shape.container,
  cloud: imageView.shape.cloud,
  project: z.string().optional(),
})

const foundVm = z.object({ id: z.string().regex(VM_ID), name: z.string().max(256), host: z.string().max(64) })

export const PEER_QUESTIONS = {
  ...POINT_QUESTIONS,
  ...PROJECT_QUESTIONS,
  ...VOLUME_QUESTIONS,
  ...DELETION_QUESTIONS,
  ...REPLICA_QUESTIONS,
  ...SECRET_QUESTIONS,
  ...QUEUE_QUESTIONS,
  ...EARLY_QUESTIONS,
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
  ...SETUP_QUESTIONS,
  ...BALANCE_QUESTIONS,
  ...PAIR_QUESTIONS,
  /** Reserves capacity for a VM that moves to this site. */
  'move.reserve': {
    params: z.strictObject({
      m: z.string().length(26),
      ...arriving,
    }),
    answer: chosenHost,
    askers: 'home',
    changes: true,
  },
  /** Checks whether a VM can move to this site, and to which host. It changes nothing. */
  'move.check': {
    params: z.strictObject({
      ...arriving,
      /** The VM's present host, which is never chosen. */
      from: z.string().max(64),
      /** The members of the VM's `together` groups that will move after it. */
      followers: z
        .array(z.strictObject({ id: arriving.vm, name: arriving.name, spec: arriving.spec, bytes: count }))
        .max(SITE_VMS_MAX)
        .optional(),
      earlier,
      undrained,
    }),
    answer: chosenHost,
    askers: 'home',
  },
  /** Checks whether a VM can run on this host in the host's present state. */
  'move.check-host': {
    params: z.strictObject({
      vm: z.string().max(64),
      spec: z.string().max(SPEC_BYTES_MAX),
      engine: z.strictObject({ driver: z.string().max(16), version: z.string().max(32) }).optional(),
    }),
    answer: z.object({
      /**
       * The reason why the guest must be off during the move. It is empty if a live move is possible, and absent if the
       * request has no `engine`.
       */
      whyCold: z.string().optional(),
      /** Whether this host supports `guest.check`. */
      checks: z.boolean().optional(),
      /** Always set. Without it, a source of release 0.3.0 moves no guest that is paused or off. */
      keepsRest: z.literal(true).optional(),
      /** This host's own addresses on the VM's bridges. */
      addresses: z.record(z.string(), z.array(z.string()).readonly().optional()).optional(),
      /** The description of this host's platform. The source validates it, and compares the guest's CPU with it. */
      platform: z.unknown().optional(),
    }),
    askers: 'home',
  },
  /** Runs a move's checks on a VM that has moved to this host. */
  'guest.check': {
    params: z.strictObject({ name: z.string().regex(VM_ID), checks: checkTexts }),
    answer: z.object({ results: z.array(z.string()) }),
    askers: 'source',
  },
  /** Estimates the data that a move of these images to this host would send. */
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
      /**
       * The part of `wireBytes` that comes from chunks that were not compared in time and count as whole.
       */
      unsureBytes: z.number().optional(),
      /** How slow the CPU of the answering host is (node/base/slowness.ts). */
      slowness: z.number().positive().optional(),
      bytesPerSecond: z.number().nullable(),
    }),
    askers: 'home',
  },
  /** Stores the user data of a VM that the site's leader is about to place on this host. */
  'user-data.keep': {
    params: z.strictObject({ name: z.string().regex(VM_ID), userData: z.string().max(USER_DATA_LENGTH_MAX) }),
    answer: z.unknown(),
    askers: 'site',
  },
  /**
   * Returns the disks that this host has of a VM. They are absent while the host has none, is changing them, or follows
   * another spec than `spec`.
   */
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
  /**
   * Returns a VM's UEFI variables, which the destination of a move stores with the new disks. The answer is empty if
   * the VM has none, or if their SHA-256 equals `unless`.
   */
  'vm.variables': {
    params: z.strictObject({ name: z.string().regex(VM_ID), unless: z.hash('sha256').optional() }),
    answer: z.object({ variables: z.string() }),
    askers: 'destination',
  },
  /** Lists this peer's jobs, the newest first. With `ofSite`, it includes the jobs of its site that it knows. */
  'job.page': {
    params: z.strictObject({
      ofSite: z.boolean(),
      before: z.ulid().optional(),
      subject: z.string().max(256).optional(),
    }),
    answer: z.object({ jobs: z.array(jobView), hasMore: z.boolean() }),
    askers: 'mesh',
  },
  /**
   * Stores a plan for this site's VMs that an operator has ordered at another site. The plan is JSON
   * (node/state/plans.ts).
   */
  'plan.store': {
    params: z.strictObject({ plan: z.string().max(2 * COMMAND_BYTES_MAX) }),
    answer: job,
    askers: 'mesh',
    changes: true,
  },
  /** Looks up a recorded move that no peer is running, by the id of its job or by its VM. */
  'job.recorded': {
    params: named,
    answer: z.object({ job: z.custom<JobView>().optional() }),
    askers: 'mesh',
  },
  /** Looks up a VM of this site by name or id, for a peer that has not heard of the VM yet. */
  'vm.find': {
    params: named,
    answer: z.object({
      vm: foundVm.optional(),
      /**
       * In a lookup by id, the site's VMs with the same machine identity (node/vm/twins.ts). `deleted` lists such VMs
       * that the site has deleted.
       */
      twins: z.array(foundVm.extend({ isActive: z.boolean() })).optional(),
      deleted: z.array(z.string().regex(VM_ID)).optional(),
      /**
       * In a lookup by id, a host that has not reported its VMs since the log was recovered, and so may have a VM with
       * the same machine identity.
       */
      unheard: z.string().max(128).optional(),
      /** Set if no leader has confirmed that this peer's log is current. */
      isStale: z.boolean().optional(),
    }),
    askers: 'mesh',
  },
  /** Tells whether a command at this peer is starting a VM with the same machine identity as the VM with this id. */
  'vm.claimed': {
    params: named,
    answer: z.object({
      isClaimed: z.boolean(),
      /**
       * The other VMs with that identity that run on this host, named with their site. `mayYield` marks a VM that its
       * host has just started by itself, and would stop for a twin (node/features/vms/twin-boots.ts).
       */
      twins: z
        .array(z.object({ id: z.string().regex(VM_ID), name: z.string().max(256), mayYield: z.boolean() }))
        .optional(),
    }),
    askers: 'mesh',
  },
  /** Lists a page of the VMs of this host or site, for VMs that gossip leaves out. */
  'vm.page': {
    params: z.strictObject({
      of: z.enum(['host', 'site']),
      after: z.string().max(64).default(''),
    }),
    answer: vmPage,
    askers: 'mesh',
  },
  /** Returns the digests of other sites that the caller has missed. */
  'digests.read': {
    params: z.strictObject({ sites: z.array(z.string().max(64)).max(MISSED_DIGESTS_MAX) }),
    answer: forwardedDigests,
    askers: 'mesh',
  },
  /**
   * Returns the digest of this peer's site with the current load. Peers ask for it while an operator looks at the site.
   */
  'digests.fresh': { params: nothing, answer: forwardedDigests, askers: 'mesh' },
  /** Returns the load history of this host and its VMs. */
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
      /** Each VM's counters since its start on this host. */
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
  /** Returns the round-trip times between this peer and the peers that it is connected to. */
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
  /** Deletes the copy of the disks that this peer has kept of a VM that has moved away. */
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
  /** Fetches a copy of a pinned image. The mesh's leader repeats the request until `isKept`. */
  'image.keep': {
    params: z.strictObject({ image: imageId }),
    answer: z.object({ isKept: z.boolean(), doneBytes: z.number() }),
    askers: 'mesh',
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
      /** The generation of the group's log. */
      generation: z.number(),
    }),
    askers: 'mesh',
  },
  /** Tells whether a group can elect a leader without the vote of the peer `without`, as far as this peer knows. */
  'raft.electable': {
    params: z.strictObject({ group: z.string().min(1).max(96), without: z.string().min(1).max(64) }),
    answer: z.object({ electable: z.boolean() }),
    askers: 'mesh',
  },
  'raft.kept': {
    params: z.strictObject({ group: z.string().min(1).max(96) }),
    answer: z.object({
      log: z
        .object({
          generation: z.number(),
          index: z.number(),
          lastIndex: z.number().optional(),
          voters: z.array(z.string()),
        })
        .optional(),
    }),
    askers: 'mesh',
  },
  /** Asks a deputy of a new join token, a further peer that may admit with it, to open its join listener. */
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
      // The labels enter the mesh's log, so a host that sent too many could prevent its own removal.
      labels: z
        .record(z.string().min(1).max(63), z.string().max(63))
        .refine((all) => Object.keys(all).length <= LABELS_MAX)
        .optional(),
      isCurrent: z.boolean().optional(),
    }),
    askers: 'mesh',
  },
  /**
   * Lists the data of which this peer has the only copy. With `handOver`, a drained peer gives that data to other
   * peers, and the caller repeats the request while `isBusy` is set. `why` explains why some data had to stay.
   */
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

/** Validates another peer's answer against its row in PEER_QUESTIONS. The answer to an operation passes unchecked. */
export function checkAnswer(method: string, answer: unknown): Outcome<unknown> {
  const checked = (PEER_QUESTIONS as Record<string, PeerQuestion>)[method]?.answer.safeParse(answer)
  if (checked?.success === false)
    return failed({ code: 'FRAME_INVALID', at: method, expected: 'an answer as its schema says' })
  return ok(checked === undefined ? answer : checked.data)
}
