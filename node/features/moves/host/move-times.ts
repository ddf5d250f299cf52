/**
 * Predicts the bytes, the duration and the downtime of a move, each with a range that holds nine times in ten. The
 * functions are pure.
 *
 * forecast.ts measures what can be measured beforehand, and UNKNOWNS lists the rest. One formula gives the figures of a
 * move for any values of the unknowns. The unknowns are independent and seldom all at their worst, so a range is the
 * root of the summed squares of their individual effects.
 */
import { LAN_TRIP_MS } from '../../../../migration/live/effort.ts'
import type { JobView, MoveForecast, Range } from '../../../rpc/views.ts'

const MIB = 1024 ** 2

const UNKNOWNS = {
  /**
   * The ratio of the bytes that a move sends to the bytes that were measured beforehand. The measurement uses samples,
   * in which a few pages and chunks may dominate.
   */
  bytes: { low: 0.65, likely: 1, high: 1.3 },
  /**
   * Of the data that the two hosts had no time to compare for the forecast, this is the share that the move actually
   * sends.
   */
  unsure: { low: 0, likely: 1, high: 1 },
  /**
   * The share of the memory that is sent without looking its pages up at the destination. A move skips the lookup while
   * a link with a LAN's round-trip time has spare capacity.
   */
  skipped: { low: 0, likely: 0, high: 1 },
  /**
   * The data that a running guest changes during the move, as a share of the measured bytes. At the high end, the
   * changes take 40 % of the link.
   */
  changes: { low: 0, likely: 0.1, high: 0.7 },
  /**
   * The additional bytes for messages and device state. They matter for a guest whose data the destination already has
   * almost completely.
   */
  moreBytes: { low: 0, likely: 0, high: MIB },
  /**
   * The factor on the transfer time. Other traffic shares the link, and a short speed test ends before TCP has reached
   * its full rate.
   */
  link: { low: 0.6, likely: 1, high: 1.4 },
  /**
   * The factor on a move's predicted round trips. Pre-copy rounds and requests may be repeated, and replies queue
   * behind data.
   */
  trips: { low: 0.5, likely: 1, high: 2 },
  /**
   * The factor on the hosts' processing time. Their CPU speed is measured for only some seconds, and their disk speed
   * not at all.
   */
  work: { low: 0.5, likely: 1, high: 1.9 },
  /**
   * The factor on the hosts' processing time while the guest is paused. The pause is so short that one slow flush or a
   * busy CPU changes it noticeably.
   */
  pause: { low: 0.15, likely: 1, high: 3 },
  /** The share of the device state and last dirty pages (PAUSE_REST) that has to be sent while the guest is paused. */
  rest: { low: 0, likely: 0, high: 1 },
  /** The factor on the time that the guest takes to shut down, which the host cannot predict. */
  shutdown: { low: 0.15, likely: 1, high: 2.5 },
} satisfies Record<string, Record<'low' | 'likely' | 'high', number>>

type Unknown = keyof typeof UNKNOWNS
/** Returns the assumed value of each factor that a move's forecast cannot measure. */
type Guess = (unknown: Unknown) => number

/** The bytes per second that hosts of the reference speed (slowness 1) can process, however fast the link is. */
const WORK_BYTES_PER_S = {
  /** The rate at which changed disk chunks are processed. Both hosts of a move compare them with their earlier blocks. */
  compared: 25 * MIB,
  /** The rate at which the destination writes overlays. */
  written: 150 * MIB,
  /** The rate for pages of memory, which the hosts read, look up and write. */
  memory: 35 * MIB,
  /** The rate for pages of memory in QEMU's own migration stream. */
  direct: 80 * MIB,
}
/**
 * The processing times that do not depend on the VM's size. `start` covers capturing the disks and starting QEMU, and
 * counts twice in a live move. `pause` covers pausing and resuming the guest.
 */
const WORK_MS = { start: 1_200, pause: 200 }
/** The expected shutdown time. It grows with the memory, because a larger guest runs more programs that have to exit. */
const SHUTDOWN_MS = { perGiB: 8_000, most: 10_000 }
/** The round trips of a move, counted from the requests and proposals that follow each other. */
const TRIPS = {
  /**
   * The round trips before the guest stops. A running guest adds a round for its disks, and sending its memory adds the
   * opening of a stream.
   */
  before: { off: 8, cold: 12, warm: 16, live: 16 },
  /** The round trips that a cold move takes while its guest is off. */
  off: 7,
  /** The pause of a live move includes half a round trip, in which the offer travels to the destination. */
  pause: 0.5,
}
/**
 * The upper estimate for the device state and the last dirty pages, which a live move sends while the guest is paused,
 * and the round trips that TCP needs to open its window for them.
 */
