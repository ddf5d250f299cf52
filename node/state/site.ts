/**
 * The replicated state of a site's group: the capacity of its hosts, its VMs with spec, wanted state and placement,
 * names of images, and reservations for VMs that are moving here (design.md, section 3). Its commands are in
 * site-commands/.
 */
import { codec } from '../../protocols/codec.ts'
import { recordVersion } from '../../protocols/record-version.ts'
import { invitations } from './access/signers.ts'
import { epoch, type Epoch } from '../../protocols/epoch.ts'
import {
  CHANGED_SPECS,
  FLEETS,
  FORCED_DELETIONS,
  IMAGE_VERSIONS,
  MOVES_ACROSS_RECOVERIES,
  NETWORKS,
  OWNED_FACTS,
  PAIRS,
  PLACEMENT,
  PLANS,
  POINTS,
  PROTECTED_SITES,
  RUNTIMES,
  SITE_FAILOVER,
  SITE_RIGHTS,
  WAYS_BACK,
  SAFE_DEFAULTS,
} from '../../protocols/features.ts'
import { imageId, name, peerId, siteId, ulid, vmId } from '../../protocols/ids.ts'
import {
  DELETED_MAX,
  FAILED_MOVES_KEPT,
  IMAGE_BYTES_MAX,
  IMAGE_VERSIONS_MAX,
  NAME_LENGTH_MAX,
  PLAN_STEPS_KEPT,
  POLICY_VERSIONS_KEPT,
  SITE_PEERS_MAX,
  SITE_VMS_MAX,
  STATE_BYTES_MAX,
  TOMBSTONES_MAX,
  VOLUME_RECORDS_MAX,
  DEVICE_TEXT_MAX,
  HOST_DEVICES_MAX,
  FORMER_VOLUMES_MAX,
  WITHDRAWALS_KEPT,
} from '../../protocols/limits.ts'
import {
  boolean,
  dictionary,
  integer,
  list,
  matching,
  type Of,
  oneOf,
  optional,
  record,
  type Shape,
  since,
  text,
} from '../../protocols/shape.ts'
import { containerImage } from '../../storage/images/container-settings.ts'
import { COPIES } from '../../protocols/roles/copies.ts'
import { withVmRecord } from '../../protocols/vm-record.ts'
import { named } from './move-offers.ts'
import { verdicts } from './queue.ts'
import { planShape } from './plans.ts'
import { advice, policyVersion } from './policies.ts'
import { generation, recovery } from './recovery.ts'
import { disks, protectionText, specText as spec, wanted } from './vm-spec.ts'
import { derived } from './mesh-index.ts'
import { origin } from '../../protocols/points.ts'
import { pair } from '../../protocols/pairs.ts'
import { siteLease } from '../../protocols/site-leases.ts'
import { sleepRecord } from './sleep.ts'
import { pool } from './networks.ts'
import { projects } from './access/projects.ts'
import { siteFleets } from './fleets/site-fleets.ts'
import { escrow, owner, restoreState } from './site-setup.ts'
import { volumeRecord } from './volume-record.ts'

/** A time by the group's agreed clock (protocols/raft/envelope.ts). */
export const agreedMs = integer(0, 2 ** 52)

export const hostFields = {
  id: peerId,
  name,
  cpus: integer(0, 65_536),
  memoryMiB: integer(0, 2 ** 30),
  diskBytes: integer(0, 2 ** 52),
  driver: text(16),
  labels: dictionary(text(63, 0), 32),
  /** The addresses of the host's devices, by their names (devices.ts). */
  devices: since(RUNTIMES, optional(dictionary(text(DEVICE_TEXT_MAX), HOST_DEVICES_MAX, name))),
}

/**
 * Accepts image names as publishers write them, such as ubuntu-24.04. Members at an earlier feature level accept only
 * names that could be host names.
 */
const anyImageName = matching(
  new RegExp(`^[a-z0-9]([a-z0-9._-]{0,${NAME_LENGTH_MAX - 2}}[a-z0-9])?$`),
  `a name of 1..${NAME_LENGTH_MAX} characters a-z, 0-9 and . _ -, not at its ends`,
)
export const imageName: Shape<string> = (value, at, level = Infinity) =>
  level < IMAGE_VERSIONS ? name(value, at) : anyImageName(value, at)

export const imageVersion = {
  image: imageId,
  bytes: integer(0, IMAGE_BYTES_MAX),
  dataBytes: integer(0, IMAGE_BYTES_MAX),
  /**
   * Set if a peer has built the image's file system itself, from a container image or a root file system. No caller can
   * set this field.
   */
  container: since(RUNTIMES, optional(containerImage)),
  /** Set if the image is a disk of an imported VM of this project. Such an image is not shared with other projects. */
  project: since(SITE_RIGHTS, optional(name)),
  /** Set if the image comes from the catalog of cloud images: its name there, and what a VM needs to run it. */
  cloud: since(
    OWNED_FACTS,
    optional(
      record({
        name: text(64),
        user: text(64),
        arch: text(64),
        firmware: optional(text(64)),
        cpuModel: optional(text(64)),
      }),
    ),
  ),
}

