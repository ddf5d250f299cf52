/**
 * The replicated state of a site's group: the capacity of its hosts, its VMs with spec, wanted state and placement,
 * names of images, and room that is reserved for VMs on their way here (DESIGN section 3). site-machine.ts carries out
 * the commands.
 *
 * A VM under a move m:  placed ─vm-move─▶ moving m ─vm-take─▶ placed on the other host       (inside the site)
 *                                           ├──────vm-left──▶ gone: the mesh's log has the take  (to another site)
 *                                           └─vm-move-cancel▶ placed as before
 * While `move` is set, no other host gets a grant for the VM, and only a `vm-want` that names m changes it.
 */
import { codec } from '../../protocols/codec.ts'
import { epoch, type Epoch } from '../../protocols/epoch.ts'
import {
  CHANGED_SPECS,
  FORCED_CANCELS,
  FORCED_DELETIONS,
  IMAGE_VERSIONS,
  MOVES_ACROSS_RECOVERIES,
  RENAMED_DEPENDENCIES,
  SITE_COPIES,
  STOPS_WHILE_CANCELLING,
  USER_DATA,
} from '../../protocols/features.ts'
import { imageId, name, type PeerId, peerId, siteId, ulid, vmId } from '../../protocols/ids.ts'
import {
  COMMAND_BYTES_MAX,
  IMAGE_BYTES_MAX,
  IMAGE_VERSIONS_MAX,
  NAME_LENGTH_MAX,
  SITE_PEERS_MAX,
  SITE_VMS_MAX,
  STATE_BYTES_MAX,
  TOMBSTONES_MAX,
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
  tagged,
  text,
} from '../../protocols/shape.ts'
import type { Host, PlaceRequest } from '../placement/filters.ts'
import { COPIES } from '../../protocols/roles/copies.ts'
import { named, offered } from './move-offers.ts'
import { begun, generation, recovery } from './recovery.ts'
import { agreedSpec, disks, specText as spec } from './vm-spec.ts'

const wanted = oneOf('running', 'stopped')
/** A time by the group's agreed clock (protocols/raft/envelope.ts). */
const agreedMs = integer(0, 2 ** 52)

const hostShape = record({
  id: peerId,
  name,
  cpus: integer(0, 65_536),
  memoryMiB: integer(0, 2 ** 30),
  diskBytes: integer(0, 2 ** 52),
  driver: text(16),
  labels: dictionary(text(63, 0), 32),
})

/**
 * Names that publishers give to images, such as ubuntu-24.04. Members of an earlier level know only names that could be
 * host names.
 */
const anyImageName = matching(
  new RegExp(`^[a-z0-9]([a-z0-9._-]{0,${NAME_LENGTH_MAX - 2}}[a-z0-9])?$`),
  `a name of 1..${NAME_LENGTH_MAX} characters a-z, 0-9 and . _ -, not at its ends`,
)
const imageName: Shape<string> = (value, at, level = Infinity) =>
  level < IMAGE_VERSIONS ? name(value, at) : anyImageName(value, at)

const imageVersion = {
  image: imageId,
  bytes: integer(0, IMAGE_BYTES_MAX),
  dataBytes: integer(0, IMAGE_BYTES_MAX),
}

