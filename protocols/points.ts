/**
 * A recovery point: the disks, spec, UEFI variables and user data of a VM at one moment. It never changes. All of its data are images, so
 * the swarm carries it and retention keeps it like any other. No log has points: each peer records those that it holds (node/features/points/host/).
 *
 * A scheduled point may have *deltas* in place of the images of its disks (docs/internals/decisions/0030-deltas.md). It is *resolved*
 * before anything is made from it, which gives it those images.
 *
 * The points of a VM are ordered by epoch, then by number. Their times are for people, because clocks jump.
 */
import { type DiskImage, diskImage, type DiskState, diskState } from './disk-state.ts'
import { compareEpochs, epoch } from './epoch.ts'
import { EARLY_STARTS, PAIRS } from './features.ts'
import { imageId, name, peerId, ulid, vmId } from './ids.ts'
import {
  DELTA_BYTES_MAX,
  DELTAS_MAX,
  DISKS_MAX,
  POINT_DESCRIPTION_MAX,
  POINT_LINEAGE_MAX,
  REPLICA_TARGETS_MAX,
  SPEC_BYTES_MAX,
} from './limits.ts'
import { engine } from './move/messages.ts'
import { boolean, integer, list, matching, type Of, oneOf, optional, record, since, text } from './shape.ts'
import { issuedAddresses } from './networks.ts'
import { diskRevision } from './fleets.ts'

/**
 * The data of a recovery point besides its disks, each stored as an image: small files of a VM
 * (node/features/points/host/attachments.ts), and its guest's memory (node/drivers/qemu/memory-image.ts).
 */
const ATTACHMENTS = {
  variables: optional(diskImage),
  userData: optional(diskImage),
  memory: optional(diskImage),
}

export const SNAPSHOT_NAME = /^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$/
const spec = text(SPEC_BYTES_MAX)
/**
 * The snapshots from which a state descends, the nearest first. The state's parent is the first of them that still
 * exists. With an empty list the state descends from the last point of an earlier epoch, which another host may hold.
 */
const lineage = list(ulid, POINT_LINEAGE_MAX)

/**
 * The disk deltas that lead from the recovery point `after` to a later one. A disk without a delta has its image in the
 * later point.
 */
export const step = record({
  after: ulid,
  deltas: list(
    record({ slot: integer(0, DISKS_MAX - 1), image: imageId, bytes: integer(1, DELTA_BYTES_MAX) }),
    DISKS_MAX,
  ),
})
export type Step = Of<typeof step>

/** The part of a protection rule that concerns replicas at other sites. */
export const replication = record({
  replicas: list(text(128), REPLICA_TARGETS_MAX),
  rpo: optional(text(16)),
  every: optional(text(16)),
  keep: optional(text(64)),
})
export type Replication = Of<typeof replication>

export const point = record({
  id: ulid,
  vm: vmId,
  /** The name that the VM had when the point was made. */
  name,
  epoch,
  number: integer(0, 2 ** 48),
  atMs: integer(0, 2 ** 48),
  /**
   * Why the recovery point was made, for display. It is a text, so that later versions may add causes to those of
   * `Cause`.
   */
  cause: text(32),
  /** The name of the snapshot. A recovery point is a snapshot if it has this field. */
  snapshot: optional(matching(SNAPSHOT_NAME, 'the name of a snapshot')),
  description: optional(text(POINT_DESCRIPTION_MAX)),
  lineage,
  /** The guest's state when the recovery point was made. With `running` the disks are only crash-consistent. */
  guest: oneOf('off', 'running', 'frozen'),
  spec,
  disks: diskState,
  ...ATTACHMENTS,
  /** The hypervisor that ran the guest, if the recovery point includes the guest's memory. */
  engine: optional(engine),
  /** The VM's network addresses, which it keeps when it is recovered from a lost site. */
  addresses: optional(issuedAddresses),
  /** The fleet revision of the disks. Only a fleet's VM has one. */
  revision: optional(diskRevision),
  /**
   * By slot, the image of a disk followed by the deltas on it, or an empty list. A disk with such a chain has the id of its last delta in
   * `disks`, because its own id is not known yet.
   */
  chains: optional(list(list(diskImage, DELTAS_MAX + 1), DISKS_MAX)),
  /**
   * The disks' deltas since an earlier recovery point. The VM's host keeps them for the holders of replicas, even after
   * the point's deltas are hashed into whole images.
   */
  step: optional(step),
  /** The rule of the VM's site, in a scheduled point of a VM without a rule of its own. It outlives a lost site. */
  byDefault: optional(replication),
  /** The host that has made a scheduled point. A VM that is recovered from the point returns to that host. */
  host: optional(peerId),
})
export type Point = Of<typeof point>

