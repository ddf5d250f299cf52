/**
 * How hard the next piece of a guest's memory is compressed. It is decided for each piece, so a host that can only just keep up with its link
 * alternates between two levels. Every level has the same format.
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

type Link = {
  /** The last piece had to wait for it. */
  readonly isLimiting: boolean
  readonly bytesPerMs: number
  /** The time that a piece takes may be downtime. */
  readonly isPauseNear: boolean
}

export function levelFor({ isLimiting, bytesPerMs, isPauseNear }: Link): number {
  if (!isLimiting) return bytesPerMs >= BYTES_PER_MS.fast ? LEVELS.light : LEVEL
  return bytesPerMs <= BYTES_PER_MS.slow && !isPauseNear ? LEVELS.hard : LEVEL
}
