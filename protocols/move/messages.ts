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

/** The most that the destination receives for this move; absent: no limit. Older versions ignore it. */
const bytesPerSecond = optional(number(RATE_BYTES_PER_S_MIN, RATE_BYTES_PER_S_MAX))

/**
 * Number of the images that a destination fetches while the guest runs, each time as they are then; 0 or absent for those that
 * the disks began from. A destination that does not name it, as in the first release, fetches no later ones.
 */
const round = optional(counter)

/**
 * What the downloads of a move have cost together; never decreases. `fetchedBytes`: the part of `dedupBytes` that has arrived.
 * `since`: when the destination began to count, by its clock; it begins again after a restart.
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

/** An older destination does not report it. For the last disk of a download it follows from the other figures. */
export const fetchedBytesOf = ({ fetchedBytes, dedupBytes, doneBytes, totalBytes }: Cost): number =>
  fetchedBytes ?? Math.max(0, dedupBytes - (totalBytes - doneBytes))

/** The cost of two pulls, one after the other. */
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

/** The most that x86-64 allows. */
export const ADDRESS_BITS_MAX = 52
/** By their names in QEMU, of which 10.0 knows 390. */
const features = list(text(64), 1_024)
const cpu = record({
  model: text(64),
  vendor: text(64, 0),
  /** Of a physical address. */
  addressBits: integer(0, 64),
  features,
})

/**
 * What runs the guest on the source; absent when that cannot send it while it runs. `machine`, QEMU's machine type, and `cpu` are as
 * the guest has them; both are absent in earlier versions. `cards`: features of its network cards that some hosts lack.
 */
export const engine = record({
  driver: clipped(16),
  version: clipped(32),
  machine: optional(text(64)),
  cpu: optional(cpu),
  cards: optional(list(text(32), 16)),
})
export type Engine = Of<typeof engine>

/** What guests can have on a host. `cpu`: the best one. `models`: the features that the host lacks of each CPU model that it knows; absent where every model runs. */
export const platform = record({
  driver: clipped(16),
  version: clipped(32),
  machines: list(text(64), 1_024),
  cpu,
  models: optional(dictionary(features, 1_024)),
})
export type Platform = Of<typeof platform>

/**
 * What has to succeed at the destination. Else the VM moves back, unless it `stays`; `bridges` have these names at the source.
 */
const checks = record({
  list: list(text(CHECK_LENGTH_MAX), CHECKS_MAX),
  stays: boolean,
  bridges: dictionary(text(64), NICS_MAX),
})
export type Checks = Of<typeof checks>

const minute = integer(0, 24 * 60)
/**
 * What the operator asked for. The source stores it; the destination remembers it for a source of an earlier version, which does not.
 *
 *   mode         `auto`: the guest runs meanwhile where both ends can do that. `warm`: it is paused once its memory has crossed once
 *   after        moves from the same site whose guests change hosts first
 *   window       minutes of the day, by the source's wall clock, between which the guest changes hosts
 *   pauseMsMax   the longest pause of a guest that runs meanwhile
 *   ifBusy       for a guest that changes its memory faster than the link carries it: let it, slow it down, pause it, or give up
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

/** Number of an attempt to carry the guest while it runs. */
const attempt = counter

/** Where the destination's QEMU listens for that of the source, and the key of this attempt. */
const direct = record({ host: text(64), port: integer(1, 65_535), key: text(64, 64) })
export type DirectAddress = Of<typeof direct>

/** A guest that must not simply run at its destination, though its VM is wanted running: it is paused, asleep, or has shut itself down. */
export const rest = oneOf('paused', 'asleep', 'off')
export type Rest = Of<typeof rest>

/** The sender's wall clock. From it the source learns how far apart the two clocks are (migration/move/downtime.ts). */
const wallMs = optional(counter)

/** When the guest first ran at the destination, by its wall clock, and whether it went on from its memory or booted. */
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
   * The generation of the owning group, as the source knows it: the offer is valid only in it
   * (node/state/move-offers.ts).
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
    round,
    engine: optional(engine),
    wishes: optional(wishes),
  }),
  /** Destination → source: the progress so far. */
  progress: record({
    m: ulid,
    phase: known('fetching', 'seeding', 'preparing', 'taking'),
    cost,
    /** What the destination does besides downloading. Older versions ignore it. */
    work: optional(diskWork),
    /** Why the guest did not start, after the take. */
    startFailure: optional(clipped(300)),
  }),
  /**
   * Destination → source: all images are fetched and verified. `whyCold`: why it cannot take the guest while it runs; empty when
   * it can, absent in earlier versions. `wishes`: as the first `seed` named them. `keepsRest`: it understands `rest`.
   */
  seeded: record({
    m: ulid,
    cost,
    round,
    whyCold: optional(clipped(300)),
    wishes: optional(wishes),
    keepsRest: optional(boolean),
    wallMs,
  }),
  /** Source → destination: make the disks, and a machine that waits for the guest's memory. Repeated until `awaiting`. `mayBeDirect`: the source can send it to a `direct` address. */
  'make-ready': record({ ...terms, attempt, mayBeDirect: optional(boolean) }),
  /** Destination → source: the machine waits. `acceptsInFlight`: it understands that field of `hand-over`. */
  awaiting: record({
    m: ulid,
    attempt,
    acceptsInFlight: optional(boolean),
    direct: optional(direct),
    wallMs,
  }),
  /**
   * Source → destination: the guest is stopped, the source's promise is on disk, and these are the guest's disks. Only
   * a committed cancellation of m undoes it. Repeated until the outcome is known. `isFinal`: the images were captured after the
   * guest's end, even if a `make-ready` has named the same ones.
   */
  offer: record({ ...terms, isFinal: optional(boolean) }),
  /**
   * The same for a guest whose memory the destination holds. The images lack what the guest wrote last, which came with
   * its memory. `isInFlight`: the last of the memory may arrive after this message, and the destination takes the VM then.
   */
  'hand-over': record({ ...terms, attempt, isInFlight: optional(boolean) }),
  /** Destination → source: the guest runs on the destination, or is placed there if it is to stay stopped. `wishes`: as in `seeded`. */
  running: record({ m: ulid, cost, wishes: optional(wishes), began: optional(began), wallMs }),
  /**
   * Destination → source: the move is impossible. The source cancels m in the log of the owning group. `mayRepeat`: another attempt
   * may succeed at once.
   */
  refused: record({ m: ulid, why: clipped(300), mayRepeat: optional(boolean) }),
})

export type Message = Of<typeof shape>
export const message = codec('move', shape)
