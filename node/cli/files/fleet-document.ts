/** Reads a fleet's document and its table, and renders the template for each row. A mistake that a cell causes is reported at that cell. */
import { isAbsolute, join } from 'node:path'
import { z } from 'zod'
import { GodwitError } from '../../../protocols/errors.ts'
import { SITES_MAX } from '../../../protocols/limits.ts'
import { must } from '../../../protocols/outcome.ts'
import { whyMisreadZone } from '../../base/config/wall-time.ts'
import { type Mistake, valueAt } from '../../base/config/yaml.ts'
import { namesIn } from '../../features/fleets/rules/placeholders.ts'
import { type Rendered, renderer } from '../../features/fleets/rules/render.ts'
import { whyMisread } from '../../vm/protection/protection.ts'
import { readSiteTable } from '../../features/fleets/rules/site-table.ts'
import { columnKey, fleetKeys, hostFleetKeys } from '../../features/fleets/rules/template.ts'
import { SPEC_ALIASES } from '../../vm/spec/spec-size.ts'
import { withoutSystemCall } from '../failures.ts'
import type { Io } from '../invocation.ts'
import { readBytes } from '../input/text-input.ts'
import { checked, mistake, type Source } from './documents.ts'
import { hostRenderer, type RenderedHost } from '../../features/fleets/rules/host-terms.ts'
import { fileSchema } from '../../base/config/config-schema.ts'

const names = z.array(z.string()).max(SITES_MAX)

export const fleetDocument = z.strictObject({
  fleet: fleetKeys.shape.fleet,
  sites: z.union([z.string(), names]).meta({
    title: 'a path, or a list',
    description:
      'the CSV file with a row for each site, from the folder of this file; or the names of the sites',
  }),
  ...fleetKeys.omit({ fleet: true }).shape,
  vm: fleetKeys.shape.vm.optional(),
  host: hostFleetKeys.shape.host.optional(),
})

export type Row = {
  /** The row's values by `columnKey`, including the column `name`. */
  readonly cells: Readonly<Record<string, string>>
  /** Throws an error with the file position of this row's cell in `column`. */
  readonly refuse: (column: string, why: string) => never
}

/** Validates and returns the keys of a fleet's document that do not depend on a row of its table of sites. */
export function headOf(source: Source): { fleet: string; project: string; defaults: Record<string, string> } {
  const { defaults, fleet, project } = fleetKeys.shape
  const others = Object.fromEntries(
    Object.keys(fleetDocument.shape).map((key) => [key, z.unknown().optional()]),
  )
  return checked(source, z.strictObject({ ...others, defaults, fleet, project }))
}

/**
 * Returns the table columns that the document uses. Only these go into a revision, because a table may also hold
 * private data such as the staff's phone numbers.
 */
export function columnsOf({ value }: Source): Set<string> {
  const selectors = [valueAt(value, ['update', 'waves'])]
    .flat()
    .flatMap((rule) => /^[^=]+(?==)/.exec(String(rule)) ?? [])
  return new Set(['name', 'timezone', ...selectors.map(columnKey), ...columnsIn(value)])
}

const columnsIn = (value: unknown): string[] => namesIn(JSON.stringify(value), 'site').map(columnKey)

export function rowsOf(source: Source, io: Io): Row[] {
  const rows = Array.isArray(valueAt(source.value, ['sites']))
    ? checked(source, names, ['sites']).map((name, at): Row => ({
        cells: { name },
        refuse: (_, why) => mistake(source, ['sites', at], why),
      }))
    : tableOf(source, io)
  const seen = new Set<string>()
  return rows.map(({ cells, refuse }) => {
    // The name is lowercased, because spreadsheets capitalise the first letter automatically.
    const name = cells['name']?.toLowerCase() ?? ''
    if (name === '') refuse('name', 'is empty')
    if (seen.has(name)) refuse('name', `${name} is listed twice`)
    if (seen.add(name).size > SITES_MAX) refuse('name', `a mesh has at most ${SITES_MAX} sites`)
    return { cells: { ...cells, name }, refuse }
  })
}

