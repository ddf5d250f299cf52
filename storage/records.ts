/**
 * Defines a codec for each kind of record in the store, except Raft logs. Decoding drops unknown fields, so later
 * releases may add fields. The store adds a checksum to each record (checksums.ts), and a digest over all records
 * (seal.ts).
 */
import { codec, type Codec } from '../protocols/codec.ts'
import { diskState } from '../protocols/disk-state.ts'
import { epoch } from '../protocols/epoch.ts'
import { imageId, name, peerId, siteId, ulid, vmId } from '../protocols/ids.ts'
import { DISKS_MAX, NICS_MAX, PROPOSAL_BYTES_MAX, TRACKERS_MAX } from '../protocols/limits.ts'
import { began, rest, wishes } from '../protocols/move/messages.ts'
import { siteLease } from '../protocols/site-leases.ts'
import { recordVersion } from '../protocols/record-version.ts'
import {
  boolean,
  dictionary,
  integer,
  list,
  number,
  type Of,
  oneOf,
  optional,
  record,
  text,
} from '../protocols/shape.ts'
import { VM_RECORD, withVmRecord } from '../protocols/vm-record.ts'
import { key } from './keyspace.ts'
import type { Op, Store } from './store.ts'
import { origin } from '../protocols/points.ts'
import { removed, type Removed } from '../protocols/removal/messages.ts'

/** The record `meta/identity`: the peer that owns this data folder. It is written once, by `init` or `join`. */
const identityShape = record({
  format: integer(1, 2 ** 16),
  mesh: ulid,
  peer: peerId,
  peerName: name,
  site: siteId,
  siteName: name,
  /** Whether this peer founds the mesh by proposing its first command. `init` sets it. */
  founds: boolean,
  /**
   * The peers of one site that found the mesh together, including this peer. It is absent if this peer founds the mesh
   * alone.
   */
  founders: optional(list(record({ peer: peerId, peerName: name, addresses: list(text(256), 16) }), 7)),
})
export type Identity = Of<typeof identityShape>
export const identity = codec('identity', identityShape)

/** The record `meta/left`, which says that the mesh has committed this peer's removal. `join` deletes it. */
const leftShape = record({ mesh: ulid, atMs: integer(0, 2 ** 48) })
const leftRecord = codec('left', leftShape)
const LEFT = key('meta', 'left')
export const leftOp = (mesh: string, atMs: number): Op => ({
  kind: 'put',
  key: LEFT,
  value: leftRecord.encode({ mesh, atMs }),
})
export const notLeftOp: Op = { kind: 'del', key: LEFT }

/** The key of the stored notice that a spare host has replaced this peer. `join` deletes the notice. */
const SPARE_NOTICE = key('meta', 'spare')
export const spareNoticeOp = (notice: Removed | undefined): Op =>
  notice === undefined
    ? { kind: 'del', key: SPARE_NOTICE }
    : { kind: 'put', key: SPARE_NOTICE, value: removed.encode(notice) }

export function spareNoticeIn(store: Pick<Store, 'recovered'>): Removed | undefined {
  const [found] = store.recovered(SPARE_NOTICE)
  return found && removed.decode(found[1])
}

/**
 * Returns the id of the mesh that this peer has left, or `undefined` if it is still a member or has never joined a
 * mesh.
 */
export function leftMesh(store: Pick<Store, 'recovered'>): string | undefined {
  const [found] = store.recovered(LEFT)
  return found === undefined ? undefined : leftRecord.decode(found[1]).mesh
}

/**
 * The record `grant/<vm>`, which entitles this host to run the VM under an epoch (design.md, section 3). It has
 * everything that the host needs to start the VM without other peers.
 */
