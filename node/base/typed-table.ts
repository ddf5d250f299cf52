/**
 * Reads tables as spreadsheets save them and people paste them: separated by commas, semicolons, tabs or spaces, or
 * drawn as in Markdown. Each cell keeps its line and column, for error messages.
 */
import { stripVTControlCharacters } from 'node:util'
import { type Cell, markdownRows } from './markdown-table.ts'

export type { Cell }
export type Row = readonly Cell[]

/** The possible separators. If two of them give the same number of columns, the earlier one wins. */
export const SEPARATORS = ['\t', ';', ',', '|'] as const
/**
 * The length at which a cell is cut, because parsing a name or a quantity takes quadratic time. No valid name or
 * quantity is longer, so longer cells are only remarks.
 */
export const TEXT_LENGTH_MAX = 100
/** The number of rows from which the separator is guessed. */
const LOOKED_AT = 50

/** Parses a table. Empty rows, comments, and outer columns that are empty in all rows are left out. */
export function parseTable(typed: string): Row[] {
  // Text that was copied from a terminal may contain colour codes.
  const text = stripVTControlCharacters(typed).replaceAll(/\r\n?/g, '\n')
  // Excel names its separator in the first line.
  const [head = '', named] = /^sep=(.)\r?\n?/i.exec(text) ?? []
  const body = text.slice(head.length)
  const firstLine = head === '' ? 1 : 2
  const rows = ((named === undefined ? markdownRows(body) : undefined) ?? separated(body, named))
    .map((row) =>
      // Full-width digits and no-break spaces become plain ones.
      row.map((cell) => ({
        ...cell,
        text: cell.text.normalize('NFKC').trim().slice(0, TEXT_LENGTH_MAX),
        line: cell.line + firstLine - 1,
      })),
    )
    .filter((row) => row.some(isFilled))
  if (TOTALS.test(rows.at(-1)?.[0]?.text ?? '')) rows.pop()
  const width = rows.reduce((most, row) => Math.max(most, row.findLastIndex(isFilled) + 1), 0)
  const first = rows.reduce((least, row) => Math.min(least, row.findIndex(isFilled)), width)
  // Leading columns are dropped only if they are empty in all rows, so the empty corner of a matrix is kept.
  return withPoints(rows.map((row) => row.slice(first, width)))
}

export const isFilled = ({ text }: Cell): boolean => text !== ''

function separated(text: string, separator = separatorOf(text)): Cell[][] {
  const rows = separator === undefined ? bySpaces(text) : split(text, separator)
  return rows.filter((row) => !NO_DATA.test(row[0]?.text.trim() ?? ''))
}

/** Matches a row that is a comment, or a Markdown code fence. */
export const NO_DATA = /^(#|```)/
/** Matches the label of the totals row below the data of a spreadsheet. */
export const TOTALS = /^(grand )?(total|sum)s?:?$/i

/**
 * Rewrites numbers with a decimal point and without thousands separators. A table uses the same notation in all cells,
 * so one unambiguous cell decides for all.
 */
function withPoints(rows: readonly Row[]): Row[] {
  const texts = rows.flatMap((row) => row.map(({ text }) => text))
  const isComma = texts.some((text) => /^\d+,(\d{1,2}|\d{4,})$|^0,\d+$|^\d{1,3}(\.\d{3})+,\d+$/.test(text))
  const isPoint = texts.some((text) => /^\d+\.(\d{1,2}|\d{4,})$|^0\.\d+$|^\d{1,3}(,\d{3})+\.\d+$/.test(text))
  const plain = (text: string): string => {
    if (/^\d+([.,]\d+)?e[+-]?\d+$/i.test(text)) return String(Number(text.replace(',', '.')))
    if (isComma === isPoint || !/^\d[\d., ']*$/.test(text)) return text
    const [thousands, decimal] = isComma ? [/[. ']/g, ','] : [/[, ']/g, '.']
    return text.replaceAll(thousands, '').replace(decimal, '.')
  }
  return rows.map((row) => row.map((cell) => ({ ...cell, text: plain(cell.text) })))
}

/** Returns the separator that gives the highest median number of columns, or undefined if no separator splits the rows. */
function separatorOf(text: string): string | undefined {
  const widths = SEPARATORS.map((separator) => {
    const counts = split(text, separator, LOOKED_AT)
      .filter((row) => row.some((cell) => cell.text.trim() !== ''))
      .map((row) => row.length)
      .toSorted((a, b) => a - b)
    return { separator, columns: counts[Math.floor(counts.length / 2)] ?? 1 }
  })
  const best = widths.reduce((one, other) => (other.columns > one.columns ? other : one))
  return best.columns > 1 ? best.separator : undefined
}

/** Splits a text into rows and cells as in RFC 4180: quoted cells may hold separators, line breaks and doubled quotes. */
export function split(text: string, separator: string, rowsMax = Infinity): Cell[][] {
  const rows: Cell[][] = []
  let row: Cell[] = []
  let line = 1
  let lineStart = 0
  for (let at = 0; at <= text.length && rows.length < rowsMax; at++) {
    const begin = { line, column: at - lineStart + 1 }
    let cell = ''
    const quote = /^[ ]*"/.exec(text.slice(at, at + 8))
    if (quote !== null) {
      at += quote[0].length
      for (; at < text.length; at++) {
        if (text[at] === '\n') [line, lineStart] = [line + 1, at + 1]
        if (text[at] !== '"') cell += text[at]
        else if (text[at + 1] === '"') cell += text[++at]
        else break
      }
      at++
    }
    while (at < text.length && text[at] !== separator && text[at] !== '\n') cell += text[at++]
    row.push({ text: cell, ...begin })
    if (text[at] === separator) continue
    rows.push(row)
    row = []
    ;[line, lineStart] = [line + 1, at + 1]
  }
  return rows
}

const bySpaces = (text: string): Cell[][] =>
  text.split('\n').map((line, index) =>
    [...line.matchAll(/\S+/g)].map((found) => ({
      text: found[0],
      line: index + 1,
      column: found.index + 1,
    })),
  )
