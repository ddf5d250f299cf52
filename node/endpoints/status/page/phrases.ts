/** Formats times, sizes and rates for the status page. A non-breaking space keeps a number and its unit on one line. */

const MINUTE = 60_000
const HOUR = 60 * MINUTE
const DAY = 24 * HOUR

export const many = (count: number, one: string, more = `${one}s`): string =>
  `${count} ${count === 1 ? one : more}`
export const measured = (count: number | string, unit: string): string => `${count}\u00a0${unit}`

export function span(ms: number): string {
  if (ms < 90_000) return measured(Math.max(1, Math.round(ms / 1_000)), 's')
  if (ms < 90 * MINUTE) return measured(Math.round(ms / MINUTE), 'min')
  if (ms < 2 * DAY) return measured(Math.round(ms / HOUR), 'h')
  return measured(Math.round(ms / DAY), 'days')
}

/** Formats a short duration, such as `0.2 s` or `9 s`. */
export const short = (ms: number): string =>
  ms < 1_000 ? measured((Math.max(100, ms) / 1_000).toFixed(1), 's') : span(ms)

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

const UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB']

export function size(bytes: number): string {
  let value = bytes
  let unit = 0
  for (; value >= 1_000 && unit < UNITS.length - 1; unit++) value /= 1_024
  return measured(
    unit === 0 || value >= 100 ? Math.round(value) : value.toFixed(1).replace(/\.0$/, ''),
    UNITS[unit] ?? '',
  )
}

/** Formats a part of a total with one unit for both, such as `12.6 of 13.9 GiB`. */
export function part(done: number, all: number): string {
  const total = size(all)
  const count = done / 1_024 ** UNITS.indexOf(total.split('\u00a0')[1] ?? 'B')
  return `${count < 100 ? count.toFixed(1).replace(/\.0$/, '') : Math.round(count)} of ${total}`
}

/** Formats a rate that is given in bits per second. */
export const rate = (bits: number): string =>
  bits < 1e6
    ? measured(Math.round(bits / 1e3), 'kbit/s')
    : measured(bits < 1e7 ? (bits / 1e6).toFixed(1).replace(/\.0$/, '') : Math.round(bits / 1e6), 'Mbit/s')

export const percent = (share: number): string => measured(Math.round(share * 100), '%')
