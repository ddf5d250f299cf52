/** The hours in which a guest may change hosts. They are those of its source's time zone, which need not be the operator's. */
import type { MoveOptions } from '../../../../protocols/move/messages.ts'
import type { WallTime } from '../../../../protocols/rate/schedule.ts'

type Window = NonNullable<MoveOptions['window']>
type Zone = (ms: number) => WallTime

const MINUTE_MS = 60_000
const DAY = 24 * 60

/** `02:00-04:00 UTC+01:00`, by the zone's offset at `atMs`. */
export function printWindow({ from, until }: Window, zone: Zone, atMs: number): string {
  const ahead = offsetOf(zone, atMs)
  const offset = ahead === 0 ? '' : `${ahead < 0 ? '-' : '+'}${printMinute(Math.abs(ahead))}`
  return `${printMinute(from)}-${printMinute(until)} UTC${offset}`
}

/** When the window opens next. */
export function opensAtMs({ from }: Window, zone: Zone, nowMs: number): number {
  const atMs = nowMs - (nowMs % MINUTE_MS) + modulo(from - zone(nowMs).minute, DAY) * MINUTE_MS
  // Summer time may begin or end before then.
  return atMs - (offsetOf(zone, atMs) - offsetOf(zone, nowMs)) * MINUTE_MS
}

/** In minutes. Zones lie from 12 hours behind UTC to 14 ahead. */
function offsetOf(zone: Zone, atMs: number): number {
  const ahead = modulo(zone(atMs).minute - Math.floor(atMs / MINUTE_MS), DAY)
  const isBehind = ahead > 14 * 60 || (ahead >= 12 * 60 && isDayBefore(zone, atMs, ahead))
  return isBehind ? ahead - DAY : ahead
}

/** 1 January 1970 was a Thursday, which `DAYS` has at 4. */
const isDayBefore = (zone: Zone, atMs: number, ahead: number): boolean =>
  zone(atMs).day !== modulo(Math.floor((atMs / MINUTE_MS + ahead) / DAY) + 4, 7)

const modulo = (value: number, by: number): number => ((value % by) + by) % by

const printMinute = (minute: number): string =>
  [Math.floor(minute / 60), minute % 60].map((part) => String(part).padStart(2, '0')).join(':')
