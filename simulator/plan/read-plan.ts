/** Reads mesh.yaml and the tables that it names. A mistake is returned with its file, line and column. */
import { basename, dirname, extname, resolve } from 'node:path'
import { z } from 'zod'
import { decodeText, firstUndecoded, NOT_UTF8 } from '../../node/base/decode-text.ts'
import { readBytes } from '../../node/cli/input/text-input.ts'
import { parseYaml } from '../../node/base/config/yaml.ts'
import { describeFailure, type Failure, failureOf, GodwitError } from '../../protocols/errors.ts'
import { failed, ok, type Outcome } from '../../protocols/outcome.ts'
import { buildPlan } from './build-plan.ts'
import type { Path, Table, Telling } from './faults.ts'
import { type MeshFile, meshFile, SYNONYMS } from './mesh-file.ts'
import type { MeshPlan } from './mesh-plan.ts'
import { parseTable } from '../../node/base/typed-table.ts'

export type ReadPlan = {
  readonly plan: MeshPlan
  /** The texts of all files that were read, mesh.yaml first. */
  readonly files: readonly { readonly name: string; readonly text: string }[]
  /** What was assumed or left out, a sentence each. */
  readonly notes: readonly string[]
}

/** The largest file that is read. A matrix of round trips for 256 sites takes a quarter of this size. */
const BYTES_MAX = 1024 * 1024
/**
 * The most cells in all tables, counting a table once for each reference to it. This allows a list of all pairs of 256
 * sites, in both directions and with remarks.
 */
const CELLS_MAX = 400_000
/** The error that is thrown to end `buildPlan` at the first mistake. */
const FAULT = new Error('the plan has a fault')

/**
 * Reads the plan of a simulated mesh (mesh.yaml) from a file.
 * @param path The file's path, relative to `cwd`. Paths of the tables that it names are relative to the file's folder.
 */
export function readPlan(path: string, cwd: string): Outcome<ReadPlan> {
  const files: { name: string; text: string }[] = []
  const read = (file: string): Uint8Array => {
    const bytes = readBytes({ cwd }, file)
    files.push({ name: basename(file), text: decodeText(bytes) })
    return bytes
  }
  try {
    return parsePlan(read(path), path, (file) => read(resolve(cwd, dirname(path), file)), files)
  } catch (error) {
    if (error instanceof GodwitError) return failed(error.failure)
    throw error
  }
}

/**
 * Parses a plan from the text of mesh.yaml.
 * @param read Returns the content of a table that the text names.
 */
export function parsePlan(
  text: string | Uint8Array,
  file: string,
  read: (file: string) => string | Uint8Array,
  files: ReadPlan['files'] = [],
): Outcome<ReadPlan> {
  const form = { code: 'CONFIG_INVALID', file, text, bytesMax: BYTES_MAX, synonyms: SYNONYMS } as const
  // The file is parsed twice. The first pass finds the tables to read, and the second pass needs those tables to check
  // names.
  const first = parseYaml({ ...form, schema: meshFile })
  if (!first.ok) return first
  const tables = new Map<string, Table>()
  const unread: [path: Path, why: string][] = []
  let cells = 0
  for (const [path, csv] of tablesIn(first.value)) {
    const table = tables.get(csv) ?? tableFrom(csv, path, read)
    if ('rows' in table) {
      tables.set(csv, table)
      for (const row of table.rows) cells += row.length
      if (cells > CELLS_MAX) unread.push([path, `the tables have more than ${CELLS_MAX} cells`])
    } else if (table.code === 'CONFIG_INVALID') return failed(table)
    else unread.push([path, describeFailure(table)])
    if (unread.length > 0) break
  }
  const notes: string[] = []
  let elsewhere: Failure | undefined
  const schema = meshFile.transform((value, context) => {
    const fault = (path: Path, message: string): never => {
      context.addIssue({ code: 'custom', path: [...path], message })
      throw FAULT
    }
    const telling: Telling = {
      fault,
      cellFault: (table, { column, line, text: found }, why) => {
        if (table.isInline) return fault([...table.path, 'csv'], `line ${line} of the table: ${why}`)
        elsewhere = {
          code: 'CONFIG_INVALID',
          file: table.file,
          line,
          column,
          key: found.slice(0, 60) || 'table',
          why,
        }
        fault(table.path, why)
      },
      note: (note) => void notes.push(note),
    }
    try {
      for (const [path, why] of unread) fault([...path, 'csv'], why)
      return buildPlan(value, basename(file, extname(file)), tables, telling)
    } catch (error) {
      if (error !== FAULT) throw error
      return z.NEVER
    }
  })
  const second = parseYaml({ ...form, schema })
  if (!second.ok) return elsewhere === undefined ? second : failed(elsewhere)
  return ok({ plan: second.value, files, notes })
}

const tablesIn = ({ links, sites = [] }: MeshFile): [path: Path, csv: string][] => [
  ...sites.flatMap(({ csv }, at): [Path, string][] => (csv === undefined ? [] : [[['sites', at], csv]])),
  ...links.flatMap(({ csv }, at): [Path, string][] => (csv === undefined ? [] : [[['links', at], csv]])),
]

function tableFrom(csv: string, path: Path, read: (file: string) => string | Uint8Array): Table | Failure {
  // A value of several lines is an inline table, not a file name.
  if (csv.includes('\n')) {
    const rows = parseTable(csv)
    if ('why' in rows) return { code: 'USAGE', why: `line ${rows.line} of the table: ${rows.why}` }
    return { path, file: path.join(' '), isInline: true, rows }
  }
  let content: string | Uint8Array
  try {
    content = read(csv)
  } catch (error) {
    const failure = failureOf(error)
    const isMissing = failure.code === 'IO' && failure.why.includes('ENOENT')
    return isMissing ? { code: 'NOT_FOUND', what: 'file', name: csv } : failure
  }
  // `PK` begins a ZIP file, which is what a spreadsheet program saves unless it is asked for CSV.
  if (/\.(xlsx?|ods|numbers)$/i.test(csv) || Buffer.from(content.slice(0, 2)).toString() === 'PK') {
    const why = 'is a workbook: save the table as CSV, and name that file'
    return { code: 'CONFIG_INVALID', file: csv, line: 1, column: 1, key: 'table', why }
  }
  const text = typeof content === 'string' ? content : decodeText(content)
  const undecoded = firstUndecoded(text)
  const rows = undecoded === undefined ? parseTable(text) : { ...undecoded, why: NOT_UTF8 }
  if ('why' in rows) return { code: 'CONFIG_INVALID', file: csv, key: 'table', ...rows }
  return { path, file: csv, isInline: false, rows }
}
