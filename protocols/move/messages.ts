/** The messages between the two hosts of a move. The contents of disks and memory use other protocols. */
import { codec } from '../codec.ts'
import { diskState } from '../disk-state.ts'
import { diskWork } from '../disk-work.ts'
import { epoch } from '../epoch.ts'
import { name, siteId, ulid, vmId } from '../ids.ts'
import { CHECK_LENGTH_MAX, CHECKS_MAX, MOVES_AHEAD_MAX, NICS_MAX } from '../limits.ts'
import { RATE_BYTES_PER_S_MAX, RATE_BYTES_PER_S_MIN } from '../rate/schedule.ts'
import {
  boolean,
  clipped,
  dictionary,
  integer,
  known,
  list,
  number,
  type Of,
  oneOf,
  optional,
  record,
  tagged,
  text,
} from '../shape.ts'
import { VM_RECORD, withVmRecord } from '../vm-record.ts'

export const PROTOCOL = '/godwit/move/1'

const counter = integer(0, 2 ** 52)

/** The highest rate at which the destination receives data for this move. Without it there is no limit. */
const bytesPerSecond = optional(number(RATE_BYTES_PER_S_MIN, RATE_BYTES_PER_S_MAX))

/**
 * The number of a pre-copy round, in which the destination fetches the current images of the disks while the guest
 * runs. It is 0 for the images that the disks were created from.
 */
const round = counter

/**
 * The total cost of a move's downloads, which never decreases. `fetchedBytes` is the part of `dedupBytes` that has
 * arrived. `since` is when the destination began to count, by its own clock. The count starts again after a restart.
 */
const cost = record({
  doneBytes: counter,
  totalBytes: counter,
  dedupBytes: counter,
  compressedBytes: counter,
  wireBytes: counter,
  sources: integer(0, 1_024),
  fetchedBytes: optional(counter),
  since: optional(counter),
})
export type Cost = Of<typeof cost>

export const NO_COST: Cost = {
  doneBytes: 0,
  totalBytes: 0,
  dedupBytes: 0,
  compressedBytes: 0,
  wireBytes: 0,
  sources: 0,
}

/**
 * Returns `fetchedBytes`. The progress of a single image lacks it, and there it follows from the other figures.
 */
export const fetchedBytesOf = ({ fetchedBytes, dedupBytes, doneBytes, totalBytes }: Cost): number =>
  fetchedBytes ?? Math.max(0, dedupBytes - (totalBytes - doneBytes))

/** Returns the total cost of two consecutive downloads. */
export const addCosts = (a: Cost, b: Cost): Cost => ({
  doneBytes: a.doneBytes + b.doneBytes,
  totalBytes: a.totalBytes + b.totalBytes,
  dedupBytes: a.dedupBytes + b.dedupBytes,
  compressedBytes: a.compressedBytes + b.compressedBytes,
  wireBytes: a.wireBytes + b.wireBytes,
  sources: Math.max(a.sources, b.sources),
  ...((a.fetchedBytes ?? b.fetchedBytes) !== undefined && {
    fetchedBytes: fetchedBytesOf(a) + fetchedBytesOf(b),
  }),
  ...(a.since !== undefined && { since: a.since }),
})

/** The most physical address bits that x86-64 allows. */
export const ADDRESS_BITS_MAX = 52
/** A list of CPU features by their names in QEMU. QEMU 10.0 knows 390 features. */
const features = list(text(64), 1_024)
const cpu = record({
  model: text(64),
  vendor: text(64, 0),
  /** The number of bits of a physical address. */
  addressBits: integer(0, 64),
  features,
})

/**
 * The hypervisor that runs the guest on the source. It is absent if the guest cannot move live. `machine` (QEMU's
 * machine type) and `cpu` describe the running guest, if its host knows them. `cards` lists the features of the
 * guest's NICs that some hosts lack.
 */
export const engine = record({
  driver: clipped(16),
  version: clipped(32),
  machine: optional(text(64)),
  cpu: optional(cpu),
  cards: optional(list(text(32), 16)),
})
export type Engine = Of<typeof engine>

/**
 * The virtual hardware that a host can give its guests. `cpu` is the best CPU that it can provide. `models` lists for
 * each known CPU model the features that the host lacks, and is absent if every model runs.
 */
export const platform = record({
  driver: clipped(16),
  version: clipped(32),
  machines: list(text(64), 1_024),
  cpu,
  models: optional(dictionary(features, 1_024)),
})
export type Platform = Of<typeof platform>

/**
 * The checks that must pass at the destination. If they fail, the VM moves back unless `stays` is set. `bridges` gives
 * the names that the bridges have at the source.
 */
const checks = record({
  list: list(text(CHECK_LENGTH_MAX), CHECKS_MAX),
  stays: boolean,
  bridges: dictionary(text(64), NICS_MAX),
})
export type Checks = Of<typeof checks>

const minute = integer(0, 24 * 60)
/**
 * The options that the operator gave for the move. The source stores them before it marks the VM as moving.
 *
 *   mode         `auto`: live if both ends support that. `warm`: the guest is paused once its memory has crossed once
 *   after        moves from the same site whose guests change hosts first
 *   window       minutes of the day, by the source's wall clock, between which the guest changes hosts
 *   pauseMsMax   the longest downtime of a live move
 *   ifBusy       for a guest that changes its memory faster than the link carries it: wait, slow it down, pause it, or give up
 *   checks       whether the VM does its work at the destination
 */