const PAUSE_REST = { bytes: MIB / 2, trips: 2 }
/**
 * The round trips that are assumed for committing the `take` entry, which gives the VM to its destination, if the Raft
 * group that decides the move is not known.
 */
const TAKE_TRIPS = 1.5
/** The amount of data that arrives within a second over any link, so that the link's speed need not be measured. */
export const QUICK_BYTES = 64 * 1024
/**
 * The disk data that is left to send once the guest is off, unless the guest writes faster than the link carries
 * (migration/move/rounds.ts).
 */
const LAST_BYTES = MIB

/**
 * The largest share of the time for which parallel moves together may keep a link busy. Moves send in bursts, which
 * then seldom overlap.
 */
const LINK_SHARE_MAX = 0.25
/**
 * The CPUs that one move keeps busy. A live move needs one each for the guest, QEMU's migration, the codec and the
 * peer.
 */
const CPUS = { live: 4, cold: 1 }
/** The most moves at once, even with enough CPUs and bandwidth, because each move also reads and writes disks. */
const AT_ONCE_MAX = 4

export type MemoryCost = {
  /** The total size of the pages that are not all zeros. */
  readonly usedBytes: number
  readonly wireBytes: number
  /** The part of `wireBytes` that may not have to be sent after all. */
  readonly unsureBytes: number
  /** The bytes that are saved on the wire by looking up pages that the destination already has. */
  readonly savedBytes?: number
  /** Whether the memory is sent in QEMU's own migration stream. */
  readonly isDirect?: boolean
}
const NO_MEMORY: MemoryCost = { usedBytes: 0, wireBytes: 0, unsureBytes: 0 }

type MoveMeasurements = {
  /** The bytes to send for the disks. The next three fields also describe only the disks. */
  readonly wireBytes: number
  readonly unsureBytes?: number | undefined
  readonly comparedBytes?: number
  readonly overlayBytes?: number
  /** The slowness factor of the slower host (node/base/slowness.ts). */
  readonly slowness?: number
  /** The speed of the link, or Infinity if it is not known. */
  readonly bytesPerSecond: number
  readonly rttMs: number
  readonly takeTrips?: number
  readonly guest: 'off' | 'cold' | 'warm' | 'live'
  /** The size of the guest's whole memory. */
  readonly memoryBytes?: number
  readonly memory?: MemoryCost | undefined
}

type Move = Record<'wireBytes' | 'ms' | 'downtimeMs', number>

type Figures = Pick<MoveForecast, 'wireBytes' | 'bytesPerSecond' | 'seconds' | 'downtimeSeconds' | 'ranges'>

export function figuresOf(terms: MoveMeasurements): Figures {
  const { bytesPerSecond, memory = NO_MEMORY, wireBytes } = terms
  const bytes = spreadOf(terms, 'wireBytes')
  const time = spreadOf(terms, 'ms')
  const downtime = spreadOf(terms, 'downtimeMs')
  const isTimed = bytesPerSecond < Infinity || wireBytes + memory.wireBytes <= QUICK_BYTES
  const inSeconds = ({ low, high }: Range): Range | null =>
    isTimed ? { low: seconds(low), high: seconds(high) } : null
  return {
    wireBytes: bytes.likely,
    bytesPerSecond: bytesPerSecond === Infinity ? null : Math.round(bytesPerSecond),
    seconds: isTimed ? seconds(time.likely) : null,
    downtimeSeconds: isTimed ? seconds(downtime.likely) : null,
    ranges: {
      wireBytes: { low: bytes.low, high: bytes.high },
      seconds: inSeconds(time),
      downtimeSeconds: inSeconds(downtime),
    },
  }
}

const seconds = (ms: number): number => (ms < 1_000 ? Math.round(ms / 10) / 100 : Math.round(ms / 100) / 10)

/** Returns the range of one figure of a move, in whole numbers. Errors that lower it are combined as factors, so it stays above zero. */
function spreadOf(terms: MoveMeasurements, figure: keyof Move): Range & { readonly likely: number } {
  const likely = moveOf(terms, (unknown) => UNKNOWNS[unknown].likely)[figure]
  if (likely === 0) return { low: 0, likely, high: 0 }
  const eachAt = (end: 'low' | 'high'): number[] =>
    Object.keys(UNKNOWNS).map(
      (varied) => moveOf(terms, (unknown) => UNKNOWNS[unknown][unknown === varied ? end : 'likely'])[figure],
    )
  const low = likely / Math.exp(Math.hypot(...eachAt('low').map((value) => Math.log(likely / value))))
  const high = likely + Math.hypot(...eachAt('high').map((value) => value - likely))
  return { low: Math.round(low), likely: Math.round(likely), high: Math.round(high) }
}

