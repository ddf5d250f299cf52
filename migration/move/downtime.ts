/**
 * The downtime of a move: the sum of all pauses that it has caused, also in attempts that were given up.
 *
 * The last pause begins at the source and ends at the destination, whose report may be late by as long as a link is cut. So the report
 * names a time of the destination's clock, and the source converts it by the quickest of the newest messages, as NTP does.
 */
import type { Began } from '../../protocols/move/messages.ts'

export type Downtime = {
  /** The total length of the guest's pauses that have ended. */
  endedMs: number
  /** When the present pause began; undefined while the guest runs, or would not run anyway. */
  sinceMs: number | undefined
  /** This host's clock minus the destination's, plus the delay of the quickest message; Infinity without one. */
  offsetMs: number
}

export function endPause(downtime: Downtime, atMs: number): void {
  downtime.endedMs += Math.max(0, atMs - (downtime.sinceMs ?? atMs))
  downtime.sinceMs = undefined
}

/**
 * Updates the clock offset from a message that was sent at `theirMs` by the destination's clock. `isFirst` discards
 * earlier samples, because clocks drift.
 */
export function compareClocks(
  downtime: Downtime,
  nowMs: number,
  theirMs: number | undefined,
  isFirst: boolean,
): void {
  if (theirMs !== undefined)
    downtime.offsetMs = Math.min(nowMs - theirMs, isFirst ? Infinity : downtime.offsetMs)
}

/**
 * Ends the last pause when the destination reports that the guest runs. If the report does not say since when, the
 * pause ends at `nowMs`.
 */
export function endLastPause(
  downtime: Downtime,
  began: Began | undefined,
  nowMs: number,
  rttMs: number,
): void {
  endPause(downtime, Math.min(nowMs, (began?.atMs ?? Infinity) + downtime.offsetMs - rttMs / 2))
}
