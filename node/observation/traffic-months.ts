/**
 * Decides in which month traffic is counted. Months are those of UTC, numbered from January 1970.
 *
 * Invariant: a clock that is wrong for a while, and then set right, erases nothing of the month's counts.
 */
import type { PeerId } from '../../protocols/ids.ts'

export type Month = {
  month: number
  /** The time for which this peer has run in the month. */
  ranMs: number
  /** This host's traffic in the month, in bytes, in the order of PURPOSES. */
  own: number[]
  /** The month's traffic of the site's other hosts in bytes, as last reported. */
  others: Record<PeerId, { bytes: number[]; bytesPerHour?: number }>
}
/** The current month and, in `left`, the month that was current before, in case the clock returns to it. */
export type Months = { current: Month; left?: Month }

const MONTH_MS_MAX = 31 * 86_400_000

/** Switches the current month when the clock shows `month`, allowing for a wrong clock. */
export function turnTo(months: Months, month: number): Months {
  const { current, left } = months
  if (month === current.month) return months
  // If the clock was far ahead and has been set right, the traffic that was counted meanwhile moves to the present
  // month.
  if (left !== undefined && month >= left.month && month <= left.month + 1 && current.month > month + 1)
    return {
      current: month === left.month ? { ...left, own: sum(left.own, current.own) } : { ...current, month },
    }
  if (month === left?.month) return { current: left, left: current }
  // A host without a clock battery boots in the past, so keep the current month. If the clock stays wrong, the month
  // ends after 31 days of running.
  if (month < current.month && current.ranMs < MONTH_MS_MAX) return months
  return { current: newMonth(month), left: current }
}

export const newMonth = (month: number): Month => ({ month, ranMs: 0, own: [], others: {} })

export function monthAt(wallMs: number): number {
  const date = new Date(Math.max(0, wallMs))
  return (date.getUTCFullYear() - 1970) * 12 + date.getUTCMonth()
}

export const startOf = (month: number): number => Date.UTC(1970, month)

/**
 * Returns the time left in the month: by the wall clock if that is inside the month, and otherwise by the peer's
 * running time.
 */
export function remainingMs({ month, ranMs }: Month, wallMs: number): number {
  return Math.max(0, startOf(month + 1) - (monthAt(wallMs) === month ? wallMs : startOf(month) + ranMs))
}

export const sum = (a: readonly number[], b: readonly number[]): number[] =>
  (a.length > b.length ? a : b).map((_, at) => (a[at] ?? 0) + (b[at] ?? 0))
