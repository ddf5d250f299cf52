/** Reads a table of hourly prices as spreadsheets save it: a row for each hour of a day or of a week. */
import { wallTimeIn } from '../../base/config/wall-time.ts'
import type { Row } from '../../base/separated-table.ts'
import { parseTable } from '../../base/typed-table.ts'
import { usage } from '../failures.ts'
import { placesOf } from './price-times.ts'
import { many } from '../../base/phrases.ts'

const NUMBER = /^[-+]?(\d+([.,]\d+)?|[.,]\d+)$/
/** Matches numbers such as 1,234, whose comma may be a decimal or a thousands separator. */
const AMBIGUOUS = /^-?[1-9]\d{0,2},\d{3}$/
const HOUR = /^(\d{1,2})(?:\.0+|\s*[-–]\s*\d{1,2})?$|(?:^|[\sT])(\d{1,2}):00(?::00)?\s*(?:([ap])\.?m)?/i

/**
 * Parses a table into 24 prices from midnight, or 168 prices from Monday 00:00.
 * @param zone The site's time zone.
 * @throws GodwitError USAGE
 */
export function hourlyPrices(text: string, file: string, zone?: string): number[] {
  const table = parseTable(text)
  if ('why' in table) return usage(`${file}:${table.line}:${table.column}: ${table.why}`)
  const isData = (row: Row): boolean => row.some((cell) => NUMBER.test(bare(cell.text)))
  let rows = table.slice(Math.max(0, table.findIndex(isData)), table.findLastIndex(isData) + 1)
  // In a table with one column, the parser takes a decimal comma for a separator, so the two cells are joined again.
  if (rows.every((row) => row.length <= 2 && row[0]?.text === '0'))
    rows = rows.map((row) => row.slice(0, 1).map((cell) => ({ ...cell, text: `0.${row[1]?.text ?? 0}` })))
  if (rows.length !== 24 && rows.length !== 168)
    usage(
      `${file} has ${many(rows.length, 'row')} with numbers: write one for each hour of a day (24) or of a week (168)`,
    )
  const width = Math.max(...rows.map(({ length }) => length))
  const columns = Array.from({ length: width }, (_, at) => rows.map((row) => row[at]?.text ?? ''))
  const hours =
    width === 1 ? rows.map((_, at) => at) : columns.map(hoursIn).find((each) => each !== undefined)
  if (hours === undefined)
    return usage(`${file} needs a column with each hour from 0 to 23, or from 00:00 to 23:00`)
  const header = table
    .slice(0, Math.max(0, table.findIndex(isData)))
    .flat()
    .map((cell) => cell.text)
  const places = placesOf(hours, columns, header.join(' '), zone === undefined ? undefined : wallTimeIn(zone))
  if (typeof places === 'string') return usage(`${file}: ${places}`)
  const [prices, other] = columns.filter(
    (cells) => !hoursIn(cells) && cells.some((cell) => NUMBER.test(bare(cell))),
  )
  if (prices === undefined || other !== undefined)
    return usage(`${file} needs exactly one column of prices besides the hours`)
  const hourly: number[] = []
  for (const [at, cell] of prices.entries()) {
    if (!NUMBER.test(bare(cell)) || AMBIGUOUS.test(bare(cell)))
      usage(
        `${file}:${rows[at]?.[0]?.line}: write the price "${cell}" as a number with a decimal point: 0.25`,
      )
    hourly[places[at] ?? at] = Number(bare(cell).replace(',', '.'))
  }
  return hourly
}

const bare = (cell: string): string => cell.replaceAll(/\s*\p{Sc}\s*/gu, '').replace('−', '-')

/**
 * Returns each row's index in the hourly prices, or undefined if this column does not hold the hours. Power exchanges
 * count hours from 1 to 24, which is accepted too.
 */
function hoursIn(cells: readonly string[]): number[] | undefined {
  const typed = cells.map((cell) => {
    const [, plain, hour = plain, half] = HOUR.exec(cell) ?? []
    return half === undefined ? Number(hour) : (Number(hour) % 12) + (/p/i.test(half) ? 12 : 0)
  })
  const first = Math.min(...typed)
  const places = typed.map((hour, at) => hour - first + at - (at % 24))
  const isComplete = first <= 1 && Math.max(...typed) === first + 23 && new Set(places).size === cells.length
  return isComplete && (cells.length === 24 || places[0] === 0) ? places : undefined
}
