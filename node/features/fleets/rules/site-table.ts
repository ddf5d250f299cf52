/** Reads a fleet's table of sites, as spreadsheets save it. A cell is text: `007` and `1e3` stay as they are. */
import { failed, ok, type Outcome } from '../../../../protocols/outcome.ts'
import { decodeText, NOT_UTF8, UNDECODED } from '../../../base/decode-text.ts'
import { type Cell, type Row, separatorOf, split } from '../../../base/separated-table.ts'
import { isFilled, NO_DATA, TOTALS } from '../../../base/typed-table.ts'
import { columnKey } from './template.ts'

/** The cells of one row, keyed by the `columnKey` of their header. */
export type TableRow = ReadonlyMap<string, Cell>

/** The accepted headers of the column with the site names, in order of preference. */
const NAME_COLUMNS = ['name', 'site', 'sitename']

/**
 * Parses a table of sites into rows.
 * @param used The columns to return besides `name`. The content of other columns is not checked.
 */
export function readSiteTable(
  bytes: Uint8Array,
  file: string,
  used: ReadonlySet<string>,
): Outcome<TableRow[]> {
  const fault = ({ column, line }: Omit<Cell, 'text'>, key: string, why: string): Outcome<never> =>
    failed({ code: 'SPEC_INVALID', file, line, column, key, why })
  // Excel saves in the local Windows code page, which the file does not name. Such a file is read as UTF-8, and only
  // damaged cells in used columns are refused.
  const text = decodeText(bytes).replaceAll(/\r\n?/g, '\n')
  const top = { line: 1, column: 1 }
  if (text.includes('\0')) return fault(top, 'header', 'is not text: save it as CSV UTF-8')
  // The header decides the separator, because a title and remarks may stand above it.
  const separator = separatorOf(text, (rows) => rows.find(isHeader)?.length ?? 0)
  const { rows: all, fault: unsplit } = split(text, separator ?? '\t')
  if (unsplit !== undefined) return fault(unsplit, 'row', unsplit.why)
  const start = all.findIndex(isHeader)
  const header = all[start]
  if (header === undefined) return fault(top, 'header', 'needs the column name, with the names of sites')
  const keys = header.map((cell) => columnKey(cell.text))
  const nameAt = NAME_COLUMNS.map((key) => keys.indexOf(key)).find((at) => at >= 0) ?? 0
  const columns = [...keys.entries(), [nameAt, 'name'] as const].filter(
    ([, key]) => key === 'name' || used.has(key),
  )
  const twice = columns.find(([at, key]) => keys.slice(0, at).includes(key))
  if (twice !== undefined) return fault(header[twice[0]] as Cell, twice[1], 'another column has this name')
  const rows: TableRow[] = []
  const body = all
    .slice(start + 1)
    .map((row) => row.map((cell) => ({ ...cell, text: cell.text.trim() })))
    .filter(
      (row) =>
        row.some(isFilled) && !isComment(row, nameAt) && row[nameAt]?.text !== header[nameAt]?.text.trim(),
    )
  if (TOTALS.test(body.at(-1)?.[nameAt]?.text ?? '')) body.pop()
  for (const row of body) {
    const extra = row.slice(header.length).find(isFilled)
    if (extra !== undefined)
      return fault(
        extra,
        'row',
        `has more cells than the header's ${header.length}: a cell with the separator needs quotes`,
      )
    const cells = new Map(
      columns.map(([at, key]) => [key, row[at] ?? { ...(row.at(-1) as Cell), text: '', column: at + 1 }]),
    )
    for (const [key, cell] of cells) {
      const why = DAMAGED.find(([mark]) => mark.test(cell.text))?.[1]
      if (why !== undefined) return fault(cell, key, why)
      // Exports write `="007"` to keep a spreadsheet from dropping leading zeros, so that form is unwrapped.
      cells.set(key, { ...cell, text: cell.text.replace(/^="(.*)"$/, '$1') })
    }
    rows.push(cells)
  }
  return ok(rows)
}

const isHeader = (row: Row): boolean => row.some(({ text }) => NAME_COLUMNS.includes(columnKey(text)))

/** Returns whether a row is a comment. A first cell such as `#17` is a value if another column holds a site name. */
const isComment = (row: Row, nameAt: number): boolean =>
  NO_DATA.test(row[0]?.text ?? '') &&
  !FORMULA_ERROR.test(row[0]?.text ?? '') &&
  (nameAt === 0 || !row[nameAt]?.text)

/**
 * Matches the error value of a formula in any language. Most errors end with ! or ?. Translations of #N/A are two
 * letters with a slash or dots, or one of a few words. LibreOffice also writes errors such as Err:502.
 */
const FORMULA_ERROR =
  /^(#[¡¿]?[\p{Lu}\p{Lo}][\p{Lu}\p{Lo}\d/._ ]*[!?]|#\p{Lu}[/.]\p{Lu}\.?|#(NV|I\/T|HIÁNYZIK|SAKNAS|PUUTTUU|YOK|NEDOSTUPNÝ|NENÍ_K_DISPOZICI|GETTING_DATA)|(Err|Fehler|Erreur) ?:5\d\d|#{5,})$/u

const DAMAGED: readonly (readonly [mark: RegExp, why: string])[] = [
  [new RegExp(UNDECODED), `is ${NOT_UTF8}`],
  [FORMULA_ERROR, 'is the error of a formula'],
  [/^\d[.,]\d+E\+\d\d$/, 'the spreadsheet has rounded this number: format the column as text'],
]