/** What a VM's host tells the holders of its replicas at each change, between two recovery points. */
export const vmSettings = record({
  vm: vmId,
  epoch,
  /** Orders the messages of one epoch, so that a late one is void. */
  serial: integer(1, 2 ** 48),
  /** The number of the VM's next recovery point, which may already be in progress. */
  nextPoint: integer(0, 2 ** 48),
  /** The keys of the spec that are not hardware, as JSON (node/vm/settings.ts). */
  settings: spec,
  wanted: oneOf('running', 'stopped'),
  byDefault: optional(replication),
})
export type VmSettings = Of<typeof vmSettings>

/** The position of a recovery point among the points of its VM. */
export const pointPlace = record({ vm: vmId, epoch, number: integer(0, 2 ** 48), lineage })
/**
 * Why a recovery point was made. The less obvious causes are:
 *
 * - `pair`: a synchronous copy was made from the point.
 * - `restore`: the state to which a VM was restored, or from which it was created.
 * - `replaced`: the state that a restore has replaced.
 * - `move`, `kept`: the disks that a host has kept when the VM left it.
 */
export type Cause =
  | 'backup'
  | 'snapshot'
  | 'schedule'
  | 'copy'
  | 'pair'
  | 'export'
  | 'restore'
  | 'replaced'
  | 'move'
  | 'kept'
  | 'update'

/**
 * How a VM was taken over. `lease` is automatic, and keeps every flushed write. `copy` and `point` are forced, from a
 * synchronous copy or a recovery point.
 */
export const TAKEOVER_KINDS = ['point', 'copy', 'lease'] as const

/**
 * Describes a takeover for operators. `from` is the name of the lost host, and `stateMs` the time of the state from
 * which the VM continues.
 */
const takeover = record({
  from: text(128, 0),
  how: oneOf(...TAKEOVER_KINDS),
  atMs: integer(0, 2 ** 48),
  stateMs: integer(0, 2 ** 48),
})

/**
 * Says in a VM's record in the log, and in the grant that lets its host run it, that its disks are to be made from a
 * recovery point. Disks that were made for another `id` are stale, also when they were made from the same images. A
 * move to another host removes the origin.
 */
export const origin = record({
  id: ulid,
  lineage,
  ...ATTACHMENTS,
  /** The VM's previous epoch and spec, for the recovery point that is made from its replaced disks. */
  replaced: optional(record({ epoch, spec })),
  /**
   * Whether the disks are the synchronous copy with this `id`, which has newer data than the recovery point that it was
   * made from.
   */
  isCopy: since(PAIRS, optional(boolean)),
  /** The details of the takeover, if the VM was taken over from a lost host. */
  takeover: since(PAIRS, optional(takeover)),
  /** Whether the guest starts while the point's disks are still being downloaded. */
  early: since(EARLY_STARTS, optional(boolean)),
  /** Whether the VM belongs to a drill, so that its host records the order in which the guest reads. */
  isDrill: since(EARLY_STARTS, optional(boolean)),
})
export type Origin = Of<typeof origin>

type Attached = Pick<Point, keyof typeof ATTACHMENTS>

export const attachedTo = (from: Attached): Attached =>
  Object.fromEntries(Object.entries(from).filter(([key, image]) => key in ATTACHMENTS && image !== undefined))

/**
 * Whether the VM was off when the point was made. The points that a restore or a move leaves behind are always made
 * from disks at rest, and so tell nothing about the VM.
 */
export const wasOff = ({ cause, guest }: { readonly cause: string; readonly guest: string }): boolean =>
  guest === 'off' && ['backup', 'schedule', 'snapshot'].includes(cause)

/** Removes the saved memory, so that the guest boots instead of resuming. */
export function withoutMemory<T extends Attached>(from: T): Omit<T, 'memory'> {
  return Object.fromEntries(Object.entries(from).filter(([key]) => key !== 'memory')) as T
}

export function withoutDeltas({ chains: _chains, step: _step, ...rest }: Point): Point {
  return rest
}

/**
 * Returns all images of a recovery point, or of a VM's disks together with its `origin`, the record of the point that
 * they are made from.
 */
export function contentOf(disks: DiskState, rest: Attached & Pick<Point, 'chains' | 'step'> = {}): DiskState {
  const deltas = [...(rest.chains ?? []).flat(), ...(rest.step?.deltas ?? [])]
  return [
    ...new Map(deltas.map(({ bytes, image }) => [image, { image, bytes }])).values(),
    ...disks.filter(({ image }) => !deltas.some((each) => each.image === image)),
    ...(Object.values(attachedTo(rest)) as DiskImage[]),
  ]
}

/** Orders recovery points from the oldest to the newest. */
export const comparePoints = (a: Pick<Point, 'epoch' | 'number'>, b: typeof a): number =>
  compareEpochs(a.epoch, b.epoch) || a.number - b.number

/** Returns the lineage (the ancestor snapshots) of a VM's state that follows this recovery point. */
export const lineageAfter = (
  before:
    | { readonly id: string; readonly lineage: readonly string[]; readonly snapshot?: string | undefined }
    | undefined,
): string[] =>
  before?.snapshot === undefined
    ? [...(before?.lineage ?? [])]
    : [before.id, ...before.lineage].slice(0, POINT_LINEAGE_MAX)
