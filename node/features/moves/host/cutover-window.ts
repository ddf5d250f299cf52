/**
 * Computes the daily window in which a move may cut over. The hours are in the source's time zone, which need not be
 * the operator's.
 */
import type { MoveOptions } from '../../../../protocols/move/messages.ts'
import type { WallTime } from '../../../../protocols/rate/schedule.ts'

type Window = NonNullable<MoveOptions['window']>
type Zone = (ms: number) => WallTime

const MINUTE_MS = 60_000
const DAY = 24 * 60

/** Formats a window like `02:00-04:00 UTC+01:00`, with the zone's offset at `atMs`. */
export function printWindow({ from, until }: Window, zone: Zone, atMs: number): string {
  const ahead = offsetOf(zone, atMs)
  const offset = ahead === 0 ? '' : `${ahead < 0 ? '-' : '+'}${printMinute(Math.abs(ahead))}`
  return `${printMinute(from)}-${printMinute(until)} UTC${offset}`
}

/** Returns the time at which the daily window for a move's cutover opens next. */
export function opensAtMs({ from }: Window, zone: Zone, nowMs: number): number {
  const atMs = nowMs - (nowMs % MINUTE_MS) + modulo(from - zone(nowMs).minute, DAY) * MINUTE_MS
  // The time is corrected by any change of the zone's UTC offset, because summer time may begin or end before the
  // window opens.
  return atMs - (offsetOf(zone, atMs) - offsetOf(zone, nowMs)) * MINUTE_MS
}

/** Returns a zone's offset from UTC in minutes. Zones lie from 12 hours behind UTC to 14 hours ahead. */
function offsetOf(zone: Zone, atMs: number): number {
  const ahead = modulo(zone(atMs).minute - Math.floor(atMs / MINUTE_MS), DAY)
  const isBehind = ahead > 14 * 60 || (ahead >= 12 * 60 && isDayBefore(zone, atMs, ahead))
  return isBehind ? ahead - DAY : ahead
}

/**
 * Returns whether the zone's weekday differs from the weekday at an offset of `ahead` minutes, which means that the
 * zone is behind UTC. 1 January 1970 was a Thursday, which has index 4 in `DAYS`.
 */
const isDayBefore = (zone: Zone, atMs: number, ahead: number): boolean =>
  zone(atMs).day !== modulo(Math.floor((atMs / MINUTE_MS + ahead) / DAY) + 4, 7)

const modulo = (value: number, by: number): number => ((value % by) + by) % by

const printMinute = (minute: number): string =>
  [Math.floor(minute / 60), minute % 60].map((part) => String(part).padStart(2, '0')).join(':')
