/**
 * Records of the store other than Raft logs: one codec for each. Unknown fields are dropped, so records may get new
 * ones. The store adds a checksum to each (checksums.ts), and a digest over all (seal.ts).
 */
import { codec, type Codec } from '../protocols/codec.ts'
import { diskState } from '../protocols/disk-state.ts'
import { epoch } from '../protocols/epoch.ts'
import { imageId, name, peerId, siteId, ulid, vmId } from '../protocols/ids.ts'
import { DISKS_MAX, NICS_MAX, TRACKERS_MAX } from '../protocols/limits.ts'
import { began, rest, wishes } from '../protocols/move/messages.ts'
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

/** `meta/identity`: owner of this data folder. Written once, by init or join. */
const identityShape = record({
  format: integer(1, 2 ** 16),
  mesh: ulid,
  peer: peerId,
  peerName: name,
  site: siteId,
  siteName: name,
  /** Set by init: this peer proposes the mesh's first command. */
  founds: boolean,
  /** Peers of one site that found the mesh together, this one included; absent: this peer alone. */
  founders: optional(list(record({ peer: peerId, peerName: name, addresses: list(text(256), 16) }), 7)),
})
export type Identity = Of<typeof identityShape>
export const identity = codec('identity', identityShape)

/** `meta/left`: the mesh has committed this peer's removal. `join` deletes it. */
const leftShape = record({ mesh: ulid, atMs: integer(0, 2 ** 48) })
const leftRecord = codec('left', leftShape)
const LEFT = key('meta', 'left')
export const leftOp = (mesh: string, atMs: number): Op => ({
  kind: 'put',
  key: LEFT,
  value: leftRecord.encode({ mesh, atMs }),
})
export const notLeftOp: Op = { kind: 'del', key: LEFT }

/** `meta/spare`: the message that a spare has replaced this peer. `join` deletes it. */
const SPARE_NOTICE = key('meta', 'spare')
export const spareNoticeOp = (notice: Removed | undefined): Op =>
  notice === undefined
    ? { kind: 'del', key: SPARE_NOTICE }
    : { kind: 'put', key: SPARE_NOTICE, value: removed.encode(notice) }

export function spareNoticeIn(store: Pick<Store, 'recovered'>): Removed | undefined {
  const [found] = store.recovered(SPARE_NOTICE)
  return found && removed.decode(found[1])
}

/** The mesh that this peer left; undefined while it belongs to one, or never did. */
export function leftMesh(store: Pick<Store, 'recovered'>): string | undefined {
  const [found] = store.recovered(LEFT)
  return found === undefined ? undefined : leftRecord.decode(found[1]).mesh
}

/**
 * `grant/<vm>`: entitles this host to run the VM under that epoch (design.md, section 3), with all that it needs to start
 * it alone.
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
    /** Boot of the machine in which the guest was last started; after another boot `autostart` applies. */
    boot: text(64, 0),
    /** Index of the site's log from which this was taken: an older state of that log changes nothing here. */
    index: optional(integer(0, 2 ** 52)),
    /** Generation of that log. */
    generation: optional(integer(0, 2 ** 52)),
    /** The guest is to be paused or asleep when it first runs here, or stays off until the site's log has it as stopped. */
    rest: optional(rest),
    /** The guest's first run under this epoch, which the source of its move is told. */
    began: optional(began),
    /** This host has had the disks of this grant, so it never makes them again. Older versions did not write it. */
    made: optional(boolean),
    origin: optional(origin),
    /** `wanted` was asked of this host alone, and the site's log has not decided it (node/reconcile/wishes.ts). */
    wish: optional(record({ wanted: VM_RECORD.wanted, kill: boolean, atMs: integer(0, 2 ** 52) })),
  }),
)
export type Grant = Of<typeof grantShape>
export const grant = codec('grant', grantShape)
export const grantsIn = (store: Pick<Store, 'recovered'>): Grant[] =>
  store.recovered(key('grant')).map(([, value]) => grant.decode(value))

/** `promise/<vm>`: this host never runs the VM again under this epoch, unless move m is cancelled in its log. */
const promiseShape = record({
  vm: vmId,
  epoch,
  m: optional(ulid),
  disks: diskState,
  /** The only generation of its owning group in which m was offered. 0 or absent: the first, several, or unknown. */
  generation: optional(integer(0, 2 ** 40)),
  /** Destination of m: the log that names it may be lost. */
  to: optional(record({ site: siteId, host: peerId })),
  /** The attempt that carried the running guest: both ends hold its memory. */
  attempt: optional(integer(0, 2 ** 52)),
})
export type HolderPromise = Of<typeof promiseShape>
export const holderPromise = codec('promise', promiseShape)

/** `arrival/<vm>`: whatever this host has of the VM was made by move m, and no guest has run on it. */
const arrivalShape = record({
  vm: vmId,
  m: ulid,
  /** As the source named it. The grant takes it over. */
  rest: optional(rest),
  /** Images on which a machine was started for the guest's memory. They lack what the guest wrote last. */
  readied: optional(list(imageId, DISKS_MAX)),
})
export type Arrival = Of<typeof arrivalShape>
export const arrival = codec('arrival', arrivalShape)