const commandShape = tagged({
  /** A host commits its capacity. Placement never exceeds it. */
  'host-commit': hostShape,
  'image-name': record({
    name: imageName,
    ...imageVersion,
    /** The name is given to another image, and keeps the one that it had as an older version. */
    replaces: since(IMAGE_VERSIONS, optional(boolean)),
  }),
  /**
   * Without a new name the old one is removed, with all versions, or only the older version `image`. VMs keep the images
   * that they were created from.
   */
  'image-rename': since(
    IMAGE_VERSIONS,
    record({ name: imageName, becomes: optional(imageName), image: optional(imageId) }),
  ),
  /** Names the host: placement is decided before the proposal, and only checked here. */
  'vm-create': record({ vm: vmId, name, spec, disks, host: peerId, wanted }),
  'vm-want': record({
    vm: vmId,
    wanted,
    kill: boolean,
    /**
     * The move that its source is cancelling, or holds back for this command, which does not refuse it. If it was
     * taken, the VM has left with the old state.
     */
    cancelling: since(STOPS_WHILE_CANCELLING, optional(ulid)),
    /** Set when this was asked at an earlier home, after the VM had left it: the VM's newest move, and the time. */
    carried: since(MOVES_ACROSS_RECOVERIES, optional(record({ m: ulid, atMs: agreedMs }))),
  }),
  /** Changes the spec of a VM that stays where it is, and its name. The guest gets both at its next start. */
  'vm-spec': since(
    CHANGED_SPECS,
    record({
      vm: vmId,
      name,
      spec,
      /** The VMs that depend on it get its new name in their specs (dependencies.ts). */
      dependents: since(RENAMED_DEPENDENCIES, optional(boolean)),
    }),
  ),
  'vm-delete': record({
    vm: vmId,
    /** An operator declares that the VM's host is gone for good. */
    force: since(FORCED_DELETIONS, optional(boolean)),
  }),
  /** Its host keeps its user data, so the spec drops it (node/vm/withheld-user-data.ts). */
  'vm-withhold': since(USER_DATA, record({ vm: vmId })),
  /** The host reports that guest, disks and grant are deleted. */
  'vm-gone': record({ vm: vmId, epoch }),
  /** `epoch` and `wanted` as they were when the move started: refused if either has changed since. */
  'vm-move': record({
    m: ulid,
    vm: vmId,
    to: siteId,
    host: peerId,
    epoch,
    wanted,
    named,
    /** The spec that the VM gets with the take, if its bridges have other names there. */
    spec: since(CHANGED_SPECS, optional(spec)),
  }),
  'vm-take': record({ m: ulid, vm: vmId, host: peerId, disks, offered }),
  'vm-move-cancel': record({
    m: ulid,
    vm: vmId,
    epoch,
    why: text(300),
    ...begun,
    /** As in the mesh's `move-cancel`. */
    force: since(FORCED_CANCELS, optional(boolean)),
    host: since(MOVES_ACROSS_RECOVERIES, optional(peerId)),
  }),
  /** The mesh's log has forced a new epoch for the VM's home: the VM stays, and continues under that epoch. */
  'vm-raise': since(FORCED_CANCELS, record({ vm: vmId, epoch })),
  /** `home`: the epoch of the VM's new home, for a log that was recovered from before the move. */
  'vm-left': record({ m: ulid, vm: vmId, home: since(MOVES_ACROSS_RECOVERIES, optional(epoch)) }),
  reserve: record({ m: ulid, vm: vmId, name, spec, host: peerId, epoch }),
  /** `keepsName`: frees only the room, because the VM may still arrive. */
  unreserve: record({ m: ulid, vm: vmId, keepsName: since(MOVES_ACROSS_RECOVERIES, optional(boolean)) }),
  'vm-adopt': record({
    m: ulid,
    vm: vmId,
    name,
    spec,
    disks,
    host: peerId,
    epoch,
    wanted,
    /** The VM gets a new name if its own is taken, which can happen after a recovery. */
    renames: since(MOVES_ACROSS_RECOVERIES, optional(boolean)),
  }),
  /** A removed peer takes no VMs; VMs on it stay. */
  'host-leave': record({ host: peerId }),
  /** After a recovery: a grant that a host holds and this log may have lost (recovery.ts). */
  'present-grant': record({
    generation,
    vm: vmId,
    name,
    spec,
    disks,
    host: peerId,
    epoch,
    wanted,
    deleting: boolean,
  }),
  presented: record({ host: peerId, generation }),
  /** Peers of other sites that keep a copy of this log (protocols/roles/copies.ts). */
  copies: since(SITE_COPIES, record({ peers: list(peerId, COPIES) })),
})

export type SiteCommand = Of<typeof commandShape>
export const siteCommand = codec('site command', commandShape, COMMAND_BYTES_MAX)

