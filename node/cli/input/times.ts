/** Parses and formats points in time as operators write them. */
import { parseDuration } from '../../base/duration.ts'
import { usage } from '../failures.ts'

const DAY_MS = 86_400_000

/**
 * Parses a point in the past. `10:42` is the most recent such time on this machine's clock, and `2h` is two hours ago.
 * A date with a time is local unless it names a zone. A time without seconds is the start of its minute.
 */
export function momentOf(flag: string, text: string, nowMs: number): number {
  const [, hours, minutes, seconds = '0'] = /^([01]?\d|2[0-3]):([0-5]\d)(?::([0-5]\d))?$/.exec(text) ?? []
  const on = (dayMs: number): number =>
    new Date(dayMs).setHours(Number(hours), Number(minutes), Number(seconds), 0)
  if (hours !== undefined) return on(nowMs) <= nowMs ? on(nowMs) : on(nowMs - DAY_MS)
  const agoMs = /[a-z]/i.test(text) ? parseDuration(text.replace(/ ago$/, '')) : undefined
  const isDate = /^\d{4}-\d\d-\d\d([T ]\d\d:\d\d|$)/i.test(text)
  // Without a time JavaScript would read a date as UTC.
  const dated = isDate ? Date.parse(text.length === 10 ? `${text}T00:00` : text) : Number.NaN
  const atMs = agoMs === undefined ? dated : nowMs - agoMs
  if (Number.isNaN(atMs) || atMs < 0)
    return usage(`${flag} ${text}: write a time, as 10:42 or 2026-12-24T08:00, or how long ago, as 30m or 2d`)
  return atMs <= nowMs ? atMs : usage(`${flag} ${text} is in the future`)
}

/** Formats a time in this machine's zone as `2026-12-24 10:42:07`, which `momentOf` can parse. */
export function localTime(iso: string): string {
  const date = new Date(iso)
  const local = new Date(date.getTime() - date.getTimezoneOffset() * 60_000)
  return Number.isNaN(local.getTime()) ? iso : local.toISOString().slice(0, 19).replace('T', ' ')
}

/** Matches a time in UTC that is a word of a sentence. The value of a suggested flag must stay one word, and is skipped. */
const UTC_TIME = /(?<=^| )(?<!--[a-z-]+ )\d{4}-\d\d-\d\dT[\d:.]+Z(?=[,;:.)]?(?:\s|$))/g

/** Converts the times in a message to this machine's zone, in which tables show them too. */
export const withLocalTimes = (text: string): string => text.replaceAll(UTC_TIME, localTime)