const grantShape = record(
  withVmRecord({
    vm: vmId,
    name,
    epoch,
    terms: oneOf('held'),
    spec: VM_RECORD.spec,
    disks: diskState,
    wanted: VM_RECORD.wanted,
    deleting: boolean,
    /** The host's boot id when the guest was last started. After a reboot of the host, `autostart` applies. */
    boot: text(64, 0),
    /**
     * The index of the site's log from which this grant was derived. An older state of that log does not change the
     * grant.
     */
    index: optional(integer(0, 2 ** 52)),
    /** The generation of the site's log to which `index` refers. */
    generation: optional(integer(0, 2 ** 52)),
    /**
     * The guest's power state on arrival from a move. It is paused or asleep when it first runs here, or stays off
     * until the site's log records it as stopped.
     */
    rest: optional(rest),
    /** When and how the guest first ran under this epoch. This is reported to the source of its move. */
    began: optional(began),
    /**
     * Whether this host has already had the disks that this grant names, in which case it never creates them again.
     * Older releases do not write this field.
     */
    made: optional(boolean),
    origin: optional(origin),
    /**
     * A start or stop that was requested from this host directly, and that the site's log has not decided yet
     * (node/reconcile/wishes.ts).
     */
    wish: optional(record({ wanted: VM_RECORD.wanted, kill: boolean, atMs: integer(0, 2 ** 52) })),
    /** The version of the record in the site's log. It is absent below level OWNED_FACTS. */
    version: optional(recordVersion),
    /** When an operator last asked for the wanted state. A fleet tells an operator's stop from its own by this time. */
    askedMs: optional(integer(0, 2 ** 52)),
    /** The VM's place in its fleet, as JSON (node/state/fleets/site-fleets.ts). */
    membership: optional(text(2 * PROPOSAL_BYTES_MAX)),
    /** The newest terms of the lease under which another site may take the VM over. */
    lease: optional(siteLease),
    /** Whether the VM is being deleted in a way that can be undone, so that its disks stay. */
    keepsDisks: optional(boolean),
  }),
)
export type Grant = Of<typeof grantShape>
export const grant = codec('grant', grantShape)
export const grantsIn = (store: Pick<Store, 'recovered'>): Grant[] =>
  store.recovered(key('grant')).map(([, value]) => grant.decode(value))

/**
 * The record `promise/<vm>`: this host never runs the VM again under this epoch, unless the move `m` is cancelled in
 * the log that decides it.
 */
const promiseShape = record({
  vm: vmId,
  epoch,
  m: optional(ulid),
  disks: diskState,
  /**
   * The generation that the Raft group which decides the move `m` had when the source offered the VM. It is 0 or absent
   * for the first generation, for offers in several generations, or if it is unknown.
   */
  generation: optional(integer(0, 2 ** 40)),
  /** The destination of the move `m`. It is recorded here because the log that names it may be lost. */
  to: optional(record({ site: siteId, host: peerId })),
  /**
   * The number of the attempt that transferred the running guest. If it is set, both source and destination hold the
   * guest's memory.
   */
  attempt: optional(integer(0, 2 ** 52)),
  /** Whether this host gave the VM up by deleting it. A recovered log may have lost that deletion. */
  isDeleted: optional(boolean),
  /** The last grant of a deleted VM, for as long as this host keeps its disks and its user data for an undelete. */
  kept: optional(grantShape),
  /** The restore for which the `disks` of a deleted VM were made. */
  origin: optional(ulid),
})
export type HolderPromise = Of<typeof promiseShape>
export const holderPromise = codec('promise', promiseShape)

/**
 * The record `arrival/<vm>`: everything that this host has of the VM was created by the incoming move `m`, and no guest
 * has run on it.
 */
const arrivalShape = record({
  vm: vmId,
  m: ulid,
  /**
   * The guest's power state on arrival, as the move's source gave it. It is later copied into the VM's grant, its
   * permission to run on this host.
   */
  rest: optional(rest),
  /** The disk images on which a machine was started to receive the guest's memory. They lack the guest's latest writes. */
  readied: optional(list(imageId, DISKS_MAX)),
})
export type Arrival = Of<typeof arrivalShape>
export const arrival = codec('arrival', arrivalShape)

/**
 * The record `move/<vm>`: the data that the source of the move `m` needs after a restart, and that no log has. Its
 * times are wall-clock times.
 */
const moveNoteShape = record({
  vm: vmId,
  m: ulid,
  wishes: optional(wishes),
  bytesPerSecond: optional(number(0, 2 ** 52)),
  /** The names of bridges at the destination, keyed by their names on this host. */
  bridges: optional(dictionary(text(64), NICS_MAX)),
  rest: optional(rest),
  /** The total duration of the guest's completed pauses during this move. */
  pausedMs: optional(integer(0, 2 ** 48)),
  /** The time since which the guest has been paused for the cutover, or has been shutting down. */
  stoppedAtMs: optional(integer(0, 2 ** 48)),
  /** The last time at which the guest was seen running while its memory was being sent. */
  seenAtMs: optional(integer(0, 2 ** 48)),
})
export type MoveNote = Of<typeof moveNoteShape>
export const moveNote = codec('move note', moveNoteShape)

