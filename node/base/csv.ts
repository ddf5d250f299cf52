/** Formats rows as CSV (RFC 4180), for spreadsheets and programs. */
import { clean } from './text.ts'

/** Text that a spreadsheet would run as a formula. */
const FORMULA = /^\s*[=+\-@＝＋－＠](?!$)/u
const NUMBER = /^[+-]?\d+(\.\d+)?$/

type Cell = string | number | boolean | null

export const csvText = (rows: readonly (readonly Cell[])[]): string =>
  rows.map((cells) => `${cells.map(csvCell).join(',')}\r\n`).join('')

/** Formats one cell. Text that looks like a formula gets a leading apostrophe, so that spreadsheets treat it as text. */
function csvCell(value: Cell): string {
  const plain = value === null ? '' : clean(String(value))
  const text = FORMULA.test(plain) && !NUMBER.test(plain) ? `'${plain}` : plain
  return /[",\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text
}
