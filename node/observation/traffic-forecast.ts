/**
 * How much a host usually exchanges with other sites: the median of its last periods, so that what happens once is not taken for a habit.
 * Periods are measured in the time that the peer runs, and need no wall clock.
 */
import { type ByPurpose, type Purpose, PURPOSES } from '../../protocols/traffic.ts'

const MINUTE_MS = 60_000
export const HOUR_MS = 60 * MINUTE_MS
const DAY_MS = 24 * HOUR_MS

const SCHEDULED: readonly Purpose[] = ['replicas']
const ORDERED: readonly Purpose[] = ['moves', 'images']
const STEADY = PURPOSES.filter((each) => !SCHEDULED.includes(each) && !ORDERED.includes(each))

/**
 * For each set of purposes, the last row that has the periods that it `needs` gives the rate. Longer periods also catch what is rare. A
 * first replica takes hours, and a move may reach into a second day: those rows need more than twice as long.
 */
const ROWS = [
  { purposes: STEADY, periodMs: MINUTE_MS, needs: 2, keeps: 30 },
  { purposes: STEADY, periodMs: 10 * MINUTE_MS, needs: 3, keeps: 18 },
  { purposes: STEADY, periodMs: HOUR_MS, needs: 3, keeps: 12 },
  { purposes: SCHEDULED, periodMs: HOUR_MS, needs: 6, keeps: 24 },
  { purposes: SCHEDULED, periodMs: DAY_MS, needs: 3, keeps: 7 },
  { purposes: ORDERED, periodMs: DAY_MS, needs: 5, keeps: 7 },
] as const

/** For each row: the period in progress, and the bytes of those that have ended. */
export type Periods = { ms: number; bytes: number; ended: number[] }[]

/** Adds what was exchanged in the last `ms`, which divides a minute. */
export function addToPeriods(periods: Periods, bytes: ByPurpose, ms: number): void {
  for (const [at, { purposes, periodMs, keeps }] of ROWS.entries()) {
    const period = (periods[at] ??= { ms: 0, bytes: 0, ended: [] })
    period.ms += ms
    for (const purpose of purposes) period.bytes += bytes[purpose]
    if (period.ms >= periodMs)
      periods[at] = { ms: 0, bytes: 0, ended: [...period.ended, period.bytes].slice(-keeps) }
  }
}

/** Undefined in a host's first minutes. */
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
