/**
 * How much work the next piece of a guest's memory gets. It is decided for each piece, so a host that can only just keep up with its link
 * alternates between two efforts. Every effort has the same format.
 *
 *   level of zstd    1      3      8
 *   CPU time       0.7      1      4
 *   bytes         1.05      1   0.95
 */
import { LEVEL } from '../ram/frame.ts'

const LEVELS = { light: 1, hard: 8 }
const MBIT = 125
/** Up to `slow` the hard level takes about a quarter of a CPU. Below `fast` the usual one keeps up on any host. */
const BYTES_PER_MS = { slow: 60 * MBIT, fast: 100 * MBIT }

/** A frame that is used this soon has not left the building. */
const LAN_TRIP_MS = 10

type Link = {
  /** The last piece had to wait for room. */
  readonly isLimiting: boolean
  /** Frames wait at the destination: then that limits, and not the link. */
  readonly isDestinationBehind: boolean
  readonly quickestTripMs: number
  readonly bytesPerMs: number
  /** The time that a piece takes may be downtime. */
  readonly isPauseNear: boolean
}

/** `looksUp`: whether pages are searched among the blocks of images. That costs both hosts more time than a LAN takes to carry them. */
export function effortFor(link: Link): { readonly level: number; readonly looksUp: boolean } {
  const hasSpareLan = link.quickestTripMs <= LAN_TRIP_MS && (!link.isLimiting || link.isDestinationBehind)
  return hasSpareLan ? { level: LEVELS.light, looksUp: false } : { level: levelFor(link), looksUp: true }
}

function levelFor({ isLimiting, bytesPerMs, isPauseNear }: Link): number {
  if (!isLimiting) return bytesPerMs >= BYTES_PER_MS.fast ? LEVELS.light : LEVEL
  return bytesPerMs <= BYTES_PER_MS.slow && !isPauseNear ? LEVELS.hard : LEVEL
}
