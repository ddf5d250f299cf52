/** Predicts when a site runs out of a resource, if its use grows as in the last days (disk-trend.ts). */
import { growthOf } from './disk-trend.ts'

export const DAY_MS = 86_400_000
export const OUTLOOK_DAYS = 60
/** The furthest forecast. Two months of growth say nothing about more than a year ahead. */
const AHEAD_DAYS_MAX = 365

/** One value for each day, the newest last; null where nothing was recorded. */
export type Days = readonly (number | null)[]

export type Outlook = {
  readonly usedBytes: number
  readonly totalBytes: number
  readonly days: number
  /** The daily growth, absent while the history is too short. */
  readonly bytesPerDay?: number
  readonly fullInDays?: number
}

export function outlookOf(usedBytes: number, totalBytes: number, daily: Days): Outlook {
  const now = { usedBytes, totalBytes, days: daily.filter((each) => each !== null).length }
  const growth = growthOf({ stepMs: DAY_MS, used: daily.map((each) => each ?? Number.NaN) })
  const bytesPerDay = Math.round((growth?.perMs ?? 0) * DAY_MS)
  const fullInDays =
    usedBytes >= totalBytes ? 0 : Math.ceil((totalBytes - usedBytes) / Math.max(0, bytesPerDay))
  return { ...now, ...(growth && { bytesPerDay }), ...(fullInDays <= AHEAD_DAYS_MAX && { fullInDays }) }
}

/**
 * Returns the total size of the VMs that ran on each day. The history has no sizes, so a VM counts with its present
 * size, and a VM that is gone with the mean size. If VMs that are gone were left out, their replacements would look
 * like growth.
 *
 * @param recorded Has a value for each day on which a host kept its history.
 */
export function sizeByDay(
  recorded: Days,
  vms: readonly { readonly ran: Days; readonly bytes: number | undefined }[],
): Days {
  const sizes = vms.flatMap(({ bytes }) => bytes ?? [])
  const mean = sizes.reduce((sum, each) => sum + each, 0) / Math.max(1, sizes.length)
  return recorded.map((value, day) =>
    value === null
      ? null
      : vms.reduce((sum, { bytes = mean, ran }) => sum + (typeof ran[day] === 'number' ? bytes : 0), 0),
  )
}
