/**
 * What a move sends, how long it takes, and its downtime, each with a range that holds nine times in ten. Pure.
 *
 * forecast.ts measures what can be measured beforehand. The rest is in UNKNOWNS. One formula gives the figures of a move for any values of
 * those. The unknowns are independent, so they are seldom all at their worst: a range adds up the squares of what each of them does alone.
 */
import { LAN_TRIP_MS } from '../../../../migration/live/effort.ts'
import type { JobView, MoveForecast, Range } from '../../../rpc/views.ts'

const MIB = 1024 ** 2

const UNKNOWNS = {
  /** Factor on the measured bytes. They are known from samples, of which a few pages and chunks may carry most. */
  bytes: { low: 0.65, likely: 1, high: 1.3 },
  /** Share that crosses of what the hosts had no time to compare. */
  unsure: { low: 0, likely: 1, high: 1 },
  /** This share of the memory is not looked up. A move skips that work while a link with the round trip of a LAN has room. */
  skipped: { low: 0, likely: 0, high: 1 },
  /** What a running guest changes meanwhile, as a share of those bytes. At the high end it takes 40 % of the link. */
  changes: { low: 0, likely: 0.1, high: 0.7 },
  /** Besides, for messages and the state of devices, and for a guest of which the destination has nearly everything. */
  moreBytes: { low: 0, likely: 0, high: MIB },
  /** Factor on the time on the link: others use it too, and a short test ends before TCP has found its rate. */
  link: { low: 0.6, likely: 1, high: 1.4 },
  /** Factor on the round trips: rounds and requests may be repeated, and replies queue behind data. */
  trips: { low: 0.5, likely: 1, high: 2 },
  /** Factor on the time of the hosts' work. Their speed is measured for some seconds only, and that of their disks not at all. */
  work: { low: 0.5, likely: 1, high: 1.9 },
  /** Factor on the hosts' work in a pause, which is so short that one slow flush or a busy CPU shows. */
  pause: { low: 0.15, likely: 1, high: 3 },
  /** This share of PAUSE_REST has to cross in a pause. */
  rest: { low: 0, likely: 0, high: 1 },
  /** Factor on the time from the power button to the end of the guest. Only the guest knows it. */
  shutdown: { low: 0.15, likely: 1, high: 2.5 },
} satisfies Record<string, Record<'low' | 'likely' | 'high', number>>

type Unknown = keyof typeof UNKNOWNS
/** A value for each unknown. */
type Guess = (unknown: Unknown) => number

/** Bytes that hosts of slowness 1 get through in a second, however fast the link is. */
const WORK_BYTES_PER_S = {
  /** Changed chunks, which both ends compare with their earlier blocks. */
  compared: 25 * MIB,
  /** Overlays that the destination writes. */
  written: 150 * MIB,
  /** Pages of memory, which both ends read, look up and write. */
  memory: 35 * MIB,
  /** The same in QEMU's own stream. */
  direct: 80 * MIB,
}
/** Work of any size: to capture the disks and start QEMU, twice if the guest runs meanwhile; to pause it and wake it. */
const WORK_MS = { start: 1_200, pause: 200 }
/** A guest with more memory runs more programs, each of which has to end. */
const SHUTDOWN_MS = { perGiB: 8_000, most: 10_000 }
/** These count the requests and proposals that follow each other. */
const TRIPS = {
  /** These round trips come before the guest stops. A guest that runs adds a round of its disks, and its memory adds the opening of a stream. */
  before: { off: 8, cold: 12, warm: 16, live: 16 },
  /** A cold move takes these round trips while its guest is off. */
  off: 9,
  /** The pause of a live move includes half a round trip, in which the offer travels to the destination. */
  pause: 0.5,
}
/** The state of the devices and the last pages can be this large, and TCP needs these round trips to open its window for them. */
const PAUSE_REST = { bytes: MIB / 2, trips: 2 }
/** Of a take, where the group that decides is not known. */
const TAKE_TRIPS = 1.5
/** They arrive within a second over any link, so its speed need not be known. */
export const QUICK_BYTES = 64 * 1024
/** What is left for when the guest is off, unless it writes faster than the link carries (migration/move/rounds.ts). */
const LAST_BYTES = MIB

/** Moves send in bursts. Together they keep a link busy for at most this part of their time, so that bursts seldom meet. */
const LINK_SHARE_MAX = 0.25
/** That a move keeps busy: a live one the guest, QEMU's migration, the codec and the peer. */
const CPUS = { live: 4, cold: 1 }
/** Each also reads and writes disks. */
const AT_ONCE_MAX = 4

