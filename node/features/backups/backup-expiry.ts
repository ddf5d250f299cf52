/**
 * When the next backup of one VM is due, and which are deleted. Pure. Invariants: the newest and snapshots always stay. Ages count back from the newest backup and
 * not from now, so nothing expires while no backups are made.
 */
import type { WallTime } from '../../../protocols/rate/schedule.ts'
import type { Backup } from '../../../storage/backup/backups.ts'
import { lifetimeMs } from '../../vm/protection.ts'

type Schedule = NonNullable<Backup['schedule']>

/** Stands for "for ever" in a record. */
const KEEP_MS_MAX = 2 ** 50

const [MINUTE_MS, DAY_MS] = [60_000, 86_400_000]

/** @param at Minutes from midnight. A backup that was late does not move the hour of the next. */
export function nextMs(
  lastMs: number,
  everyMs: number,
  at: number | undefined,
  wallTime: (ms: number) => WallTime,
): number {
  if (at === undefined) return lastMs + everyMs
  const period = Math.min(everyMs, DAY_MS) / MINUTE_MS
  const minutesTo = (ms: number): number => (((at - wallTime(ms).minute) % period) + period) % period
  const fromMs = (Math.floor((lastMs + Math.max(0, everyMs - DAY_MS)) / MINUTE_MS) + 1) * MINUTE_MS
  const plainMs = fromMs + minutesTo(fromMs) * MINUTE_MS
  // The clocks may be set back or forward until then.
  const near = [0, 60, -60].map((minutes) => plainMs + minutes * MINUTE_MS)
  return near.find((ms) => ms >= fromMs && minutesTo(ms) === 0) ?? plainMs
}

/** The newest that a schedule has made, whatever the clocks have shown. */
export const lastScheduled = (backups: readonly Backup[]): Backup | undefined =>
  backups
    .filter(({ schedule }) => schedule !== undefined)
    .toSorted((a, b) => (a.schedule?.runMs ?? 0) - (b.schedule?.runMs ?? 0))
    .at(-1)

/**
 * The terms of a new backup of a schedule. Its lifetime is fixed here, so a later rule does not shorten it. The time since the last one
 * counts for two intervals at most, so a jump of the clock ages no backup by more.
 */
export function scheduleAfter(
  earlier: readonly Backup[],
  everyMs: number,
  keep: string,
  wallMs: number,
): Schedule {
  const last = lastScheduled(earlier)
  const sinceMs = Math.min(Math.max(1, wallMs - (last?.storedMs ?? wallMs)), 2 * everyMs)
  const keepMs = Math.min(KEEP_MS_MAX, lifetimeMs(keep, wallMs, last?.storedMs))
  return { runMs: (last?.schedule?.runMs ?? 0) + sinceMs, keepMs }
}

/** Those of a schedule whose lifetime is over. */
export function overdue(backups: readonly Backup[]): Backup[] {
  const nowMs = lastScheduled(backups)?.schedule?.runMs ?? 0
  return backups.filter(({ schedule }) => schedule !== undefined && nowMs - schedule.runMs > schedule.keepMs)
}

/** Those that an operator's rule does not keep. @param backups The oldest first. */
export function unkept(backups: readonly Backup[], keep: string): Backup[] {
  const newestMs = backups.at(-1)?.point.atMs ?? 0
  return backups.filter(
    ({ point: { atMs, snapshot } }, at) =>
      snapshot === undefined && newestMs - atMs > lifetimeMs(keep, atMs, backups[at - 1]?.point.atMs),
  )
}
