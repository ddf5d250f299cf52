/**
 * Estimates a host's usual traffic with other sites. It takes the median of the last periods, so that a one-off
 * transfer does not count as usual. Periods are measured in the peer's running time, and need no wall clock.
 */
import { type ByPurpose, type Purpose, PURPOSES } from '../../protocols/traffic.ts'

const MINUTE_MS = 60_000
export const HOUR_MS = 60 * MINUTE_MS
const DAY_MS = 24 * HOUR_MS

const SCHEDULED: readonly Purpose[] = ['replicas']
const ORDERED: readonly Purpose[] = ['moves', 'images']
const STEADY = PURPOSES.filter((each) => !SCHEDULED.includes(each) && !ORDERED.includes(each))

/**
 * The periods over which traffic is measured. For each set of traffic purposes, the usual rate comes from the last row
 * that has at least `needs` complete periods. Longer periods also catch rare traffic. A first replica takes hours, and
 * a move may reach into a second day, so their rows need more than twice that long.
 */
const ROWS = [
  { purposes: STEADY, periodMs: MINUTE_MS, needs: 2, keeps: 30 },
  { purposes: STEADY, periodMs: 10 * MINUTE_MS, needs: 3, keeps: 18 },
  { purposes: STEADY, periodMs: HOUR_MS, needs: 3, keeps: 12 },
  { purposes: SCHEDULED, periodMs: HOUR_MS, needs: 6, keeps: 24 },
  { purposes: SCHEDULED, periodMs: DAY_MS, needs: 3, keeps: 7 },
  { purposes: ORDERED, periodMs: DAY_MS, needs: 5, keeps: 7 },
] as const

/** For each of ROWS, the period in progress and the bytes of the periods that have ended. */
export type Periods = { ms: number; bytes: number; ended: number[] }[]

/** Adds the bytes that were exchanged in the last `ms`, which must divide a minute evenly. */
export function addToPeriods(periods: Periods, bytes: ByPurpose, ms: number): void {
  for (const [at, { purposes, periodMs, keeps }] of ROWS.entries()) {
    const period = (periods[at] ??= { ms: 0, bytes: 0, ended: [] })
    period.ms += ms
    for (const purpose of purposes) period.bytes += bytes[purpose]
    if (period.ms >= periodMs)
      periods[at] = { ms: 0, bytes: 0, ended: [...period.ended, period.bytes].slice(-keeps) }
  }
}

/** Returns the host's usual traffic per hour, or undefined in its first minutes. */
export function usualBytesPerHour(periods: Periods): number | undefined {
  const rates = new Map<readonly Purpose[], number>()
  for (const [at, { purposes, periodMs, needs }] of ROWS.entries()) {
    const ended = periods[at]?.ended ?? []
    if (ended.length >= needs) rates.set(purposes, (lowerMedian(ended) * HOUR_MS) / periodMs)
  }
  return rates.size === 0 ? undefined : Math.round(rates.values().reduce((sum, rate) => sum + rate))
}

const lowerMedian = (values: readonly number[]): number =>
  values.toSorted((a, b) => a - b)[(values.length - 1) >> 1] ?? 0