function tableOf(source: Source, io: Io): Row[] {
  const path = checked(source, z.string(), ['sites'])
  const file = isAbsolute(path) ? path : join(source.folder, path)
  let bytes: Uint8Array
  try {
    bytes = readBytes(io, file)
  } catch (error) {
    return mistake(source, ['sites'], withoutSystemCall((error as Error).message))
  }
  const rows = must(readSiteTable(bytes, file, columnsOf(source)))
  // An empty table is refused, so that a failed spreadsheet export cannot prune every site.
  if (rows.length === 0) mistake(source, ['sites'], `${file} has no row; a fleet without sites has sites: []`)
  return rows.map((row) => ({
    cells: Object.fromEntries([...row].map(([key, { text }]) => [key, text])),
    refuse(key, why) {
      const { column = 1, line = 1 } = row.get(key) ?? {}
      throw new GodwitError({ code: 'SPEC_INVALID', file, line, column, key, why })
    },
  }))
}

export const render = (source: Source, row: Row): Rendered => renderWith(source, row, renderer(row.cells))

export function renderHost(source: Source, row: Row): RenderedHost {
  // The hosts validate the configuration, and they get it as JSON.
  source.keepSpelling(fileSchema, ['host', 'config'])
  return renderWith(source, row, hostRenderer(row.cells))
}

function renderWith<T extends Partial<Pick<Rendered, 'spec' | 'timeZone'>>>(
  source: Source,
  row: Row,
  schema: z.ZodType<T>,
): T {
  // These checks are not in the renderer, because sites also use the renderer to read revisions that are already
  // published.
  const read = source.check(
    schema.superRefine(({ spec, timeZone = '' }, context) => {
      const whyZone = whyMisreadZone(timeZone)
      if (whyZone !== undefined)
        context.addIssue({ code: 'custom', path: ['defaults', 'timezone'], message: whyZone })
      const message = whyMisread(spec?.protect)
      if (message !== undefined) context.addIssue({ code: 'custom', path: ['vm', 'protect'], message })
    }),
  )
  return 'why' in read ? blame(source, row, read) : read.value
}

/** Throws a mistake at the table cell that supplied the wrong value, or at the template if no cell did. */
export function blame(source: Source, { cells, refuse }: Row, { kind, path, why }: Mistake): never {
  const { file, key, line } = source.failure({ path, why })
  const alias = Object.entries(SPEC_ALIASES).find(([, stored]) => stored === path.at(-1))?.[0] ?? ''
  const parent = valueAt(source.value, path.slice(0, -1))
  const written =
    key === 'defaults.timezone'
      ? '${site.timezone}'
      : (valueAt(source.value, path) ?? valueAt(parent, [alias]) ?? parent)
  const [empty] = kind === 'empty-cell' ? columnsIn(why) : []
  if (empty !== undefined) return refuse(empty, `is empty, and ${file} has no default for it`)
  const isOfTemplate =
    typeof written !== 'string' || key.includes('cloudInit') || kind === 'of-text' || path[0] === 'secrets'
  const used = kind === 'mistyped-cell' ? columnsIn(why) : isOfTemplate ? [] : columnsIn(written)
  const column = used.find((each) => Object.hasOwn(cells, each) && cells[each] !== '')
  if (column !== undefined)
    return refuse(
      column,
      `${JSON.stringify(cells[column]?.slice(0, 64))}: ${why}${path[0] === 'defaults' ? '' : ` (${key} in ${file}:${line})`}`,
    )
  const fallback = Object.keys(valueAt(source.value, ['defaults']) ?? {}).find((each) =>
    used.includes(columnKey(each)),
  )
  return mistake(source, fallback === undefined ? path : ['defaults', fallback], why)
}
