/** What `godwit sim run` prints: the measurements, the findings, and the checks that were skipped. */
import { styleText } from 'node:util'
import { table } from '../../node/cli/output/table.ts'
import { clean } from '../../node/base/text.ts'
import type { StudyResult } from '../study/result.ts'
import { commandOf, networkOf, NEVER, runsOf, summaryOf, versionOf } from './answer.ts'

/** The properties of the output. `width` is the terminal's width, or undefined if the output is not a terminal. */
export type Terminal = { readonly colour: boolean; readonly width: number | undefined }

/** The width at which sentences are wrapped, even in a wider terminal. */
const WIDTH = 80

export async function reportText(study: StudyResult, terminal: Terminal): Promise<string> {
  const { checks, findings, seeds, wanted } = study
  const held = checks.filter(({ state }) => state === 'held')
  const parts = [
    `${bold(study.title, terminal)}\n${wrapped(`${networkOf(study)}; ${runsOf(study)}`, terminal)}`,
    await listed(
      [
        ['MEASURE', 'MEDIAN', 'WORST RUN'],
        ...study.measures.map((measure) => {
          const { label, median, missing, worst } = summaryOf(measure)
          const isPartly = worst === NEVER && missing < measure.values.length
          return [label, median, isPartly ? `${worst} in ${missing}` : worst]
        }),
      ],
      terminal,
    ),
    findings
      .map((finding) => {
        const often = finding.seeds === seeds ? '' : `${finding.seeds} of ${seeds} runs: `
        return wrapped(`${often}${finding.text}`, terminal, '- ')
      })
      .join(''),
    checks
      .filter(({ state }) => state === 'failed')
      .map(({ name, why }) => marked('!! ', `Failed: ${name}`, why, 'red', terminal))
      .join(''),
    unchecked(checks)
      .map(({ names, why }) => marked(' ! ', `Not checked: ${names}`, why, 'yellow', terminal))
      .join(''),
    seeds < wanted ? marked(' ! ', `Ended after ${seeds} of ${wanted} runs`, '', 'yellow', terminal) : '',
    wrapped(
      held.length > 0 ? `Checked in every run: ${held.map(({ name }) => name).join('; ')}.` : '',
      terminal,
    ),
    `To repeat it with ${clean(versionOf(study))}:\n  ${clean(commandOf(study))}\n`,
  ]
  return parts.filter((part) => part !== '').join('\n')
}

/** Returns the skipped checks grouped by reason, because most checks are skipped for the same reason. */
function unchecked(checks: StudyResult['checks']): { readonly names: string; readonly why: string }[] {
  const open = checks.filter(({ state }) => state === 'not checked')
  return [...Map.groupBy(open, ({ why }) => why)].map(([why, same]) => ({
    names: same.map(({ name }) => name).join('; '),
    why,
  }))
}

type Tone = 'red' | 'yellow'

function marked(mark: string, head: string, text: string, tone: Tone, terminal: Terminal): string {
  const lines = wrapped(head, terminal, mark, '   ').trimEnd()
  const shown = terminal.colour ? styleText([tone, 'bold'], lines, { validateStream: false }) : lines
  return `${shown}\n${wrapped(text, terminal, '   ')}`
}

const bold = (text: string, { colour }: Terminal): string =>
  colour ? styleText('bold', clean(text), { validateStream: false }) : clean(text)

/**
 * Formats rows as a table in the style of other commands' lists. The first column is text, and the other columns are
 * right-aligned figures.
 */
export function listed(rows: readonly (readonly string[])[], { width }: Terminal): Promise<string> {
  const columns = (rows[0] ?? []).map((key, at) => ({ key, value: () => null, right: at > 0 }))
  const cells = rows.map((row) => row.map(plain).map((text) => ({ text, shown: text })))
  return table(cells, columns, width)
}

/**
 * Replaces all white space with plain spaces. In a terminal a non-breaking space takes a column like any other, and
 * some fonts lack it.
 */
const plain = (text: string): string => clean(text).replaceAll(/\s+/g, ' ')

/** Wraps a text into lines that fit the terminal. Returns '' for an empty text. */
export function wrapped(
  text: string,
  { width }: Terminal,
  first = '',
  others = ' '.repeat(first.length),
): string {
  const most = Math.min(width ?? WIDTH, WIDTH)
  const [start, ...words] = clean(text)
    .split(/[ \n\t]+/)
    .filter((word) => word !== '')
  if (start === undefined) return ''
  const lines: string[] = []
  let line = first + start
  for (const word of words) {
    if (line.length + 1 + word.length <= most) {
      line += ` ${word}`
    } else {
      lines.push(line)
      line = others + word
    }
  }
  return [...lines, line].map((each) => `${each.replaceAll('\u00a0', ' ')}\n`).join('')
}
