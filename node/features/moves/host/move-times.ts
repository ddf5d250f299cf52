/**
 * What a move sends, how long it takes, and its downtime, each with a range that holds nine times in ten. Pure.
 *
 * forecast.ts measures what can be measured beforehand. The rest is in UNKNOWNS, and one formula is computed for each of its columns.
 */
import type { JobView, MoveForecast, Range } from '../../../rpc/views.ts'

const MIB = 1024 ** 2

type Case = 'low' | 'likely' | 'high'

const UNKNOWNS = {
  /** Factor on the measured bytes. Memory is known from 2,048 pages, of which few may carry most of the bytes. */
  bytes: { low: 0.7, likely: 1, high: 1.2 },
  /** Share that crosses of the chunks that the hosts had no time to compare. */
  unsure: { low: 0, likely: 1, high: 1 },
  /** What a running guest changes meanwhile, as a share of those bytes. At the high end it takes 40 % of the link. */
  changes: { low: 0, likely: 0.1, high: 0.7 },
  /** Besides, for messages and the state of devices, and for a guest of which the destination has nearly everything. */
  moreBytes: { low: 0, likely: 0, high: MIB },
  /** Factor on the time on the link: others use it too, and a short test ends before TCP has found its rate. */
  link: { low: 0.8, likely: 1, high: 1.3 },
  /** Factor on the round trips: rounds and requests may be repeated, and replies queue behind data. */
  trips: { low: 0.5, likely: 1, high: 2.5 },
  /** Factor on the time of the hosts' work. Only the source is measured, and only for some seconds. */
  work: { low: 0.1, likely: 1, high: 3 },
  /** From the power button to the end of the guest. Only the guest knows. */
  shutdownMs: { low: 0, likely: 2_000, high: 30_000 },
} satisfies Record<string, Record<Case, number>>

/** Bytes that hosts of slowness 1 get through in a second, however fast the link is. */
const WORK_BYTES_PER_S = {
  /** Changed chunks, which both ends compare with their earlier blocks. */
  compared: 12 * MIB,
  /** Overlays that the destination writes, and pages of memory that both ends read, look up and write. */
  copied: 75 * MIB,
}
/** Work of any size: to capture the disks and start QEMU, twice if the guest runs meanwhile; to pause it and wake it. */
const WORK_MS = { start: 1_200, pause: 200 }
/** Requests and proposals that follow each other before the guest stops, and while it is off. In a pause the offer goes one way. */
const TRIPS = { before: 8, off: 6, pause: 0.5 }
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
  readonly memoryBytes: number
  readonly wireBytes: number
  /** How many times as long work takes at the source as on an idle core of a recent server. */
  readonly slowness: number
}
const NO_MEMORY: MemoryCost = { memoryBytes: 0, wireBytes: 0, slowness: 1 }

type Terms = {
  /** These four are of the disks. */
  readonly wireBytes: number
  readonly unsureBytes?: number | undefined
  readonly comparedBytes?: number
  readonly overlayBytes?: number
  /** Infinity when it is not known. */
  readonly bytesPerSecond: number
  readonly rttMs: number
  readonly takeTrips?: number
  readonly guest: 'off' | 'cold' | 'warm' | 'live'
  readonly memory?: MemoryCost | undefined
}

type Figures = Pick<MoveForecast, 'wireBytes' | 'bytesPerSecond' | 'seconds' | 'downtimeSeconds' | 'ranges'>

export function figuresOf(terms: Terms): Figures {
  const { bytesPerSecond, memory = NO_MEMORY, wireBytes } = terms
  const [low, likely, high] = [moveOf(terms, 'low'), moveOf(terms, 'likely'), moveOf(terms, 'high')]
  const isTimed = bytesPerSecond < Infinity || wireBytes + memory.wireBytes <= QUICK_BYTES
  const range = (key: keyof typeof low): Range => ({ low: low[key], high: high[key] })
  return {
    wireBytes: likely.wireBytes,
    bytesPerSecond: bytesPerSecond === Infinity ? null : Math.round(bytesPerSecond),
    seconds: isTimed ? likely.seconds : null,
    downtimeSeconds: isTimed ? likely.downtimeSeconds : null,
    ranges: {
      wireBytes: range('wireBytes'),
      seconds: isTimed ? range('seconds') : null,
      downtimeSeconds: isTimed ? range('downtimeSeconds') : null,
    },
  }
}

function moveOf(terms: Terms, at: Case): { wireBytes: number; seconds: number; downtimeSeconds: number } {
  const { comparedBytes = 0, overlayBytes = 0, takeTrips = TAKE_TRIPS, guest, memory = NO_MEMORY } = terms
  const changes = guest === 'off' ? 0 : UNKNOWNS.changes[at]
  const sent = (bytes: number): number => bytes * UNKNOWNS.bytes[at] * (1 + changes)
  const sendMs = (bytes: number): number => (UNKNOWNS.link[at] * bytes * 1_000) / terms.bytesPerSecond
  const workMs = (ms: number): number => UNKNOWNS.work[at] * memory.slowness * ms
  const passMs = (bytes: number, kind: keyof typeof WORK_BYTES_PER_S): number =>
    workMs((bytes * 1_000) / WORK_BYTES_PER_S[kind])
  const tripMs = UNKNOWNS.trips[at] * terms.rttMs
  const spared = (1 - UNKNOWNS.unsure[at]) * (terms.unsureBytes ?? 0)
  const diskBytes = sent(terms.wireBytes - spared) + (guest === 'off' ? 0 : UNKNOWNS.moreBytes[at])
  // Link and hosts work at once, but some parts keep only the link busy, and others only the hosts.
  const disksMs =
    Math.hypot(sendMs(diskBytes), passMs(comparedBytes, 'compared')) + passMs(overlayBytes, 'copied')
  const memoryMs = Math.hypot(sendMs(sent(memory.wireBytes)), passMs(memory.memoryBytes, 'copied'))
  const startMs = workMs(WORK_MS.start)
  const pauseMs = workMs(WORK_MS.pause) + (TRIPS.pause + takeTrips) * tripMs
  const offMs = {
    off: 0,
    cold: UNKNOWNS.shutdownMs[at] + startMs + TRIPS.off * tripMs + sendMs(Math.min(diskBytes, LAST_BYTES)),
    warm: pauseMs + (changes / (1 + changes)) * memoryMs,
    live: pauseMs,
  }[guest]
  const handoverMs = { off: startMs, cold: offMs, warm: 2 * startMs + pauseMs, live: 2 * startMs + pauseMs }[
    guest
  ]
  const seconds = (ms: number): number => (ms < 1_000 ? Math.round(ms / 10) / 100 : Math.round(ms / 100) / 10)
  return {
    wireBytes: Math.round(diskBytes + sent(memory.wireBytes)),
    seconds: seconds(TRIPS.before * tripMs + disksMs + memoryMs + handoverMs),
    downtimeSeconds: seconds(offMs),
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
): Pick<JobView, 'expectedStandstillMs' | 'standstillRangeMs'> {
  if (whyCold === undefined) return { expectedStandstillMs: null, standstillRangeMs: null }
  const terms = { ...link, wireBytes: LAST_BYTES, guest: whyCold === '' ? 'live' : 'cold' } as const
  const ms = (at: Case): number => Math.round(1_000 * moveOf(terms, at).downtimeSeconds)
  return { expectedStandstillMs: ms('likely'), standstillRangeMs: { low: ms('low'), high: ms('high') } }
}
