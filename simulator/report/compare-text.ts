/** What `godwit sim compare` prints. */
import { clean } from '../../node/base/text.ts'
import type { Comparison } from './comparison.ts'
import { listed, type Terminal, wrapped } from './text.ts'
import { many } from '../../node/base/phrases.ts'

/** The most changed lines of an input file that the terminal shows. The HTML page has all changed lines. */
const LINES_MAX = 20

export async function compareText(
  { a, answer, b, files, notes, rows }: Comparison,
  terminal: Terminal,
): Promise<string> {
  const table = [
    ['MEASURE', 'A', 'B', 'CHANGE', 'B IS'],
    ...rows.map(({ a: { label }, difference, medianA, medianB, share, verdict }) => [
      label,
      medianA,
      medianB,
      share || difference || '-',
      verdict,
    ]),
  ]
  const parts = [
    wrapped(a.study.title, terminal) + wrapped(`A: ${a.name}`, terminal) + wrapped(`B: ${b.name}`, terminal),
    answer.map((sentence) => wrapped(sentence, terminal)).join(''),
    rows.length === 0 ? '' : await listed(table, terminal),
    rows.some(({ verdict }) => verdict === 'unclear')
      ? wrapped('unclear: other seeds alone may change the figure as much.', terminal)
      : '',
    notes.map((note) => wrapped(note, terminal, ' ! ')).join(''),
    files.map(({ lines, name }) => changes(clean(name), lines)).join(''),
  ]
  return parts.filter((part) => part !== '').join('\n')
}

function changes(name: string, lines: readonly string[] | undefined): string {
  if (lines === undefined) return `There are too many differences in ${name} to list.\n`
  const shown = lines.slice(0, LINES_MAX).map((line) => `  ${clean(line)}\n`)
  const left = lines.length - shown.length
  return `What differs in ${name} (- is A, + is B):\n${shown.join('')}${left > 0 ? `  and ${many(left, 'more line')}\n` : ''}`
}
