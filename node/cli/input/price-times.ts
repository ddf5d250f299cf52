/**
 * Finds the hour of the day or week that each row of a price table means, from its dates, weekdays and offsets. The
 * functions are pure.
 */
import type { WallTime } from '../../../protocols/rate/schedule.ts'

/** The cells of one column. */
type Cells = readonly string[]
/** Each row's index in the hourly prices, or a text that says why the indexes cannot be determined. */
type Placed = readonly number[] | string

const HOUR_MS = 3_600_000
const DAY_MS = 86_400_000
const DATE = /(?<![\d:])(\d{1,4})([-./])\s?(\d{1,2})\2\s?(\d{2,4}|\d)(?![\d:])/
const OFFSET = /\d:00(?::00(?:\.0+)?)?\s*(?:Z|UTC|GMT|(?:UTC|GMT)?([+-])(\d\d):?(\d\d)?)\s*$/
/** The languages in which weekday names are recognised. */
const LANGUAGES = 'en de fr es it nl pt pl cs sk hu ro sv da nb fi el tr ru uk ja zh ko'.split(' ')
const A_MONDAY_MS = Date.UTC(2024, 0, 1)

/**
 * Returns each row's hour of the day or week, in the site's time.
 * @param hours The hour of each row as it is written, counted on through the days of a week.
 * @param header The text above the rows.
 * @param siteTime Converts to the site's time. Undefined if the site does not name its zone.
 */
export function placesOf(
  hours: readonly number[],
  columns: readonly Cells[],
  header: string,
  siteTime: ((ms: number) => WallTime) | undefined,
): Placed {
  const days = columns.map((cells) => daysIn(cells, hours)).find(Boolean)
  const offsets =
    columns.map(offsetsIn).find(Boolean) ?? (/\b(UTC|GMT)\b(?![+-])/.test(header) ? [] : undefined)
  if (offsets !== undefined) {
    if (days === undefined) return 'its times name a zone, so they need their dates, such as 2026-07-01'
    if (siteTime === undefined)
      return "its times name a zone, and the site does not tell its own: write them in the site's time"
    const times = hours.map((hour, at) =>
      siteTime((days[at] ?? 0) + (hour % 24) * HOUR_MS - (offsets[at] ?? 0)),
    )
    const places = times.map(({ day, minute }) => (((day + 6) % 7) * 24 + minute / 60) % hours.length)
    return places.every(Number.isInteger) && new Set(places).size === hours.length
      ? places
      : "in the site's zone its times are not one for each full hour: the clocks may change in it"
  }
  if (hours.length === 24) return hours
  const first =
    days === undefined
      ? columns.map(firstWeekdayIn).find((day) => day !== undefined)
      : (new Date(days[0] ?? 0).getUTCDay() + 6) % 7
  if (first !== undefined) return hours.map((hour) => (hour + 24 * first) % 168)
  const unread = columns.find((cells) => cells.some((cell) => DATE.test(cell)) || namesDays(cells))
  return unread === undefined
    ? hours
    : `"${unread[0]}" begins no week of seven days that is understood: write dates such as 2026-07-13, or Mon to Sun`
}

/**
 * Returns midnight (UTC) of each row's date. If the order of day and month is ambiguous, the order that gives
 * consecutive days is used.
 */
function daysIn(cells: Cells, hours: readonly number[]): number[] | undefined {
  const dates = cells.map((cell) => DATE.exec(cell))
  const orders =
    (dates[0]?.[1]?.length ?? 0) > 2
      ? [[1, 3, 4]]
      : [
          [4, 3, 1],
          [4, 1, 3],
        ]
  return orders
    .map((order) =>
      dates.map((date) => {
        const [year = 0, month = 0, day = 0] = order.map((at) => Number(date?.[at]))
        return month > 12 ? Number.NaN : Date.UTC(year < 100 ? 2_000 + year : year, month - 1, day)
      }),
    )
    .find((days) =>
      days.every((ms, at) => {
        const later = (ms - (days[0] ?? 0)) / DAY_MS
        return hours.length === 24 ? later === 0 || later === 1 : later === Math.floor(at / 24)
      }),
    )
}

/**
 * Returns each row's UTC offset in milliseconds. A range such as `04:00-05:00` is not taken for an offset, because it
 * differs in each row.
 */
function offsetsIn(cells: Cells): number[] | undefined {
  const offsets = cells.map((cell) => {
    const [whole, sign = '+', hours = 0, minutes = 0] = OFFSET.exec(cell) ?? []
    return whole === undefined
      ? Number.NaN
      : Number(`${sign}1`) * (Number(hours) + Number(minutes) / 60) * HOUR_MS
  })
  return offsets.every(Number.isFinite) && new Set(offsets).size <= 2 ? offsets : undefined
}

const wordOf = (cell = ''): string => /[\p{L}]{2,}|\p{Lo}/u.exec(cell.toLowerCase())?.[0] ?? ''
const firstWords = (cells: Cells): string[] => [0, 1, 2, 3, 4, 5, 6].map((day) => wordOf(cells[24 * day]))

/** Returns whether a column seems to name weekdays: the first row of each day has a word, and the seven texts differ. */
const namesDays = (cells: Cells): boolean =>
  firstWords(cells).every(Boolean) && new Set(cells.filter((_, at) => at % 24 === 0)).size === 7

/** Returns the weekday of the first row, with 0 for Monday. Weekday names may be abbreviated. */
function firstWeekdayIn(cells: Cells): number | undefined {
  if (!namesDays(cells)) return undefined
  const words = firstWords(cells)
  for (const language of LANGUAGES) {
    const format = new Intl.DateTimeFormat(language, { weekday: 'long', timeZone: 'UTC' })
    const nameOf = (day: number): string => format.format(A_MONDAY_MS + day * DAY_MS).toLowerCase()
    const first = words.findIndex((_, start) =>
      words.every((word, at) => nameOf(start + at).startsWith(word)),
    )
    if (first >= 0) return first
  }
  return undefined
}