const moveShape = record({
  m: ulid,
  to: siteId,
  host: peerId,
  named,
  /** This group's generation when the move started. */
  generation: since(MOVES_ACROSS_RECOVERIES, optional(generation)),
  /**
   * The time at which the move started. If the move is completed, the VM leaves without any power state that was
   * requested later.
   */
  markedMs: since(MOVES_ACROSS_RECOVERIES, optional(agreedMs)),
  /** The spec that the VM gets when its move is completed. */
  spec: since(CHANGED_SPECS, optional(spec)),
})
const vmShape = record(
  withVmRecord({
    id: vmId,
    name,
    spec,
    disks,
    wanted,
    /** Whether the next stop may kill the guest. */
    kill: boolean,
    host: peerId,
    epoch,
    deleting: boolean,
    move: optional(moveShape),
    /** The host that the VM had before its last move or takeover inside the site. */
    formerHost: since(WAYS_BACK, optional(peerId)),
    /** The newest move that ended while the VM stayed in the site, so that a repeated command gets the same answer. */
    ended: optional(
      record({ m: ulid, how: oneOf('taken', 'cancelled'), why: text(300, 0), unsafe: optional(boolean) }),
    ),
    /** The VM's newest cancelled moves inside the site, with their destinations. */
    failedMoves: since(PLACEMENT, optional(list(record({ m: ulid, host: peerId }), FAILED_MOVES_KEPT))),
    /** The time of the last request that set `wanted`, by the replicated clock. */
    wantedMs: since(MOVES_ACROSS_RECOVERIES, optional(agreedMs)),
    /**
     * The time of an operator's last start or stop, by the clock of the peer that received the command. It never
     * decreases.
     */
    askedMs: since(PAIRS, optional(agreedMs)),
    /**
     * The id of the newest move for which this site has handled a start or stop that was requested at the VM's previous
     * site.
     */
    settled: since(MOVES_ACROSS_RECOVERIES, optional(ulid)),
    origin: since(POINTS, optional(origin)),
    /** The state of the VM's synchronous copy and its standby. Read it with pair-status.ts. */
    pair: since(PAIRS, optional(pair)),
    /** The devices that were removed from the VM's spec, but that its guest may still have. */
    releasing: since(RUNTIMES, optional(list(name, HOST_DEVICES_MAX))),
    /** The version of the record, absent until its first change. Only vm-changes.ts changes a record. */
    version: since(OWNED_FACTS, optional(recordVersion)),
    /** The terms of the lease under which another site may take the VM over. They outlast a change of the VM's host. */
    lease: since(SITE_FAILOVER, optional(siteLease)),
    /** The terms of a deletion in progress. `spec` still names the volumes that the host releases meanwhile. */
    deletion: since(PROTECTED_SITES, optional(record({ spec, isPurge: boolean }))),
  }),
)
/** The last record of a VM that can be undeleted (deletions.ts). `atMs` is for people, because clocks jump. */
export const deletedVmShape = record(
  withVmRecord({
    id: vmId,
    spec,
    disks,
    host: peerId,
    epoch,
    origin: optional(origin),
    version: optional(recordVersion),
    atMs: agreedMs,
  }),
)
/** Identifies the deletion of a volume, whose name may be deleted again and again. */
export const volumeDeletionFields = { id: ulid, atMs: agreedMs }
const deletedVolumeShape = record({ ...volumeDeletionFields, volume: volumeRecord })
const tombstoneShape = record({
  vm: vmId,
  epoch,
  name: since(FORCED_DELETIONS, optional(name)),
  /** Whether all hosts are to delete the disks and the snapshots that they have of the VM. */
  isPurged: since(PROTECTED_SITES, optional(boolean)),
})
export const reservationFields = {
  m: ulid,
  vm: vmId,
  name,
  spec,
  host: peerId,
  epoch,
  /** The size of the VM's disks, for its project's quota. A spec need not state the sizes of its disks. */
  diskMiB: since(FLEETS, optional(integer(0, 2 ** 52))),
}
const reservationShape = record({
  ...reservationFields,
  /** Whether the reservation's capacity was freed, so that only the arriving VM's name is still reserved. */
  lapsed: since(MOVES_ACROSS_RECOVERIES, optional(boolean)),
})
const imageShape = record({
  name: imageName,
  ...imageVersion,
  /** The images that the name referred to earlier, the newest first. */
  older: since(IMAGE_VERSIONS, optional(list(record(imageVersion), IMAGE_VERSIONS_MAX))),
})

