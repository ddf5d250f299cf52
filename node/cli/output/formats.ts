/** Prints an envelope in the format of `--output`. The packages for tables and YAML are loaded only when needed. */
import { styleText } from 'node:util'
import type { Envelope } from '../../endpoints/control/envelope.ts'
import { csvText } from '../../base/csv.ts'
import { clean, escapeControls, hasControls, jsonText, shownWithSites } from '../../base/text.ts'
import { FORMATS } from '../invocation.ts'
import type { Column, View, Views } from '../columns/column.ts'
import { viewOf } from '../columns/columns.ts'
import { isBlank, isEmpty, isTelling, withoutEmpty } from './brief.ts'
import { columnsOf } from './selection.ts'
import { table, type TableCell } from './table.ts'

export type Format = (typeof FORMATS)[number]

export type Output = {
  readonly format: Format
  readonly header: boolean
  readonly colour: boolean
  readonly columns: string | undefined
  readonly nowMs: number
  /** The terminal's width, or undefined if the output is no terminal. */
  readonly width?: number | undefined
  /** Whether a person reads the default format at a terminal, which leaves out empty and internal fields. */
  readonly isBrief?: boolean
  /** The views in the command's row. */
  readonly views?: Views | undefined
}

/** Parses the value of --output, such as `csv,noheader`. Returns undefined for an unknown format. */
export function parseFormat(text: string): { format: Format; header: boolean } | undefined {
  const [name, suffix, ...rest] = text.split(',')
  const format = FORMATS.find((each) => each === name)
  if (format === undefined || rest.length > 0 || (suffix !== undefined && suffix !== 'noheader'))
    return undefined
  return { format, header: suffix === undefined }
}

export async function render(envelope: Envelope, output: Output): Promise<string> {
  const { format, header, columns: names } = output
  const { item, items, kind } = envelope
  const all = items ?? [item]
  const view = viewOf(kind, output.views)
  switch (format) {
    case 'json':
      return `${jsonText(envelope, 2)}\n`
    case 'jsonl':
      return all.map((each) => `${jsonText(each)}\n`).join('')
    case 'yaml':
      return yamlText(envelope)
    case 'name':
      return all.map((each) => `${clean(view.name(forPeople(each) as never))}\n`).join('')
    case 'csv': {
      const columns = columnsOf(view, names, true)
      const titles = header ? [columns.map(({ key }) => key)] : []
      const rows = all.map((each) => columns.map(({ value }) => value(each as never)))
      return csvText([...titles, ...rows])
    }
    case 'table':
    case 'wide': {
      const columns = columnsOf(
        view,
        names,
        format === 'wide' || (items === undefined && names === undefined),
        items,
      )
      if (items !== undefined) return list(items.map(forPeople), columns, output)
      return single(view, item as never, columns, output)
    }
    default:
      return format satisfies never
  }
}

/**
 * Formats a value as YAML. It quotes text that a reader of YAML 1.1 would take for another type: `on`, `0x1f`, a MAC
 * address of digits.
 */
export async function yamlText(value: object): Promise<string> {
  const { Document, Schema, visit } = await import('yaml')
  const { tags } = new Schema({ schema: 'yaml-1.1' })
  // Timestamps stay unquoted, for compatibility with the output of older releases. A date without a time is quoted,
  // because it may be a name.
  const compat = tags.map((tag) =>
    tag.tag.endsWith(':timestamp') ? ({ ...tag, test: /^\d{4}-\d\d-\d\d$/ } as typeof tag) : tag,
  )
  const document = new Document(value, { compat })
  visit(document, {
    Scalar(_, node) {
      // YAML has escapes only in double quotes.
      if (typeof node.value === 'string' && hasControls(node.value)) node.type = 'QUOTE_DOUBLE'
    },
  })
  return escapeControls(document.toString())
}

const forPeople = (item: unknown): unknown =>
  typeof item === 'object' && item !== null && 'withSite' in item ? shownWithSites(item) : item

async function list(items: readonly unknown[], all: readonly Column[], output: Output): Promise<string> {
  if (output.isBrief && items.length === 0) return ''
  const isFilled = (column: Column): boolean =>
    items.some((item) => !isBlank(cell(column, item, output).text))
  const columns = output.isBrief ? all.filter(isFilled) : all
  const titles = columns.map(({ key, title = key }) =>
    (output.isBrief ? title : key).toUpperCase().replaceAll('-', ' '),
  )
  const header = output.header ? [titles.map((text) => ({ text, shown: text }))] : []
  const rows = items.map((item) => columns.map((column) => cell(column, item, output)))
  return table([...header, ...rows], columns, output.format === 'wide' ? undefined : output.width)
}

/** Formats a single item: its fields, then its sections and details. */
async function single(view: View, item: never, all: readonly Column[], output: Output): Promise<string> {
  const shown = forPeople(item)
  const columns = all.filter(
    (column) => !output.isBrief || isTelling(view, column, item, cell(column, shown, output).text),
  )
  const sections = Object.entries(view.sections?.(item) ?? {}).map(section)
  const details = output.isBrief ? withoutEmpty(view.more?.(item)) : view.more?.(item)
  const yaml = isEmpty(details) ? '' : await yamlText(details as object)
  return pairs(shown, columns, output) + sections.join('') + yaml
}

/** Formats the fields of an item, one on each line. */
function pairs(item: unknown, columns: readonly Column[], output: Output): string {
  const width = Math.max(0, ...columns.map(({ key }) => key.length)) + 1
  return columns
    .map((column) => {
      const title = `${column.key.replaceAll('-', ' ')}:`
      return `${title.padEnd(width + 2)}${cell(column, item, output).shown || '-'}\n`
    })
    .join('')
}

function section([title, rows]: [string, readonly (readonly string[])[]]): string {
  const widths = rows[0]?.map((_, at) => rows.reduce((most, row) => Math.max(most, row[at]?.length ?? 0), 0))
  if (widths === undefined) return ''
  const lines = rows.map((row) => row.map((text, at) => text.padEnd(widths[at] ?? 0)).join('  '))
  return `\n${title}:\n${lines.map((line) => `  ${clean(line).trimEnd()}\n`).join('')}`
}

function cell({ key, text, value }: Column, item: unknown, { colour, isBrief, nowMs }: Output): TableCell {
  const exact = value(item as never)
  const plain =
    text === undefined ? (exact === null ? '-' : String(exact)) : text(item as never, nowMs, isBrief)
  // A line break in a text would break the table.
  const said = clean(plain).replaceAll(/\s+/g, (gap) => (gap.includes('\n') ? ' ' : gap))
  const mood = colour && key === 'state' ? MOODS[String(exact)] : undefined
  const shown = mood === undefined ? said : styleText(mood, said, { validateStream: false })
  return { text: said, shown }
}

const MOODS: Readonly<Record<string, 'green' | 'yellow' | 'red'>> = {
  running: 'green',
  alive: 'green',
  done: 'green',
  open: 'green',
  paused: 'yellow',
  asleep: 'yellow',
  suspect: 'yellow',
  starting: 'yellow',
  stopping: 'yellow',
  moving: 'yellow',
  fetching: 'yellow',
  unreachable: 'red',
  lost: 'red',
  failed: 'red',
  ok: 'green',
  warning: 'yellow',
  problem: 'red',
}