export const wishes = record({
  mode: known('auto', 'live', 'warm', 'cold'),
  after: optional(list(ulid, MOVES_AHEAD_MAX)),
  window: optional(record({ from: minute, until: minute })),
  pauseMsMax: optional(integer(1, 3_600_000)),
  ifBusy: optional(known('wait', 'throttle', 'warm', 'abort')),
  checks: optional(checks),
})
export type MoveOptions = Of<typeof wishes>

/** The number of an attempt to migrate the running guest. */
const attempt = counter

/** The address at which the destination's QEMU listens for the source's QEMU, and the key of this attempt. */
const direct = record({ host: text(64), port: integer(1, 65_535), key: text(64, 64) })
export type DirectAddress = Of<typeof direct>

/**
 * The power state on arrival of a guest that must not simply run, although its VM should be running: the guest is
 * paused, is asleep, or has shut itself down.
 */
export const rest = oneOf('paused', 'asleep', 'off')
export type Rest = Of<typeof rest>

/** The sender's wall clock. From it the source learns how far apart the two clocks are (migration/move/downtime.ts). */
const wallMs = optional(counter)

/**
 * When the guest first ran at the destination, by the destination's wall clock. `isWoken` means that it resumed from
 * its memory rather than booted.
 */
export const began = record({ atMs: counter, isWoken: boolean })
export type Began = Of<typeof began>

/** What a destination needs to run the VM. In `make-ready` and `hand-over`, `spec` describes the machine that runs. */
const terms = withVmRecord({
  m: ulid,
  vm: vmId,
  name,
  scope: oneOf('site', 'mesh'),
  from: siteId,
  epoch,
  spec: VM_RECORD.spec,
  wanted: VM_RECORD.wanted,
  rest: optional(rest),
  images: diskState,
  bytesPerSecond,
  /**
   * The generation of the Raft group that decides the move, as the source knows it. The offer is valid only in that
   * generation (node/state/move-offers.ts).
   */
  generation: optional(counter),
})

const shape = tagged({
  /** Source → destination: fetch these images while the guest still runs. Repeated until `seeded`. */
  seed: record({
    m: ulid,
    vm: vmId,
    images: diskState,
    bytesPerSecond,
    round: optional(round),
    engine: optional(engine),
  }),
  /** Destination → source: the progress so far. */
  progress: record({
    m: ulid,
    phase: known('fetching', 'seeding', 'preparing', 'taking'),
    cost,
    /** The destination's work on disks or memory besides downloading. */
    work: optional(diskWork),
    /** Why the guest did not start after the move's destination had become the VM's owner. */
    startFailure: optional(clipped(300)),
  }),
  /**
   * Destination → source: all images are fetched and verified. `whyCold` says why the destination cannot take the guest
   * live. It is empty if it can. `keepsRest` is always set, because without it a source of release 0.3.0 moves no
   * guest that is paused or off.
   */
  seeded: record({
    m: ulid,
    cost,
    round,
    whyCold: optional(clipped(300)),
    keepsRest: optional(boolean),
    wallMs,
  }),
  /**
   * Source → destination: make the disks, and a machine that waits for the guest's memory. Repeated until `awaiting`.
   * `mayBeDirect` means that the source can send the memory to a `direct` address.
   */
  'make-ready': record({ ...terms, attempt, mayBeDirect: optional(boolean) }),
  /**
   * Destination → source: the machine waits for the guest's memory. `acceptsInFlight` is always set, because without it
   * a source of release 0.3.0 does not use `isInFlight` of `hand-over`.
   */
  awaiting: record({
    m: ulid,
    attempt,
    acceptsInFlight: optional(boolean),
    direct: optional(direct),
    wallMs,
  }),
  /**
   * Source → destination: the guest is stopped, the source's promise never to run it again is on disk, and these are
   * the guest's disks. Only a committed cancellation of the move undoes the offer. Repeated until the outcome is known.
   * `isFinal` means that the images were captured after the guest stopped, even if a `make-ready` has named the same
   * ones. Only a destination of release 0.3.0 reads it, and refuses such images without it.
   */
  offer: record({ ...terms, isFinal: optional(boolean) }),
  /**
   * Source → destination: like `offer`, for a guest whose memory the destination holds. The disk images lack what the
   * guest wrote last, which came with its memory. With `isInFlight` the last of the memory may arrive after this
   * message, and the destination takes over the VM once it has arrived.
   */
  'hand-over': record({ ...terms, attempt, isInFlight: optional(boolean) }),
  /** Destination → source: the guest runs on the destination, or is placed there if it is to stay stopped. */
  running: record({ m: ulid, cost, began: optional(began), wallMs }),
  /**
   * Destination → source: the move is impossible. The source cancels it in the log of the group that decides the move.
   * `mayRepeat` means that an immediate retry may succeed.
   */
  refused: record({ m: ulid, why: clipped(300), mayRepeat: optional(boolean) }),
})

export type Message = Of<typeof shape>
export const message = codec('move', shape)