const stateShape = record({
  hosts: dictionary(record(hostFields), SITE_PEERS_MAX),
  vms: dictionary(vmShape, SITE_VMS_MAX),
  images: dictionary(imageShape, 65_536),
  reservations: dictionary(reservationShape, SITE_VMS_MAX),
  recovery,
  /**
   * The VMs that were deleted here, the oldest first. None of them returns under its epoch. `name` is set for a VM that
   * was deleted by force, without its host. That tombstone's epoch is higher than the epoch under which the host may run
   * the VM, so the host stops the VM when it returns.
   */
  tombstones: optional(list(tombstoneShape, TOMBSTONES_MAX)),
  /** Peers of other sites that follow this log; they are not members. */
  copies: optional(list(peerId, COPIES)),
  /** A peer of another site that votes here while the site has too few voters of its own. */
  witness: since(PAIRS, optional(peerId)),
  invitations,
  /** Drains and batches of moves, by the id of their job. */
  plans: since(PLANS, optional(dictionary(planShape, PLAN_STEPS_KEPT))),
  /**
   * The labels in each host's configuration, recorded from the host's first `host-label` on. The effective labels are
   * in `hosts`.
   */
  configuredLabels: since(PLACEMENT, optional(dictionary(hostFields.labels, SITE_PEERS_MAX))),
  /** VMs that drains took from their hosts, the oldest first (drained.ts). */
  drained: since(
    PLACEMENT,
    optional(list(record({ vm: vmId, name, from: peerId, at: peerId }), SITE_VMS_MAX)),
  ),
  /** The protection rule for VMs whose spec has none. */
  protect: since(POINTS, optional(protectionText)),
  /** The sleep records of the hosts that sleep or have slept. */
  sleep: since(PLACEMENT, optional(dictionary(sleepRecord, SITE_PEERS_MAX))),
  /** The versions of the site's policy, the newest last. Read the policy with `policyOf`. */
  policies: since(PLACEMENT, optional(list(policyVersion, POLICY_VERSIONS_KEPT))),
  verdicts: since(FLEETS, optional(verdicts)),
  advice: since(PLACEMENT, optional(advice)),
  /** A copy of the mesh's projects and their quotas. */
  projects: since(FLEETS, optional(projects)),
  pool: since(NETWORKS, optional(pool)),
  fleets: since(FLEETS, optional(siteFleets)),
  volumes: since(RUNTIMES, optional(list(volumeRecord, VOLUME_RECORDS_MAX))),
  /** The volumes that were deleted or attached since the log's first recovery, the oldest first, each with its last stored image. */
  formerVolumes: since(
    SAFE_DEFAULTS,
    optional(list(record({ name, generation, image: optional(imageId) }), FORMER_VOLUMES_MAX)),
  ),
  /**
   * The `origin` ids of the restores, failovers and creations from recovery points that their proposers have withdrawn,
   * the oldest first (site-commands/withdrawals.ts).
   */
  withdrawn: since(OWNED_FACTS, optional(list(ulid, WITHDRAWALS_KEPT))),
  owner: since(PROTECTED_SITES, optional(owner)),
  escrow: since(PROTECTED_SITES, optional(escrow)),
  restore: since(PROTECTED_SITES, optional(restoreState)),
  /** The VMs and the volumes that can be undeleted, the oldest first. */
  deletedVms: since(PROTECTED_SITES, optional(list(deletedVmShape, DELETED_MAX))),
  deletedVolumes: since(PROTECTED_SITES, optional(list(deletedVolumeShape, DELETED_MAX))),
})

export type SiteVm = Of<typeof vmShape>
export type DeletedVm = Of<typeof deletedVmShape>
export type DeletedVolume = Of<typeof deletedVolumeShape>
export type Tombstone = Of<typeof tombstoneShape>
export type SiteImage = Of<typeof imageShape>
export type SiteState = Of<typeof stateShape>
export const siteState = codec('site state', stateShape, STATE_BYTES_MAX)

export const emptySite = (): SiteState => ({ hosts: {}, vms: {}, images: {}, reservations: {} })

/**
 * Whether a host is a witness on the site's LAN. A witness is recorded as a host without CPUs and memory, which peers
 * of every release understand.
 */
export const isWitness = (
  capacity: { readonly cpus: number; readonly memoryMiB: number } | undefined,
): boolean => capacity?.cpus === 0 && capacity.memoryMiB === 0

/** An index of the tombstones, because each host looks up all its VMs every second. */
const tombstonesByVm = derived((all: Tombstone[]) => new Map(all.map((each) => [each.vm, each])))

export const tombstoneOf = ({ tombstones }: SiteState, vm: string): Tombstone | undefined =>
  tombstones && tombstonesByVm(tombstones).get(vm)

/** Returns the epoch under which a VM was deleted at this site, if it was. */
export const deletedUnder = (state: SiteState, vm: string): Epoch | undefined => tombstoneOf(state, vm)?.epoch
