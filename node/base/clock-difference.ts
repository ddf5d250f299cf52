/** Compares this host's wall clock with those of other peers, so that one wrong clock decides no expiry. The code is pure. */
import { CLOCK_SET_MS, CLOCK_SLACK_MS } from '../../protocols/dates.ts'

/** Another peer's wall-clock time in its last report, and the age of that report. */
export type PeerClock = { readonly wallMs: number; readonly ageMs: number }

/** The present time by the clocks of several peers. The three times differ only if the clocks are evenly split. */
export type MeshTime = {
  /** This host's own time, unless the clocks of most peers contradict it. */
  readonly nowMs: number
  /** The time that the clocks of most peers have reached. */
  readonly earliestMs: number
  /** The time that the clocks of most peers have not passed. */
  readonly latestMs: number
  /** The same as `earliestMs` if at least two clocks are known, and otherwise 0. Only this time justifies a deletion. */
  readonly confirmedMs: number
}

/** Returns the median of this host's clock and the clocks of other peers. A clock that was never set does not count. */
export function meshTime(wallMs: number, others: readonly PeerClock[]): MeshTime {
  const times = [wallMs, ...others.map((other) => Math.round(other.wallMs + other.ageMs))]
    .map((ms) => (Math.abs(ms - wallMs) < CLOCK_SLACK_MS ? wallMs : ms))
    .filter((ms) => ms >= CLOCK_SET_MS)
    .sort((a, b) => a - b)
  const earliestMs = times[(times.length - 1) >> 1] ?? wallMs
  const latestMs = times[times.length >> 1] ?? wallMs
  const nowMs = Math.min(Math.max(wallMs, earliestMs), latestMs)
  return { nowMs, earliestMs, latestMs, confirmedMs: times.length > 1 ? earliestMs : 0 }
}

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
  if (Math.abs(aheadMs ?? 0) < CLOCK_SLACK_MS) return undefined
  const hours = Math.round(minutes / 60)
  const days = Math.round(minutes / 1_440)
  const far = days > 2 ? `${days} days` : hours > 1 ? `${hours} h` : `${minutes} min`
  return `${far} ${Number(aheadMs) > 0 ? 'ahead of' : 'behind'} most other peers`
}
