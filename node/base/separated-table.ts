/** Splits tables whose cells have a separator, as in RFC 4180. Each cell keeps its position, for error messages. */
import Papa from 'papaparse'

/** `column` counts the cells of a row from 1, as a spreadsheet does. */
export type Cell = { readonly text: string; readonly line: number; readonly column: number }
export type Row = readonly Cell[]

/** A mistake that keeps a table from being split, with its position. */
export type TableFault = { readonly line: number; readonly column: number; readonly why: string }

/** The possible separators. If two of them give the same number of columns, the earlier one wins. */
const SEPARATORS = ['\t', ';', ',', '|'] as const
/** The number of rows from which the separator is chosen. */
const LOOKED_AT = 50

/**
 * Returns the separator that gives the most columns, or undefined if none gives more than one. Papa Parse's own guess
 * is not used, because a title above the header misleads it.
 * @param widthOf Counts the columns of a table, given its first rows.
 */
export function separatorOf(text: string, widthOf: (rows: readonly Row[]) => number): string | undefined {
  const widths = SEPARATORS.map((separator) => widthOf(split(text, separator, LOOKED_AT).rows))
  const most = Math.max(...widths)
  return most > 1 ? SEPARATORS[widths.indexOf(most)] : undefined
}

/**
 * Splits a text into rows and cells. After a `fault`, one cell may have swallowed the rows below it.
 * @param text Its lines end with line feeds.
 * @param preview The most rows to return, or 0 for all.
 */
export function split(text: string, separator: string, preview = 0): { rows: Row[]; fault?: TableFault } {
  // People type a space between a separator and a quote. Papa Parse would then take the quotes for a part of the cell.
  const quotedCell = new RegExp(`(^|[${separator}]) *("[^"]*(?:""[^"]*)*") *(?=$|[${separator}])`, 'gm')
  const { data, errors } = Papa.parse<string[]>(`${text.replaceAll(quotedCell, '$1$2')}\n`, {
    delimiter: separator,
    newline: '\n',
    preview,
  })
  let line = 0
  const rows = data.map((texts) => {
    line++
    return texts.map((text, at) => {
      const cell = { text, line, column: at + 1 }
      line += text.split('\n').length - 1
      return cell
    })
  })
  const row = rows[errors[0]?.row ?? -1]
  const cell = row?.find(({ text }) => text.includes('"')) ?? row?.at(-1)
  if (cell === undefined) return { rows }
  const why = 'this quote is never closed at the end of a cell'
  return { rows, fault: { line: cell.line, column: cell.column, why } }
}
