/**
 * Decides how much CPU time to spend on encoding the next piece of a guest's memory. The effort is chosen for each
 * piece, so a host that can only just keep up with its link alternates between two efforts. Every effort has the same
 * format.
 *
 *   level of zstd    1      3      8
 *   CPU time       0.7      1      4
 *   bytes         1.05      1   0.95
 */
import { isHardSooner } from '../hard-compression.ts'
import { LEVEL } from '../ram/frame.ts'

const LEVELS = { light: 1, hard: 8 }
const MBIT = 125
/** The link rate below which any host can compress at the usual level as fast as the link sends. */
const FAST_BYTES_PER_MS = 100 * MBIT
/** How many times longer the whole codec takes with the zstd level `LEVELS.hard` than with the other levels. */
const HARD_FACTOR = 2

/** A link counts as a LAN if a frame is acknowledged within this time. */
export const LAN_TRIP_MS = 10

type Link = {
  /** Whether the last piece had to wait for space in the send window. */
  readonly isLimiting: boolean
  /** Whether frames are queued at the destination, which means that the destination is the bottleneck and not the link. */
  readonly isDestinationBehind: boolean
  readonly quickestTripMs: number
  readonly bytesPerMs: number
  /** Whether the guest may be paused soon, so that the time spent on a piece may add to the downtime. */
  readonly isPauseNear: boolean
  /**
   * The time that the codec would need at the zstd level `LEVELS.hard` for each byte on the wire, as `CodecPace` has
   * measured it.
   */
  readonly hardMsPerByte: number
}

/** Measures how fast the codec makes frames on this host, as busy as the host is now. */
export class CodecPace {
  /**
   * A decaying sum of the encoding time of recent pieces, scaled to the zstd level `LEVELS.hard`. `#wireBytes` is the
   * same sum of their encoded sizes.
   */
  #hardMs = 0
  #wireBytes = 0

  add(level: number, ms: number, wireBytes: number): void {
    this.#hardMs += (level === LEVELS.hard ? ms : HARD_FACTOR * ms) - this.#hardMs / 16
    this.#wireBytes += wireBytes - this.#wireBytes / 16
  }

  get hardMsPerByte(): number {
    return this.#wireBytes === 0 ? Infinity : this.#hardMs / this.#wireBytes
  }
}

/**
 * Chooses the zstd level for the next piece, and whether to search for its pages among the blocks of the disk images
 * (`looksUp`). The search costs both hosts more time than a LAN takes to carry the pages.
 */
export function effortFor(link: Link): { readonly level: number; readonly looksUp: boolean } {
  const hasSpareLan = link.quickestTripMs <= LAN_TRIP_MS && (!link.isLimiting || link.isDestinationBehind)
  return hasSpareLan ? { level: LEVELS.light, looksUp: false } : { level: levelFor(link), looksUp: true }
}

function levelFor({ isLimiting, bytesPerMs, hardMsPerByte, isPauseNear }: Link): number {
  if (!isLimiting) return bytesPerMs >= FAST_BYTES_PER_MS ? LEVELS.light : LEVEL
  return !isPauseNear && isHardSooner(hardMsPerByte, 1 / bytesPerMs) ? LEVELS.hard : LEVEL
}