/** `move/<vm>`: what the source of move m needs after a restart, and no log has. Times are of the wall clock. */
const moveNoteShape = record({
  vm: vmId,
  m: ulid,
  wishes: optional(wishes),
  bytesPerSecond: optional(number(0, 2 ** 52)),
  /** Names at the destination, by the names here. */
  bridges: optional(dictionary(text(64), NICS_MAX)),
  rest: optional(rest),
  /** Sum of the pauses that are over. */
  pausedMs: optional(integer(0, 2 ** 48)),
  /** Since when the guest is held, or is being shut down. */
  stoppedAtMs: optional(integer(0, 2 ** 48)),
  /** While its memory is sent: the last time at which the guest was seen running. */
  seenAtMs: optional(integer(0, 2 ** 48)),
})
export type MoveNote = Of<typeof moveNoteShape>
export const moveNote = codec('move note', moveNoteShape)

/** `pin/<image>`: keeps this peer's chunks of the image until it is unpinned. `name`: the image's name at that time. */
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

/** `held/<image>`: how much of an image this peer had when that was counted last. */
const heldShape = record({
  image: imageId,
  chunks: integer(0, 2 ** 32),
  missing: integer(0, 2 ** 32),
  /** Disk space of its chunks. */
  bytes: integer(0, 2 ** 52),
  /** Size of the chunk store at that time. */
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

/** `peer/<id>`: last known addresses of a peer, so that this one can start without any other. */
const knownPeerShape = record({ id: peerId, addresses: list(text(256), 16) })
export const knownPeer = codec('known peer', knownPeerShape)
export const knownPeerOp = (id: string, addresses: readonly string[]): Op => ({
  kind: 'put',
  key: key('peer', id),
  value: knownPeer.encode({ id, addresses: [...addresses] }),
})
export const knownPeersIn = (store: Pick<Store, 'recovered'>): Of<typeof knownPeerShape>[] =>
  store.recovered(key('peer')).map(([, value]) => knownPeer.decode(value))

/**
 * `publication/<info hash>`: an image that this peer publishes to BitTorrent clients whenever it runs. Its .torrent is
 * a file.
 */
const publicationShape = record({
  image: imageId,
  infoHash: text(40),
  /** `ADDRESS:PORT`. */
  listen: text(64),
  trackers: list(text(1_024), TRACKERS_MAX),
  private: boolean,
})
export type Publication = Of<typeof publicationShape>
export const publication = codec('publication', publicationShape)

/** Position of a folder's binding: its id, how often it was renewed, and how often it was raised. */
const POSITION = { id: ulid, incarnation: integer(1, 2 ** 40), counter: integer(1, 2 ** 52) }
const positionShape = record(POSITION)
export type Position = Of<typeof positionShape>
/** The position in the mark outside the folder. */
export const position: (value: unknown, at: string) => Position = positionShape

/** What is known of the disk under the folder; empty: unknown. */
const FACTS = {
  machine: text(64, 0),
  product: text(64, 0),
  fileSystem: text(64, 0),
  folder: text(4_200, 0),
}
const factsShape = record(FACTS)
export type Facts = Of<typeof factsShape>

/** `meta/binding`: compared with the mark outside the folder (node/cluster/data-folder/binding-check.ts). */
const bindingShape = record({ ...POSITION, ...FACTS })
export type Binding = Of<typeof bindingShape>
const bindingRecord = codec('binding', bindingShape, 8_192)
const BINDING = key('meta', 'binding')
export const bindingOp = (binding: Binding): Op => ({
  kind: 'put',
  key: BINDING,
  value: bindingRecord.encode(binding),
})

/** Undefined in a folder without a binding. */
export function bindingIn(store: Pick<Store, 'recovered'>): Binding | undefined {
  const [found] = store.recovered(BINDING)
  return found === undefined ? undefined : bindingRecord.decode(found[1])
}

/**
 * `meta/replaced`: `peer replace` resumed the folder. State of a group that is older than its `floors` starts no VM
 * here: it may predate what the folder has lost. 0: unknown yet, so no state does. `generations`: those of the logs in
 * which the floors are positions. Absent in records of older versions.
 */
const replacedShape = record({
  incarnation: integer(1, 2 ** 40),
  atMs: integer(0, 2 ** 48),
  floors: record({ mesh: integer(0, 2 ** 52), site: integer(0, 2 ** 52) }),
  /** Whether the VMs of moves that were in progress then are among the doubted ones. */
  moves: oneOf('unknown', 'doubted'),
  generations: optional(record({ mesh: integer(0, 2 ** 52), site: integer(0, 2 ** 52) })),
  /** The folder was as new as its mark: it was moved, and not restored from a backup. */
  newest: optional(boolean),
  /** Groups whose log has shown this peer every VM that it took before the replacement. */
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

/** `doubt/<vm>`: the VM's grant came with a replaced folder, and its group has not confirmed it since. */
export const unconfirmedOp = (vm: string): Op => ({
  kind: 'put',
  key: key('doubt', vm),
  value: new Uint8Array(),
})
export const confirmedOp = (vm: string): Op => ({ kind: 'del', key: key('doubt', vm) })
export const unconfirmedIn = (store: Pick<Store, 'recovered'>): string[] =>
  store.recovered(key('doubt')).map(([at]) => at.slice(key('doubt').length))

/** Whether bytes are exactly what the codec makes of their value. */
const written =
  <T>(kind: Codec<T>) =>
  (value: Uint8Array): boolean =>
    Buffer.compare(kind.encode(kind.decode(value)), value) === 0

/** By key or key space. New fields must be optional and come last, or old records would not be recognised. */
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

/** Whether a value is a valid record of that key from a version that writes no checksums. */
export function isPlainRecord(at: string, value: Uint8Array): boolean {
  try {
    return (WRITTEN[at] ?? WRITTEN[at.slice(0, at.indexOf('/') + 1)])?.(value) ?? false
  } catch {
    return false
  }
}
