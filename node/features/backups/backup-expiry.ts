/**
 * Computes when a VM's next backup is due, and which backups expire. The code is pure.
 *
 * Invariants: the newest backup and all snapshots always stay. Ages count back from the newest backup and not from now,
 * so nothing expires while no backups are made.
 */
import { elapsedMs } from '../../../protocols/dates.ts'
import type { WallTime } from '../../../protocols/rate/schedule.ts'
import type { Backup } from '../../../storage/backup/backups.ts'
import { lifetimeMs } from '../../vm/protection/protection.ts'

type Schedule = NonNullable<Backup['schedule']>

/** The lifetime that means "keep for ever" in a backup's record. */
const KEEP_MS_MAX = 2 ** 50

const MINUTE_MS = 60_000
const DAY_MS = 86_400_000

/**
 * Returns the time at which the next backup is due.
 * @param at The scheduled time of day in minutes from midnight. With it, a late backup does not shift the next backup.
 */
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
  // An hour earlier and later are tried too, because daylight saving time may change before then.
  const near = [0, 60, -60].map((minutes) => plainMs + minutes * MINUTE_MS)
  return near.find((ms) => ms >= fromMs && minutesTo(ms) === 0) ?? plainMs
}

/**
 * Returns the latest scheduled backup. It goes by `runMs`, the schedule's own elapsed time, so a wrong wall clock does
 * not affect the order.
 */
export const lastScheduled = (backups: readonly Backup[]): Backup | undefined =>
  backups
    .filter(({ schedule }) => schedule !== undefined)
    .toSorted((a, b) => (a.schedule?.runMs ?? 0) - (b.schedule?.runMs ?? 0))
    .at(-1)

/**
 * Returns the schedule record of a new backup. The backup's lifetime is fixed here, so a later rule does not shorten
 * it. The time since the previous backup counts as two intervals at most, so a clock jump ages no backup by more than
 * that.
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

/** Returns the scheduled backups whose lifetime is over. */
export function overdue(backups: readonly Backup[]): Backup[] {
  const nowMs = lastScheduled(backups)?.schedule?.runMs ?? 0
  return backups.filter(({ schedule }) => schedule !== undefined && nowMs - schedule.runMs > schedule.keepMs)
}

/**
 * Returns the backups that the retention rule `keep` does not retain. A backup whose date is in doubt ages no other
 * backup. It counts as no older than the next backup with a sound date, and gets the longest lifetime of the rule.
 * @param backups The backups of one VM, oldest first.
 * @param doubted The ids of the points whose dates are in doubt.
 */
export function unkept(backups: readonly Backup[], keep: string, doubted?: ReadonlySet<string>): Backup[] {
  const sound = backups.filter(({ point }) => !doubted?.has(point.id))
  const expired: Backup[] = []
  let ageMs = 0
  for (const backup of backups.toReversed()) {
    const { atMs, snapshot } = backup.point
    const index = sound.indexOf(backup)
    if (index >= 0) ageMs += timeBetween(backup, sound[index + 1] ?? backup)
    const beforeMs = index > 0 ? sound[index - 1]?.point.atMs : undefined
    if (snapshot === undefined && ageMs > lifetimeMs(keep, atMs, beforeMs)) expired.unshift(backup)
  }
  return expired
}

/**
 * Returns the time between two backups. For scheduled backups it is at most the time that their schedule has counted,
 * because that count never jumps as a wall clock can.
 */
function timeBetween(earlier: Backup, later: Backup): number {
  const datedMs = elapsedMs(earlier.point.atMs, later.point.atMs)
  if (earlier.schedule === undefined || later.schedule === undefined) return datedMs
  return Math.min(datedMs, Math.abs(later.schedule.runMs - earlier.schedule.runMs))
}
