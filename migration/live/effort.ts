/**
 * How much work the next piece of a guest's memory gets. It is decided for each piece, so a host that can only just keep up with its link
 * alternates between two efforts. Every effort has the same format.
 *
 *   level of zstd    1      3      8
 *   CPU time       0.7      1      4
 *   bytes         1.05      1   0.95
 */
import { isHardSooner } from '../hard-compression.ts'
import { LEVEL } from '../ram/frame.ts'

const LEVELS = { light: 1, hard: 8 }
const MBIT = 125
/** Below this rate the usual level keeps up on any host. */
const FAST_BYTES_PER_MS = 100 * MBIT
/** The whole codec takes this many times as long with the hard level as with another one. */
const HARD_FACTOR = 2

/** A frame that is used this soon has not left the building. */
export const LAN_TRIP_MS = 10

type Link = {
  /** The last piece had to wait for room. */
  readonly isLimiting: boolean
  /** Frames wait at the destination: then that limits, and not the link. */
  readonly isDestinationBehind: boolean
  readonly quickestTripMs: number
  readonly bytesPerMs: number
  /** The time that a piece takes may be downtime. */
  readonly isPauseNear: boolean
  /** What the codec would need at the hard level for each byte on the wire, as `CodecPace` has measured it. */
  readonly hardMsPerByte: number
}

/** Measures how fast the codec makes frames on this host, as busy as the host is now. */
export class CodecPace {
  /** Both are smoothed sums over the last pieces. */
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

/** `looksUp`: whether pages are searched among the blocks of images. That costs both hosts more time than a LAN takes to carry them. */
export function effortFor(link: Link): { readonly level: number; readonly looksUp: boolean } {
  const hasSpareLan = link.quickestTripMs <= LAN_TRIP_MS && (!link.isLimiting || link.isDestinationBehind)
  return hasSpareLan ? { level: LEVELS.light, looksUp: false } : { level: levelFor(link), looksUp: true }
}

function levelFor({ isLimiting, bytesPerMs, hardMsPerByte, isPauseNear }: Link): number {
  if (!isLimiting) return bytesPerMs >= FAST_BYTES_PER_MS ? LEVELS.light : LEVEL
  return !isPauseNear && isHardSooner(hardMsPerByte, 1 / bytesPerMs) ? LEVELS.hard : LEVEL
}
