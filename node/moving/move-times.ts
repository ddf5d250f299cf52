/**
 * How long a move and its downtime take, from what it sends (forecast.ts). Pure.
 *
 * The figures for work are those of a Debian server on the reference machine: two cores for both peers and the guest, without KVM.
 * `HostSpeed` scales them to another host. The source measures it while it samples the guest's memory (node/qemu/transfer/memory-sample.ts).
 */
import type { MoveForecast } from '../api/views.ts'
import type { Carried } from '../images/link-speeds.ts'
import type { HostSpeed } from '../vm/guest-transfer.ts'

const MIB = 1024 ** 2

/** Bytes that the hosts get through in a second, however fast the link is. */
const WORK_BYTES_PER_S = {
  /** Changed chunks, which both ends compare with their earlier blocks. */
  compared: 12 * MIB,
  /** What the disks have beyond their bases: the destination writes it into overlays. */
  overlay: 100 * MIB,
  /** Pages of memory, which both ends read, look up and write. */
  pages: 60 * MIB,
}

/** Only an earlier move shows that the destination is slower than the source. Equal hosts differ by less than this from move to move. */
const SLOWER_DESTINATION = 1.5

/** From the power button to the end of the guest: a server with systemd takes 2 to 10 s. */
const SHUTDOWN_MS = 5_000
/** To capture what was written last, make the disks from it, and start QEMU. */
const HANDOVER_MS = 2_000
/** To capture twice what a running guest has written, start a machine for its memory, and open the codec. */
const ROUNDS_MS = 2_800
/** Requests and proposals that follow each other while the guest is off, and before that. */
const TRIPS = { off: 6, before: 8 }
/** They arrive within a second over any link, so its speed need not be known. */
export const QUICK_BYTES = 64 * 1024
/** What is left for when the guest is off, unless it writes faster than the link carries. */
const LAST_BYTES = MIB

/** Of the time that the memory takes, the part for what has changed meanwhile: the pause of a warm move. */
const WARM_SHARE = 0.1
/** The pause of a live move without its round trips: waits for disks and QEMU, and work. */
const PAUSE_MS = { waits: 130, work: 70 }
/** The last pages and blocks cross one way, with the offer. Then the take follows. */
const PAUSE_TRIPS = 0.5
/** Of a take, where the group that decides is not known. */
const TAKE_TRIPS = 1.5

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
  /** Of the source. */
  readonly speed: HostSpeed
}

type Terms = {
  /** These three are of the disks. */
  readonly wireBytes: number
  readonly comparedBytes?: number
  readonly overlayBytes?: number
  /** Infinity when it is not known. */
  readonly bytesPerSecond: number
  readonly rttMs: number
  readonly takeTrips?: number
  readonly guest: 'off' | 'cold' | 'warm' | 'live'
  readonly memory?: MemoryCost | undefined
  /** What `pageSpeedOf` says of the last move to the same site. */
  readonly lastPageSpeed?: number
}

export function timesOf({
  wireBytes,
  comparedBytes = 0,
  overlayBytes = 0,
  bytesPerSecond,
  rttMs,
  takeTrips = TAKE_TRIPS,
  guest,
  memory = { memoryBytes: 0, wireBytes: 0, speed: { slowness: 1, crowding: 1 } },
  lastPageSpeed = Infinity,
}: Terms): Pick<MoveForecast, 'bytesPerSecond' | 'seconds' | 'downtimeSeconds'> {
  if (bytesPerSecond === Infinity && wireBytes + memory.wireBytes > QUICK_BYTES)
    return { bytesPerSecond: null, seconds: null, downtimeSeconds: null }
  const { crowding, slowness } = memory.speed
  const sendMs = (bytes: number): number => (bytes * 1_000) / bytesPerSecond
  const workMs = (bytes: number, kind: keyof typeof WORK_BYTES_PER_S): number =>
    (slowness * crowding * bytes * 1_000) / WORK_BYTES_PER_S[kind]
  // Link and hosts work at once, but some parts keep only the link busy, and others only the hosts.
  const disksMs =
    Math.hypot(sendMs(wireBytes), workMs(comparedBytes, 'compared')) + workMs(overlayBytes, 'overlay')
  const sourceMs = workMs(memory.memoryBytes, 'pages')
  const lastMs = (memory.memoryBytes * 1_000) / lastPageSpeed
  const pagesMs = lastMs > SLOWER_DESTINATION * sourceMs ? lastMs : sourceMs
  const memoryMs = Math.hypot(sendMs(memory.wireBytes), pagesMs)
  // A paused guest takes no CPU.
  const pauseMs = PAUSE_MS.waits + slowness * PAUSE_MS.work + (PAUSE_TRIPS + takeTrips) * rttMs
  const offMs = {
    off: 0,
    cold: SHUTDOWN_MS + HANDOVER_MS + TRIPS.off * rttMs + sendMs(Math.min(wireBytes, LAST_BYTES)),
    warm: pauseMs + WARM_SHARE * memoryMs,
    live: pauseMs,
  }[guest]
  const isCarried = guest === 'live' || guest === 'warm'
  const handoverMs = isCarried ? slowness * crowding * ROUNDS_MS + pauseMs : Math.max(HANDOVER_MS, offMs)
  const allMs = TRIPS.before * rttMs + disksMs + memoryMs + handoverMs
  const rounded = (ms: number): number => Math.round(ms / 100) / 10
  return {
    bytesPerSecond: bytesPerSecond === Infinity ? null : Math.round(bytesPerSecond),
    seconds: rounded(allMs),
    downtimeSeconds: offMs < 1_000 ? Math.round(offMs / 10) / 100 : rounded(offMs),
  }
}

/** Bytes of pages that the hosts got through in a second of a move, without the time that the link took. Infinity when it does not show. */
export function pageSpeedOf(last: Carried | undefined, bytesPerSecond: number): number {
  if (last === undefined) return Infinity
  const linkMs = (last.wireBytes * 1_000) / bytesPerSecond
  // When the link took most of the time, the rest is no measure.
  if (linkMs > last.ms * Math.SQRT1_2) return Infinity
  return (last.memoryBytes * 1_000) / Math.sqrt(last.ms ** 2 - linkMs ** 2)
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
export function expectedDowntimeMs(
  whyCold: string | undefined,
  link: { readonly bytesPerSecond: number; readonly rttMs: number },
): number | null {
  if (whyCold === undefined) return null
  const guest = whyCold === '' ? 'live' : 'cold'
  const wireBytes = guest === 'live' || link.bytesPerSecond === Infinity ? 0 : LAST_BYTES
  const { downtimeSeconds } = timesOf({ ...link, wireBytes, guest })
  return downtimeSeconds === null ? null : Math.round(downtimeSeconds * 1_000)
}
