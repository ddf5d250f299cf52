/**
 * Judges stored dates, each of which comes from the wall clock of one host and may be wrong. The functions are pure.
 * docs/reference/clocks.md lists every use of a date.
 */

/** A date before this one means that the host's clock was not set yet, as on a host without a clock battery. */
export const CLOCK_SET_MS = Date.UTC(2025, 0)
/**
 * Clocks that differ by less than this agree. Reports take seconds to arrive, tokens are valid for hours, and people
 * compare logs by minutes.
 */
export const CLOCK_SLACK_MS = 60_000
/** A clock that was set in the wrong time zone is off by less than this. */
const ZONE_SLACK_MS = 86_400_000
/** No retention rule leaves a longer gap between two dates: the coarsest rule keeps one date of each year. */
const GAP_MS_MAX = 2 * 366 * 86_400_000

/** Returns whether two dates are over two years apart, which is taken for a jump of the clock. */
export const isJump = (fromMs: number, toMs: number): boolean => toMs - fromMs > GAP_MS_MAX

/** Returns the time between two dates. A jump of the clock counts as no time. */
export const elapsedMs = (fromMs: number, toMs: number): number =>
  isJump(fromMs, toMs) ? 0 : Math.max(0, toMs - fromMs)

/** Returns whether a date lies further in the future than a wrong time zone explains. */
export const isPostdated = (atMs: number, nowMs: number): boolean => atMs > nowMs + ZONE_SLACK_MS

/** Orders dates for a list, the oldest first. Dates in the future come first, so that they hide no recent entry. */
export const compareDates = (aMs: number, bMs: number, nowMs: number): number =>
  Number(isPostdated(bMs, nowMs)) - Number(isPostdated(aMs, nowMs)) || aMs - bMs

/**
 * Returns the items whose dates are in doubt: a date in the future, from a clock that was not set, or before the date
 * of an earlier item.
 * @param items The items in the order in which they were made.
 */
export function misdated<T extends { readonly atMs: number }>(items: readonly T[], nowMs: number): Set<T> {
  const found = new Set<T>()
  let reachedMs = nowMs >= CLOCK_SET_MS || items.some(({ atMs }) => atMs >= CLOCK_SET_MS) ? CLOCK_SET_MS : 0
  for (const item of items) {
    if (item.atMs > nowMs + CLOCK_SLACK_MS || item.atMs < reachedMs - CLOCK_SLACK_MS) found.add(item)
    else reachedMs = Math.max(reachedMs, item.atMs)
  }
  return found
}
