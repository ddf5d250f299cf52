/**
 * Compares this host's wall clock with those of other peers. Godwit works with any clock, but expiry times and logs
 * need a correct clock.
 */

/** Another peer's wall-clock time in its last report, and the age of that report. */
export type PeerClock = { readonly wallMs: number; readonly ageMs: number }

/**
 * The smallest clock difference that is reported. Smaller differences do not matter: reports take seconds to arrive,
 * tokens are valid for hours, and people compare logs by minutes.
 */
const OFF_MS = 60_000

/** Returns how far `wallMs` is ahead of the median of the other peers' clocks, or undefined if there are no other peers. */
export function clockAheadMs(wallMs: number, others: readonly PeerClock[]): number | undefined {
  const ahead = others.map((other) => wallMs - (other.wallMs + other.ageMs)).toSorted((a, b) => a - b)
  const low = ahead[(ahead.length - 1) >> 1]
  const high = ahead[ahead.length >> 1]
  if (low === undefined || high === undefined) return undefined
  // With an even number of clocks, the median is whichever of the two middle clocks is closer to this host's.
  return Math.abs(low) < Math.abs(high) ? low : high
}

/** Describes a clock difference in words. Returns undefined if it is too small to matter. */
export function describeClock(aheadMs: number | null | undefined): string | undefined {
  const minutes = Math.round(Math.abs(aheadMs ?? 0) / 60_000)
  if (Math.abs(aheadMs ?? 0) < OFF_MS) return undefined
  const hours = Math.round(minutes / 60)
  const days = Math.round(minutes / 1_440)
  const far = days > 2 ? `${days} days` : hours > 1 ? `${hours} h` : `${minutes} min`
  return `${far} ${Number(aheadMs) > 0 ? 'ahead of' : 'behind'} most other peers`
}
