/** Compares this host's wall clock with those of other peers. Godwit works with any; expiry times and logs need a correct one. */

/** The clock of another peer in its last report, and the age of that. */
export type PeerClock = { readonly wallMs: number; readonly ageMs: number }

/** Reports take seconds to arrive. Tokens are valid for hours, and people compare logs by minutes. */
const OFF_MS = 60_000

/** How far `wallMs` is ahead of the median of the others; undefined when there are none. */
export function clockAheadMs(wallMs: number, others: readonly PeerClock[]): number | undefined {
  const ahead = others.map((other) => wallMs - (other.wallMs + other.ageMs)).toSorted((a, b) => a - b)
  const [low, high] = [ahead[(ahead.length - 1) >> 1], ahead[ahead.length >> 1]]
  if (low === undefined || high === undefined) return undefined
  // With two in the middle, the difference to the closer one counts.
  return Math.abs(low) < Math.abs(high) ? low : high
}

/** As a phrase; undefined while the difference does not matter. */
export function describeClock(aheadMs: number | null | undefined): string | undefined {
  const minutes = Math.round(Math.abs(aheadMs ?? 0) / 60_000)
  if (Math.abs(aheadMs ?? 0) < OFF_MS) return undefined
  const [hours, days] = [Math.round(minutes / 60), Math.round(minutes / 1_440)]
  const far = days > 2 ? `${days} days` : hours > 1 ? `${hours} h` : `${minutes} min`
  return `${far} ${Number(aheadMs) > 0 ? 'ahead of' : 'behind'} most other peers`
}