function moveOf(terms: MoveMeasurements, guess: Guess): Move {
  const { comparedBytes = 0, overlayBytes = 0, slowness = 1, takeTrips = TAKE_TRIPS } = terms
  const { guest, memory = NO_MEMORY, memoryBytes = Infinity } = terms
  const changes = guest === 'off' ? 0 : guess('changes')
  const sent = ({
    wireBytes,
    unsureBytes = 0,
  }: Pick<MoveMeasurements, 'wireBytes' | 'unsureBytes'>): number =>
    (wireBytes - (1 - guess('unsure')) * unsureBytes) * guess('bytes') * (1 + changes)
  const sendMs = (bytes: number): number => (guess('link') * bytes * 1_000) / terms.bytesPerSecond
  const workMs = (ms: number): number => guess('work') * slowness * ms
  const passMs = (bytes: number, kind: keyof typeof WORK_BYTES_PER_S): number =>
    workMs((bytes * 1_000) / WORK_BYTES_PER_S[kind])
  const tripMs = guess('trips') * terms.rttMs
  const diskBytes = sent(terms) + (guest === 'off' ? 0 : guess('moreBytes'))
  // The link and the hosts work in parallel, but some data keeps only the link busy and other data only the hosts. So
  // the time lies between the larger part and the sum.
  const disksMs =
    Math.hypot(sendMs(diskBytes), passMs(comparedBytes, 'compared')) + passMs(overlayBytes, 'written')
  const memoryMs = Math.hypot(
    sendMs(sent(memory)),
    passMs(memory.usedBytes, memory.isDirect === true ? 'direct' : 'memory'),
  )
  const startMs = workMs(WORK_MS.start)
  const restMs = sendMs(PAUSE_REST.bytes) + PAUSE_REST.trips * tripMs
  const pauseMs =
    guess('pause') * slowness * WORK_MS.pause + (TRIPS.pause + takeTrips) * tripMs + guess('rest') * restMs
  const shutdownMs =
    guess('shutdown') * Math.min(SHUTDOWN_MS.most, (SHUTDOWN_MS.perGiB * memoryBytes) / (1024 * MIB))
  // A cold move does about half of the work of `startMs` while its guest is off.
  const downtimeMs = {
    off: 0,
    cold: shutdownMs + startMs / 2 + TRIPS.off * tripMs + sendMs(Math.min(diskBytes, LAST_BYTES)),
    warm: pauseMs + (changes / (1 + changes)) * memoryMs,
    live: pauseMs,
  }[guest]
  const handoverMs = {
    off: startMs,
    cold: startMs / 2 + downtimeMs,
    warm: 2 * startMs + pauseMs,
    live: 2 * startMs + pauseMs,
  }[guest]
  // Memory pages that are sent without being looked up among the disks' blocks add no time, because they are sent only
  // while the link has spare capacity.
  const skippedBytes = terms.rttMs <= LAN_TRIP_MS ? guess('skipped') * (memory.savedBytes ?? 0) : 0
  return {
    wireBytes: diskBytes + sent(memory) + sent({ wireBytes: skippedBytes }),
    ms: TRIPS.before[guest] * tripMs + disksMs + memoryMs + handoverMs,
    downtimeMs,
  }
}

/** Returns how many moves with these figures can run in parallel without slowing each other down. */
export function movesAtOnce(
  { bytesPerSecond, seconds, wireBytes }: Pick<MoveForecast, 'bytesPerSecond' | 'seconds' | 'wireBytes'>,
  isLive: boolean,
  cpus: number,
): number {
  if (seconds === null) return 1
  const linkShare = wireBytes / (bytesPerSecond ?? Infinity) / seconds
  const fitting = Math.min(LINK_SHARE_MAX / linkShare, cpus / (isLive ? CPUS.live : CPUS.cold), AT_ONCE_MAX)
  return Math.max(1, Math.floor(fitting))
}

/**
 * Returns the expected downtime of a move in progress. The values are null while it is unknown whether the move will be
 * live or cold.
 */
export function expectedDowntime(
  whyCold: string | undefined,
  link: { readonly bytesPerSecond: number; readonly rttMs: number },
  memoryBytes: number,
): Pick<JobView, 'expectedStandstillMs' | 'standstillRangeMs'> {
  if (whyCold === undefined) return { expectedStandstillMs: null, standstillRangeMs: null }
  const terms = {
    ...link,
    // A live move ignores the job's rate. That rate often reflects the hosts' processing, which says nothing about the
    // few bytes that are sent during the pause.
    ...(whyCold === '' && { bytesPerSecond: Infinity }),
    memoryBytes,
    wireBytes: LAST_BYTES,
    guest: whyCold === '' ? 'live' : 'cold',
  } as const
  const { likely, ...range } = spreadOf(terms, 'downtimeMs')
  return { expectedStandstillMs: likely, standstillRangeMs: range }
}