/**
 * The record `pin/<image>`, which keeps this peer's chunks of the image until it is unpinned. `name` is the image's
 * name when it was pinned.
 */
const pinShape = record({ image: imageId, name: text(128, 0), atMs: integer(0, 2 ** 48) })
export type Pin = Of<typeof pinShape>
const pinRecord = codec('pin', pinShape)
export const pinOp = (pin: Pin): Op => ({
  kind: 'put',
  key: key('pin', pin.image),
  value: pinRecord.encode(pin),
})
export const unpinOp = (image: string): Op => ({ kind: 'del', key: key('pin', image) })
export const pinsIn = (store: Pick<Store, 'recovered'>): Pin[] =>
  store.recovered(key('pin')).map(([, value]) => pinRecord.decode(value))

/** The record `held/<image>`: how much of an image this peer had at the last count. */
const heldShape = record({
  image: imageId,
  chunks: integer(0, 2 ** 32),
  missing: integer(0, 2 ** 32),
  /** The disk space that the image's chunks take. */
  bytes: integer(0, 2 ** 52),
  /** The size of the chunk store when the image's chunks were last counted. */
  storeBytes: integer(0, 2 ** 52),
})
export type HeldImage = Of<typeof heldShape>
const heldRecord = codec('held image', heldShape)
export const heldOp = (held: HeldImage): Op => ({
  kind: 'put',
  key: key('held', held.image),
  value: heldRecord.encode(held),
})
export const notHeldOp = (image: string): Op => ({ kind: 'del', key: key('held', image) })
export const heldIn = (store: Pick<Store, 'recovered'>): HeldImage[] =>
  store.recovered(key('held')).map(([, value]) => heldRecord.decode(value))

/**
 * The record `peer/<id>`: the last known addresses of another peer, so that this peer can start without asking any
 * other peer.
 */
const knownPeerShape = record({ id: peerId, addresses: list(text(256), 16) })
export const knownPeer = codec('known peer', knownPeerShape)
export const knownPeerOp = (id: string, addresses: readonly string[]): Op => ({
  kind: 'put',
  key: key('peer', id),
  value: knownPeer.encode({ id, addresses: [...addresses] }),
})
export const knownPeersIn = (store: Pick<Store, 'recovered'>): Of<typeof knownPeerShape>[] =>
  store.recovered(key('peer')).map(([, value]) => knownPeer.decode(value))

/** The record `address/<id>`: addresses of another peer that it has not published itself, the newest first. */
export const givenAddressesOp = (id: string, addresses: readonly string[]): Op => ({
  kind: 'put',
  key: key('address', id),
  value: knownPeer.encode({ id, addresses: [...addresses] }),
})
export const givenAddressesIn = (store: Pick<Store, 'recovered'>): Of<typeof knownPeerShape>[] =>
  store.recovered(key('address')).map(([, value]) => knownPeer.decode(value))

/**
 * The record `publication/<info hash>`: an image that this peer publishes to BitTorrent clients whenever it runs. The
 * .torrent is stored in a separate file.
 */
const publicationShape = record({
  image: imageId,
  infoHash: text(40),
  /** The address on which the image is served, as `ADDRESS:PORT`. */
  listen: text(64),
  trackers: list(text(1_024), TRACKERS_MAX),
  private: boolean,
})
export type Publication = Of<typeof publicationShape>
export const publication = codec('publication', publicationShape)

/**
 * The values that bind a data folder to its mark, the outside file that reveals a restored or copied folder: an id, how
 * often the binding was renewed, and a counter that is raised in both.
 */
const POSITION = { id: ulid, incarnation: integer(1, 2 ** 40), counter: integer(1, 2 ** 52) }
const positionShape = record(POSITION)
export type Position = Of<typeof positionShape>
/**
 * Validates the id, incarnation and counter in the mark, the file outside the data folder that reveals a restored or
 * copied folder.
 */
export const position: (value: unknown, at: string) => Position = positionShape

/** The identifiers of the machine and the disk that hold the data folder. An empty string means that a value is unknown. */
const FACTS = {
  machine: text(64, 0),
  product: text(64, 0),
  fileSystem: text(64, 0),
  folder: text(4_200, 0),
}
const factsShape = record(FACTS)
export type Facts = Of<typeof factsShape>

