/**
 * Reads tables as spreadsheets save them and people paste them: separated by commas, semicolons, tabs or spaces, or
 * drawn as in Markdown.
 */
import { stripVTControlCharacters } from 'node:util'
import { markdownRows } from './markdown-table.ts'
import { type Cell, type Row, separatorOf, split, type TableFault } from './separated-table.ts'

/**
 * The length at which a cell is cut, because parsing a name or a quantity takes quadratic time. No valid name or
 * quantity is longer, so longer cells are only remarks.
 */
export const TEXT_LENGTH_MAX = 100

/** Parses a table. Empty rows, comments, and outer columns that are empty in all rows are left out. */
export function parseTable(typed: string): Row[] | TableFault {
  // Text that was copied from a terminal may contain colour codes.
  const text = stripVTControlCharacters(typed).replaceAll(/\r\n?/g, '\n')
  const written = markdownRows(text) ?? separated(text)
  if ('why' in written) return written
  const rows = written.map((row) => row.map(plainCell)).filter((row) => row.some(isFilled))
  if (TOTALS.test(rows.at(-1)?.[0]?.text ?? '')) rows.pop()
  const width = rows.reduce((most, row) => Math.max(most, row.findLastIndex(isFilled) + 1), 0)
  const first = rows.reduce((least, row) => Math.min(least, row.findIndex(isFilled)), width)
  // Leading columns are dropped only if they are empty in all rows, so the empty corner of a matrix is kept.
  return withPoints(rows.map((row) => row.slice(first, width)))
}

export const isFilled = ({ text }: Cell): boolean => text !== ''

/** Makes full-width digits and no-break spaces plain. */
const plainCell = (cell: Cell): Cell => ({
  ...cell,
  text: cell.text.normalize('NFKC').trim().slice(0, TEXT_LENGTH_MAX),
})

function separated(text: string): Row[] | TableFault {
  const separator = separatorOf(text, medianWidth)
  const { rows, fault } = separator === undefined ? { rows: bySpaces(text) } : split(text, separator)
  return fault ?? rows.filter((row) => !NO_DATA.test(row[0]?.text.trim() ?? ''))
}

function medianWidth(rows: readonly Row[]): number {
  const widths = rows.filter((row) => row.some(({ text }) => text.trim() !== '')).map((row) => row.length)
  return widths.toSorted((a, b) => a - b)[Math.floor(widths.length / 2)] ?? 1
}

const bySpaces = (text: string): Row[] =>
  text
    .split('\n')
    .map((line, index) =>
      (line.match(/\S+/g) ?? []).map((text, at) => ({ text, line: index + 1, column: at + 1 })),
    )

/** Matches a row that is a comment, or a Markdown code fence. */
export const NO_DATA = /^(#|```)/
/** Matches the label of the totals row below the data of a spreadsheet. */
export const TOTALS = /^(grand )?(total|sum)s?:?$/i

/**
 * Rewrites numbers with a decimal point and without an exponent. A table uses the same notation in all cells, so one
 * cell such as `2,5` decides that `2,125` is a fraction, and that `1.000` is a thousand.
 */
function withPoints(rows: readonly Row[]): Row[] {
  const has = (number: RegExp): boolean => rows.some((row) => row.some(({ text }) => number.test(text)))
  const isComma = has(DECIMAL_COMMA) && !has(DECIMAL_POINT)
  const plain = (text: string): string => {
    if (/^\d+([.,]\d+)?e[+-]?\d+$/i.test(text)) return String(Number(text.replace(',', '.')))
    return isComma && /^\d+(\.\d{3})*(,\d+)?$/.test(text) ? text.replaceAll('.', '').replace(',', '.') : text
  }
  return rows.map((row) => row.map((cell) => ({ ...cell, text: plain(cell.text) })))
}

/** These match the numbers whose comma or point cannot be a thousands separator. */
const DECIMAL_COMMA = /^\d+,(\d{1,2}|\d{4,})$|^0,\d+$|^\d{1,3}(\.\d{3})+,\d+$/
const DECIMAL_POINT = /^\d+\.(\d{1,2}|\d{4,})$|^0\.\d+$/