const moveShape = record({
  m: ulid,
  to: siteId,
  host: peerId,
  named,
  /** This group's generation when the move started. */
  generation: since(MOVES_ACROSS_RECOVERIES, optional(generation)),
  /** When the move started: if it was taken, the VM has left without a state that was asked later. */
  markedMs: since(MOVES_ACROSS_RECOVERIES, optional(agreedMs)),
  /** The spec that the VM gets when it is taken. */
  spec: since(CHANGED_SPECS, optional(spec)),
})
const vmShape = record({
  id: vmId,
  name,
  spec,
  disks,
  wanted,
  /** The next stop may kill the guest. */
  kill: boolean,
  host: peerId,
  epoch,
  deleting: boolean,
  move: optional(moveShape),
  /** The newest move that ended while the VM stayed in the site, so that a repeated command gets the same answer. */
  ended: optional(
    record({ m: ulid, how: oneOf('taken', 'cancelled'), why: text(300, 0), unsafe: optional(boolean) }),
  ),
  /** When `wanted` was last asked. */
  wantedMs: since(MOVES_ACROSS_RECOVERIES, optional(agreedMs)),
  /** The newest move whose earlier home has reported the state that was asked there. */
  settled: since(MOVES_ACROSS_RECOVERIES, optional(ulid)),
})
const reservationShape = record({
  m: ulid,
  vm: vmId,
  name,
  spec,
  host: peerId,
  epoch,
  /** Only the name is still reserved. */
  lapsed: since(MOVES_ACROSS_RECOVERIES, optional(boolean)),
})
const imageShape = record({
  name: imageName,
  ...imageVersion,
  /** What the name stood for before, the newest first. */
  older: since(IMAGE_VERSIONS, optional(list(record(imageVersion), IMAGE_VERSIONS_MAX))),
})

const stateShape = record({
  hosts: dictionary(hostShape, SITE_PEERS_MAX),
  vms: dictionary(vmShape, SITE_VMS_MAX),
  images: dictionary(imageShape, 65_536),
  reservations: dictionary(reservationShape, SITE_VMS_MAX),
  recovery,
  /**
   * VMs that were deleted here, oldest first. None of them may return. `name`: of one that its host did not delete. Its epoch is
   * higher than that of the host's grant, so the host ends it when it returns.
   */
  tombstones: optional(
    list(record({ vm: vmId, epoch, name: since(FORCED_DELETIONS, optional(name)) }), TOMBSTONES_MAX),
  ),
  /** Peers of other sites that follow this log; they are no members. */
  copies: optional(list(peerId, COPIES)),
})

export type SiteVm = Of<typeof vmShape>
export type SiteImage = Of<typeof imageShape>
export type SiteState = Of<typeof stateShape>
export const siteState = codec('site state', stateShape, STATE_BYTES_MAX)

export const emptySite = (): SiteState => ({ hosts: {}, vms: {}, images: {}, reservations: {} })

/** Hosts for placement: their capacity, and what is committed of it, moves and reservations included. */
export function hostsForPlacement(state: SiteState): Host[] {
  const hosts = Object.values(state.hosts).map((host) => ({
    id: host.id,
    name: host.name,
    capacity: {
      cpus: host.cpus,
      memoryMiB: host.memoryMiB,
      diskBytes: host.diskBytes,
      driver: host.driver,
      labels: host.labels,
    },
    committed: { cpus: 0, memoryMiB: 0, diskBytes: 0 },
    available: true,
    why: '',
  }))
  const byId = new Map(hosts.map((host) => [host.id, host]))
  const commit = (host: PeerId, request: PlaceRequest): void => {
    const committed = byId.get(host)?.committed
    if (committed === undefined) return
    committed.cpus += request.cpus
    committed.memoryMiB += request.memoryMiB
    committed.diskBytes += request.diskBytes
  }
  for (const vm of Object.values(state.vms)) {
    commit(vm.host, requestOf(vm))
    if (vm.move !== undefined) commit(vm.move.host, requestOf(vm))
  }
  for (const each of Object.values(state.reservations))
    if (each.lapsed !== true) commit(each.host, requestOf({ ...each, disks: [] }))
  return hosts
}

/** The resources that a VM needs of a host. */
export function requestOf(vm: { name?: string; spec: string; disks: SiteVm['disks'] }): PlaceRequest {
  const { cpus, memoryMiB, labels, disks: wantedDisks } = agreedSpec(vm)
  const diskBytes = wantedDisks.reduce(
    (sum, { sizeMiB }, index) => sum + Math.max((sizeMiB ?? 0) * 1024 ** 2, vm.disks[index]?.bytes ?? 0),
    0,
  )
  return { vm: vm.name ?? '', cpus, memoryMiB, diskBytes, labels, spec: vm.spec }
}

type Tombstones = NonNullable<SiteState['tombstones']>
const deleted = new WeakMap<Tombstones, ReadonlyMap<string, Epoch>>()

/** The epoch under which a VM was deleted here. Each host looks up all its VMs every second, so there is an index. */
export function deletedUnder({ tombstones }: SiteState, vm: string): Epoch | undefined {
  if (tombstones === undefined) return undefined
  const index = deleted.get(tombstones) ?? new Map(tombstones.map((each) => [each.vm, each.epoch]))
  deleted.set(tombstones, index)
  return index.get(vm)
}
