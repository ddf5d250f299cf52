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
import { PAIRS } from './features.ts'
import { imageId, name, ulid, vmId } from './ids.ts'
import {
  DELTA_BYTES_MAX,
  DELTAS_MAX,
  DISKS_MAX,
  POINT_DESCRIPTION_MAX,
  POINT_LINEAGE_MAX,
  SPEC_BYTES_MAX,
} from './limits.ts'
import { engine } from './move/messages.ts'
import { boolean, integer, list, matching, type Of, oneOf, optional, record, since, text } from './shape.ts'
import { issuedAddresses } from './networks.ts'
import { diskRevision } from './fleets.ts'

/** Each is stored as an image: small files of a VM (node/features/points/host/attachments.ts), and its guest's memory (node/drivers/qemu/memory-image.ts). */
const ATTACHMENTS = {
  variables: optional(diskImage),
  userData: optional(diskImage),
  memory: optional(diskImage),
}

export const SNAPSHOT_NAME = /^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$/
const spec = text(SPEC_BYTES_MAX)
/** The snapshots from which a state descends, the nearest first. Its parent is the first of them that still exists. Empty: it
 * descends from the last point of an earlier epoch, which another host may hold. */
const lineage = list(ulid, POINT_LINEAGE_MAX)

/** The deltas that lead from the point `after` to a later one. A disk without a delta has its image in the later point. */
export const step = record({
  after: ulid,
  deltas: list(
    record({ slot: integer(0, DISKS_MAX - 1), image: imageId, bytes: integer(1, DELTA_BYTES_MAX) }),
    DISKS_MAX,
  ),
})
export type Step = Of<typeof step>

export const point = record({
  id: ulid,
  vm: vmId,
  /** Of the VM at that time. */
  name,
  epoch,
  number: integer(0, 2 ** 48),
  atMs: integer(0, 2 ** 48),
  /** Why it was made, for people. A text, so that later versions may add causes to those of `Cause`. */
  cause: text(32),
  /** A point with this name is a snapshot. */
  snapshot: optional(matching(SNAPSHOT_NAME, 'the name of a snapshot')),
  description: optional(text(POINT_DESCRIPTION_MAX)),
  lineage,
  /** `running`: its disks are as after a power cut. */
  guest: oneOf('off', 'running', 'frozen'),
  spec,
  disks: diskState,
  ...ATTACHMENTS,
  /** What ran the guest, if the point has its memory. */
  engine: optional(engine),
  /** For the recovery of a lost site, after which it is the same VM. */
  addresses: optional(issuedAddresses),
  /** Only a VM of a fleet has one. */
  revision: optional(diskRevision),
  /**
   * By slot, the image of a disk followed by the deltas on it, or an empty list. A disk with such a chain has the id of its last delta in
   * `disks`, because its own id is not known yet.
   */
  chains: optional(list(list(diskImage, DELTAS_MAX + 1), DISKS_MAX)),
  /** The VM's host keeps this for the holders of replicas, also when the point is resolved. */
  step: optional(step),
})
export type Point = Of<typeof point>
/** Where a point stands among those of its VM. */
export const pointPlace = record({ vm: vmId, epoch, number: integer(0, 2 ** 48), lineage })
/** `pair`: a synchronous copy was made from it. `restore`: the state to which a VM went back, or from which it was created. `replaced`: the state that a restore has replaced. `move`, `kept`: disks that a host has kept when the VM left it. */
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

/** `lease`: by itself, with every flushed write. `copy`, `point`: by force, from a synchronous copy or a recovery point. */
export const TAKEOVER_KINDS = ['point', 'copy', 'lease'] as const

/** For operators. `from`: the name of the lost host. `stateMs`: the time of the state from which the VM goes on. */
const takeover = record({
  from: text(128, 0),
  how: oneOf(...TAKEOVER_KINDS),
  atMs: integer(0, 2 ** 48),
  stateMs: integer(0, 2 ** 48),
})

/**
 * In the record and the grant of a VM whose disks are to be made from a point. Disks that were made for another `id` are stale, also when
 * they were made from the same images. A move to another host ends it.
 */
export const origin = record({
  id: ulid,
  lineage,
  ...ATTACHMENTS,
  /** What the VM had before, for the point that its earlier disks become. */
  replaced: optional(record({ epoch, spec })),
  /** The disks are those of the synchronous copy with this id, which has more than the point that it was made from. */
  isCopy: since(PAIRS, optional(boolean)),
  /** The VM was taken from a lost host. */
  takeover: since(PAIRS, optional(takeover)),
})
export type Origin = Of<typeof origin>

type Attached = Pick<Point, keyof typeof ATTACHMENTS>

export const attachedTo = (from: Attached): Attached =>
  Object.fromEntries(Object.entries(from).filter(([key, image]) => key in ATTACHMENTS && image !== undefined))

/** For a guest that is to boot. */
export function withoutMemory<T extends Attached>(from: T): Omit<T, 'memory'> {
  return Object.fromEntries(Object.entries(from).filter(([key]) => key !== 'memory')) as T
}

export function withoutDeltas({ chains: _chains, step: _step, ...rest }: Point): Point {
  return rest
}

/** All images of a point, or of disks with their origin. */
export function contentOf(disks: DiskState, rest: Attached & Pick<Point, 'chains' | 'step'> = {}): DiskState {
  const deltas = [...(rest.chains ?? []).flat(), ...(rest.step?.deltas ?? [])]
  return [
    ...new Map(deltas.map(({ bytes, image }) => [image, { image, bytes }])).values(),
    ...disks.filter(({ image }) => !deltas.some((each) => each.image === image)),
    ...(Object.values(attachedTo(rest)) as DiskImage[]),
  ]
}

/** The older first. */
export const comparePoints = (a: Pick<Point, 'epoch' | 'number'>, b: typeof a): number =>
  compareEpochs(a.epoch, b.epoch) || a.number - b.number

/** The lineage of a state that follows this point. */
export const lineageAfter = (
  before:
    | { readonly id: string; readonly lineage: readonly string[]; readonly snapshot?: string | undefined }
    | undefined,
): string[] =>
  before?.snapshot === undefined
    ? [...(before?.lineage ?? [])]
    : [before.id, ...before.lineage].slice(0, POINT_LINEAGE_MAX)
