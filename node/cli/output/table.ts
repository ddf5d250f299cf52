/**
 * Prints a list as a table. On a terminal it fits the width: less important columns are left out (`narrow` in their rows), then long texts
 * are cut. Elsewhere, with `-o wide` and with --columns, everything is printed.
 */
import type { Column } from '../columns/column.ts'

/** `text` is what `shown` looks like without colours. */
export type TableCell = { readonly text: string; readonly shown: string }
type Row = readonly TableCell[]

const GAP = '   '
/** The minimum width of a truncated column, at which its text is still useful. */
const CUT_MIN = 12
/** Texts are truncated down to this width before any column is left out. */
const TEXT_MIN = 24

/** Formats rows as a table. The first row may be the header. `width` is the terminal's width, or undefined for no limit. */
export async function table(
  rows: readonly Row[],
  columns: readonly Column[],
  width: number | undefined,
): Promise<string> {
  if (rows.length === 0) return ''
  const widths = columns.map((_, at) => Math.max(...rows.map((row) => row[at]?.text.length ?? 0)))
  const kept = width === undefined ? columns.map((_, at) => at) : fitting(columns, widths, width)
  const limits = width === undefined ? widths : limitsOf(kept, widths, width)
  const cells = rows.map((row) => kept.map((at) => cut(row[at] ?? EMPTY, limits[at] ?? 0)))
  const isRight = kept.map((at) => columns[at]?.right === true)
  // cli-table3 is used only for non-ASCII text. It knows the display width of every character, but takes a hundred
  // times as long.
  if (!cells.flat().every(({ text }) => /^[ -~…]*$/.test(text))) return withPackage(cells, isRight)
  return cells
    .map((row) =>
      row
        .map(({ shown, text }, n) => {
          const space = ' '.repeat(Math.max(0, (limits[kept[n] ?? 0] ?? 0) - text.length))
          return isRight[n] === true ? space + shown : shown + space
        })
        .join(GAP)
        .trimEnd(),
    )
    .map((line) => `${line}\n`)
    .join('')
}

const EMPTY: TableCell = { text: '', shown: '' }

/** Drops the least important columns until the table fits, and returns the indexes of the remaining columns. */
function fitting(columns: readonly Column[], widths: readonly number[], width: number): number[] {
  let kept = columns.map((_, at) => at)
  const least = (at: number): number => Math.min(widths[at] ?? 0, TEXT_MIN)
  const order = kept
    .filter((at) => columns[at]?.narrow !== undefined)
    .toSorted((a, b) => (columns[a]?.narrow ?? 0) - (columns[b]?.narrow ?? 0))
  for (const at of order) {
    if (spanOf(kept.map(least)) <= width) break
    kept = kept.filter((each) => each !== at)
  }
  return kept
}

const spanOf = (widths: readonly number[]): number =>
  widths.reduce((sum, each) => sum + each, 0) + GAP.length * (widths.length - 1)

/** Returns the width of each column, after narrowing the widest columns until the table fits. */
function limitsOf(kept: readonly number[], widths: readonly number[], width: number): number[] {
  const limits = [...widths]
  for (;;) {
    const excess = spanOf(kept.map((at) => limits[at] ?? 0)) - width
    const [widest = 0, next = 0] = kept.toSorted((a, b) => (limits[b] ?? 0) - (limits[a] ?? 0))
    const most = limits[widest] ?? 0
    if (excess <= 0 || most <= CUT_MIN) return limits
    const floor = Math.max(CUT_MIN, Math.min(limits[next] ?? 0, most - 1))
    limits[widest] = Math.max(floor, most - excess)
  }
}

const cut = (cell: TableCell, limit: number): TableCell => {
  if (cell.text.length <= limit) return cell
  const text = `${cell.text.slice(0, limit - 1)}…`
  return { text, shown: cell.shown.replace(cell.text, text) }
}

async function withPackage(rows: readonly Row[], isRight: readonly boolean[]): Promise<string> {
  const { default: Table } = await import('cli-table3')
  const none = Object.fromEntries(
    ['top', 'bottom', 'left', 'right'].flatMap((side) => [side, `${side}-mid`].map((each) => [each, ''])),
  )
  const corners = { 'top-left': '', 'top-right': '', 'bottom-left': '', 'bottom-right': '' }
  const made = new Table({
    chars: { ...none, ...corners, mid: '', 'mid-mid': '', middle: GAP },
    style: { head: [], border: [], 'padding-left': 0, 'padding-right': 0 },
    colAligns: isRight.map((right) => (right ? 'right' : 'left')),
  })
  made.push(...rows.map((row) => row.map(({ shown }) => shown)))
  return `${made.toString().replaceAll(/(?<![ \t])[ \t]+$/gm, '')}\n`
}
