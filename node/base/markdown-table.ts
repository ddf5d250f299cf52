/** Reads tables that are drawn with bars: those of Markdown, and what psql, mysql and Org print. */
import type { Cell } from './separated-table.ts'

/**
 * Returns the cells of the first table in a text, and ignores the text around it. Returns undefined if no line of
 * dashes is next to a row with bars.
 */
export function markdownRows(text: string): Cell[][] | undefined {
  const lines = text.split('\n')
  const hasBars = (at: number): boolean => lines[at]?.includes('|') === true
  const rule = lines.findIndex((line, at) => isRule(line) && (hasBars(at - 1) || hasBars(at + 1)))
  if (rule < 0) return undefined
  const isInside = (at: number): boolean => hasBars(at) || isRule(lines[at] ?? '')
  let first = rule
  while (isInside(first - 1)) first--
  const rows: Cell[][] = []
  for (let at = first; isInside(at); at++) {
    const line = lines[at] ?? ''
    if (!isRule(line)) rows.push(cellsOf(line, at + 1))
  }
  return rows
}

const isRule = (line: string): boolean =>
  /^[\s>|:+=–—-]*$/.test(line) && /[-=–—]/.test(line) && /[|+]/.test(line)

function cellsOf(line: string, number: number): Cell[] {
  // The bar at the start of a row is optional, and a quotation has `>` before it.
  const cells = line.replace(/^[\s>]*\|/, '').split(/(?<!\\)\|/)
  return cells.map((written, at) => ({ text: plain(written.trim()), line: number, column: at + 1 }))
}

/** Strips emphasis, code marks, link addresses and escapes from a cell's text. */
function plain(text: string): string {
  const linked = /^\[([^\]]*)\]\([^)]*\)$/.exec(text)?.[1]
  const marked = /^(\*{1,3}|_{1,3}|`)(.+)\1$/.exec(text)?.[2]
  const inner = linked ?? marked
  if (inner !== undefined && text.length <= MARKED_LENGTH_MAX) return plain(inner.trim())
  return text
    .replaceAll(/\*\*|&nbsp;|<br ?\/?>/g, (found) => (found === '**' ? '' : ' '))
    .replaceAll(/\\([|*_#[\]<>-])/g, '$1')
}

/**
 * The length of the longest table cell from which Markdown markup is removed. It is enough for a name with the address
 * of its link.
 */
const MARKED_LENGTH_MAX = 2_048
