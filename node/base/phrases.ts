/** Formats times, sizes and rates for the status page. A non-breaking space keeps a number and its unit on one line. */
import { byteUnitOf, figureOf, humanBytes, span as plainSpan } from '../../protocols/wording/amounts.ts'

const HOUR = 3_600_000
const DAY = 24 * HOUR

export const many = (count: number, one: string, more = `${one}s`): string =>
  `${count} ${count === 1 ? one : more}`
export const measured = (count: number | string, unit: string): string => `${count}\u00a0${unit}`

const onOneLine = (amount: string): string => amount.replace(' ', '\u00a0')

/** Formats a duration that may be less than a second, such as a downtime. */
export const short = (ms: number): string => onOneLine(plainSpan(ms, 'rough'))

/** Formats an age or an estimate, for which anything less than a second is shown as one second. */
export const span = (ms: number): string => short(Math.max(1_000, ms))

/** The time zone of all times. It is the local zone, unless the web console sets that of its commands. */
export const zone: { timeZone?: string } = {}

export const clock = (date: string | number, seconds = false): string =>
  new Date(date).toLocaleTimeString('en-GB', {
    ...zone,
    hour: '2-digit',
    minute: '2-digit',
    ...(seconds && { second: '2-digit' }),
  })

export const day = (date: string | number): string =>
  new Date(date).toLocaleDateString('en-GB', { ...zone, weekday: 'short', day: 'numeric', month: 'short' })

/** Formats a time as `04:38` for today, `Thu 04:38` within the week, and `17 Dec` otherwise. */
export function when(date: string, nowMs: number): string {
  const agoMs = Math.abs(nowMs - Date.parse(date))
  if (agoMs < 20 * HOUR) return clock(date)
  return agoMs < 6 * DAY ? `${day(date).slice(0, 3)} ${clock(date)}` : day(date).replace(/^\S+ /, '')
}

export const size = (bytes: number): string => onOneLine(humanBytes(bytes))

/** Formats a part of a total with one unit for both, such as `12.6 of 13.9 GiB`. */
export const part = (done: number, all: number): string =>
  `${figureOf(done / byteUnitOf(all).bytes)} of ${size(all)}`

/** Formats a rate that is given in bits per second. */
export const rate = (bits: number): string =>
  bits < 1e6
    ? measured(Math.round(bits / 1e3), 'kbit/s')
    : measured(bits < 1e7 ? (bits / 1e6).toFixed(1).replace(/\.0$/, '') : Math.round(bits / 1e6), 'Mbit/s')

export const percent = (share: number): string => measured(Math.round(share * 100), '%')