/**
 * The record `meta/binding`, which is compared with the mark outside the data folder to detect a restored or copied
 * folder (node/cluster/data-folder/binding-check.ts).
 */
const bindingShape = record({ ...POSITION, ...FACTS })
export type Binding = Of<typeof bindingShape>
const bindingRecord = codec('binding', bindingShape, 8_192)
const BINDING = key('meta', 'binding')
export const bindingOp = (binding: Binding): Op => ({
  kind: 'put',
  key: BINDING,
  value: bindingRecord.encode(binding),
})

/**
 * Returns the data folder's binding record, which is compared with a file outside the folder to detect a restored or
 * copied folder. Returns `undefined` if the folder has no such record.
 */
export function bindingIn(store: Pick<Store, 'recovered'>): Binding | undefined {
  const [found] = store.recovered(BINDING)
  return found === undefined ? undefined : bindingRecord.decode(found[1])
}

/**
 * The record `meta/replaced`, which says that `peer replace` has resumed this data folder. `floors` has a log index for
 * each group. A state below that index starts no VM here, because it may predate records that the folder has lost. A
 * floor of 0 is not known yet, so no state starts a VM. `generations` has the log generations to which the floors
 * refer, and is absent in records of older releases.
 */
const replacedShape = record({
  incarnation: integer(1, 2 ** 40),
  atMs: integer(0, 2 ** 48),
  floors: record({ mesh: integer(0, 2 ** 52), site: integer(0, 2 ** 52) }),
  /** Whether the VMs that were moving at the time of `peer replace` have been marked as unconfirmed (`doubted`) yet. */
  moves: oneOf('unknown', 'doubted'),
  generations: optional(record({ mesh: integer(0, 2 ** 52), site: integer(0, 2 ** 52) })),
  /**
   * Whether the data folder was as new as the mark file outside it, which means that the folder was moved and not
   * restored from a backup.
   */
  newest: optional(boolean),
  /**
   * For each group, whether its log has shown this peer every VM that the peer took over before `peer replace` resumed
   * its data folder.
   */
  complete: optional(record({ mesh: boolean, site: boolean })),
})
export type Replaced = Of<typeof replacedShape>
const replacedRecord = codec('replaced', replacedShape)
const REPLACED = key('meta', 'replaced')
export const replacedOp = (replaced: Replaced): Op => ({
  kind: 'put',
  key: REPLACED,
  value: replacedRecord.encode(replaced),
})
export function replacedIn(store: Pick<Store, 'recovered'>): Replaced | undefined {
  const [found] = store.recovered(REPLACED)
  return found === undefined ? undefined : replacedRecord.decode(found[1])
}

/**
 * Returns the write of the record `doubt/<vm>`: the VM's grant came with a data folder that `peer replace` resumed, and
 * its Raft group has not confirmed the grant since.
 */
export const unconfirmedOp = (vm: string): Op => ({
  kind: 'put',
  key: key('doubt', vm),
  value: new Uint8Array(),
})
export const confirmedOp = (vm: string): Op => ({ kind: 'del', key: key('doubt', vm) })
export const unconfirmedIn = (store: Pick<Store, 'recovered'>): string[] =>
  store.recovered(key('doubt')).map(([at]) => at.slice(key('doubt').length))

/** Returns a check that bytes stay exactly the same when the codec decodes and encodes them. */
const written =
  <T>(kind: Codec<T>) =>
  (value: Uint8Array): boolean =>
    Buffer.compare(kind.encode(kind.decode(value)), value) === 0

/**
 * The checks for records without a checksum, by key or key space. New fields must be optional and come last, or old
 * records would not be recognised.
 */
const WRITTEN: Readonly<Record<string, (value: Uint8Array) => boolean>> = {
  [key('meta', 'identity')]: written(identity),
  [LEFT]: written(leftRecord),
  [BINDING]: written(bindingRecord),
  [REPLACED]: written(replacedRecord),
  [key('grant')]: written(grant),
  [key('promise')]: written(holderPromise),
  [key('pin')]: written(pinRecord),
  [key('publication')]: written(publication),
  [key('peer')]: written(knownPeer),
}

/** Returns whether a value is a valid record for the key `at`, as written by a release without checksums. */
export function isPlainRecord(at: string, value: Uint8Array): boolean {
  try {
    return (WRITTEN[at] ?? WRITTEN[at.slice(0, at.indexOf('/') + 1)])?.(value) ?? false
  } catch {
    return false
  }
}