export type MemoryCost = {
  /** Of the pages that are not zeros. */
  readonly usedBytes: number
  readonly wireBytes: number
  /** This part of `wireBytes` may not cross after all. */
  readonly unsureBytes: number
  /** The look-up of pages saves this much on the wire. */
  readonly savedBytes?: number
  /** The memory crosses in QEMU's own stream. */
  readonly isDirect?: boolean
}
const NO_MEMORY: MemoryCost = { usedBytes: 0, wireBytes: 0, unsureBytes: 0 }

type Terms = {
  /** These four are of the disks. */
  readonly wireBytes: number
  readonly unsureBytes?: number | undefined
  readonly comparedBytes?: number
  readonly overlayBytes?: number
  /** This is the slowness of the slower host (node/base/slowness.ts). */
  readonly slowness?: number
  /** Infinity when it is not known. */
  readonly bytesPerSecond: number
  readonly rttMs: number
  readonly takeTrips?: number
  readonly guest: 'off' | 'cold' | 'warm' | 'live'
  /** This is the size of the guest's whole memory. */
  readonly memoryBytes?: number
  readonly memory?: MemoryCost | undefined
}

type Move = Record<'wireBytes' | 'ms' | 'downtimeMs', number>

type Figures = Pick<MoveForecast, 'wireBytes' | 'bytesPerSecond' | 'seconds' | 'downtimeSeconds' | 'ranges'>

export function figuresOf(terms: Terms): Figures {
  const { bytesPerSecond, memory = NO_MEMORY, wireBytes } = terms
  const [bytes, time, downtime] = [
    spreadOf(terms, 'wireBytes'),
    spreadOf(terms, 'ms'),
    spreadOf(terms, 'downtimeMs'),
  ]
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
function spreadOf(terms: Terms, figure: keyof Move): Range & { readonly likely: number } {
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

function moveOf(terms: Terms, guess: Guess): Move {
  const { comparedBytes = 0, overlayBytes = 0, slowness = 1, takeTrips = TAKE_TRIPS } = terms
  const { guest, memory = NO_MEMORY, memoryBytes = Infinity } = terms
  const changes = guest === 'off' ? 0 : guess('changes')
  const sent = ({ wireBytes, unsureBytes = 0 }: Pick<Terms, 'wireBytes' | 'unsureBytes'>): number =>
    (wireBytes - (1 - guess('unsure')) * unsureBytes) * guess('bytes') * (1 + changes)
  const sendMs = (bytes: number): number => (guess('link') * bytes * 1_000) / terms.bytesPerSecond
  const workMs = (ms: number): number => guess('work') * slowness * ms
  const passMs = (bytes: number, kind: keyof typeof WORK_BYTES_PER_S): number =>
    workMs((bytes * 1_000) / WORK_BYTES_PER_S[kind])
  const tripMs = guess('trips') * terms.rttMs
  const diskBytes = sent(terms) + (guest === 'off' ? 0 : guess('moreBytes'))
  // Link and hosts work at once, but some parts keep only the link busy, and others only the hosts.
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
  // These bytes take no time, because they are sent only while the link has room.
  const skippedBytes = terms.rttMs <= LAN_TRIP_MS ? guess('skipped') * (memory.savedBytes ?? 0) : 0
  return {
    wireBytes: diskBytes + sent(memory) + sent({ wireBytes: skippedBytes }),
    ms: TRIPS.before[guest] * tripMs + disksMs + memoryMs + handoverMs,
    downtimeMs,
  }
}

/** How many such moves fit side by side, so that none is slower than alone. */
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

/** Of a move that runs, before the guest is off; null while it is not known whether the guest will be. */
export function expectedDowntime(
  whyCold: string | undefined,
  link: { readonly bytesPerSecond: number; readonly rttMs: number },
  memoryBytes: number,
): Pick<JobView, 'expectedStandstillMs' | 'standstillRangeMs'> {
  if (whyCold === undefined) return { expectedStandstillMs: null, standstillRangeMs: null }
  const terms = {
    ...link,
    // The rate of the job is often that of the hosts' work, which says nothing about the few bytes of a pause.
    ...(whyCold === '' && { bytesPerSecond: Infinity }),
    memoryBytes,
    wireBytes: LAST_BYTES,
    guest: whyCold === '' ? 'live' : 'cold',
  } as const
  const { likely, ...range } = spreadOf(terms, 'downtimeMs')
  return { expectedStandstillMs: likely, standstillRangeMs: range }
}
