/**
 * Predicts when a disk will be full. The growth is the median of the slopes between all pairs of points (Theil and
 * Sen): a single large image that was imported or deleted does not change it. A trend holds for as long ahead as it was
 * observed: a week of growth tells about the next week.
 */

/** The fewest points from which a slope is meaningful. */
const POINTS_MIN = 6

type Observed = {
  /** The bytes in use at even intervals, the oldest first; NaN where unknown. */
  readonly used: ArrayLike<number>
  readonly stepMs: number
}

/**
 * Returns the growth of a disk's used space in bytes per ms and the period observed, or undefined if there are too few
 * data points.
 */
export function growthOf({ stepMs, used }: Observed): { perMs: number; spanMs: number } | undefined {
  const known = Array.from(used).flatMap((value, at) => (Number.isNaN(value) ? [] : [{ at, value }]))
  const first = known[0]
  const last = known.at(-1)
  if (first === undefined || last === undefined || known.length < POINTS_MIN) return undefined
  const slopes = known.flatMap((a, index) =>
    known.slice(index + 1).map((b) => (b.value - a.value) / (b.at - a.at)),
  )
  const sorted = Float64Array.from(slopes).toSorted()
  return { perMs: (sorted[sorted.length >> 1] ?? 0) / stepMs, spanMs: (last.at - first.at) * stepMs }
}

/** Returns the time until the disk is full, or undefined if no trend predicts that. */
export function fullInMs(freeBytes: number, trends: readonly Observed[]): number | undefined {
  const times = trends.flatMap((observed) => {
    const growth = growthOf(observed)
    if (growth === undefined || growth.perMs <= 0) return []
    const ms = freeBytes / growth.perMs
    return ms <= growth.spanMs ? [ms] : []
  })
  return times.length === 0 ? undefined : Math.min(...times)
}

/**
 * The thresholds of disk warnings. A disk is full with less than `fullBytes` free, and nearly full with less than
 * `freeBytesMin`. A disk that will be full within `dueMs` needs an operator now.
 */
export const DISK_ALARMS = {
  fullBytes: 1024 ** 2,
  freeBytesMin: 2 * 1024 ** 3,
  dueMs: 4 * 86_400_000,
} as const

/** Whether a host has reported less free space than `bytes`. A host that cannot measure its disk reports a size of 0. */
export const hasLessFree = (
  sample: { readonly diskFreeBytes: number; readonly diskTotalBytes: number } | undefined,
  bytes: number,
): boolean => sample !== undefined && sample.diskTotalBytes > 0 && sample.diskFreeBytes < bytes
