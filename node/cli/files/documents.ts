/** Reads the YAML documents of the files and folders that a command names. */
import { readdirSync, statSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import type { z } from 'zod'
import { GodwitError } from '../../../protocols/errors.ts'
import { must } from '../../../protocols/outcome.ts'
import { type Path, readYaml, type YamlDocument } from '../../base/config/yaml.ts'
import { SPEC_ALIASES } from '../../vm/spec/spec-size.ts'
import { usage } from '../failures.ts'
import type { Io } from '../invocation.ts'
import { BYTES_MAX, readFileOrStdin } from '../input/text-input.ts'
import { decodeText } from '../../base/decode-text.ts'
import { isMap } from '../../base/plain-data.ts'

/** A YAML document. `folder` is the base of its relative paths, as the operator would type it. */
export type Source = YamlDocument & { readonly folder: string }

/** The most documents in one file. Each document costs a few requests. */
const DOCUMENTS_MAX = 4_096
const SYNONYMS = {
  cpu: ['cpus'],
  ram: ['memory'],
  template: ['vm'],
  table: ['sites'],
  replicas: ['count'],
  hours: ['window'],
  ports: ['port'],
}

/** Whether a document is a Compose file. In a spec, `services` is a list. */
export const isCompose = ({ value }: YamlDocument): boolean => isMap(value) && isMap(value['services'])

export async function readDocuments(io: Io, paths: readonly string[]): Promise<Source[]> {
  const sources: Source[] = []
  for (const path of new Set(paths.flatMap((each) => filesIn(io, each)))) {
    const file = path === '-' ? 'stdin' : path
    const text = await readFileOrStdin(io, path)
    const read = (terms: object): YamlDocument[] =>
      must(readYaml({ code: 'SPEC_INVALID', file, text, bytesMax: BYTES_MAX, ...terms }, DOCUMENTS_MAX))
    // The dots in the keys of a Compose file, as in its labels, mean no nesting.
    const plain = decodeText(Buffer.from(text)).includes('services') ? read({}) : []
    const all = plain.some(isCompose)
      ? plain
      : read({ aliases: SPEC_ALIASES, synonyms: SYNONYMS, hasDottedKeys: true })
    // Other documents name files of this machine.
    if (io.namesNoFiles && !all.every(isCompose)) usage('the console applies only Compose files')
    for (const document of all)
      if (document.value !== null) sources.push({ ...document, folder: dirname(path) })
  }
  return sources.length > 0
    ? sources
    : usage(`${paths.join(', ')}: no document in YAML or JSON; folders within a folder are not read`)
}

/**
 * Returns the YAML and JSON files in a folder, or `path` itself if it is no folder. Subfolders are skipped, because
 * they hold files that documents refer to, such as secrets.
 */
function filesIn({ cwd }: Io, path: string): string[] {
  if (path === '-' || statSync(resolve(cwd, path), { throwIfNoEntry: false })?.isDirectory() !== true)
    return [path]
  return readdirSync(resolve(cwd, path))
    .filter((name) => /^[^.].*\.(ya?ml|(?<!schema\.)json)$/i.test(name))
    .toSorted()
    .map((name) => join(path, name))
}

/**
 * Reports a mistake at `path` in a document.
 * @throws GodwitError SPEC_INVALID, with file, line and key
 */
export function mistake(source: Source, path: Path, why: string): never {
  throw new GodwitError(source.failure({ path, why }))
}

export function checked<S extends z.ZodType>(source: Source, schema: S, at?: Path): z.output<S> {
  const read = source.check(schema, at)
  return 'why' in read ? mistake(source, read.path, read.why) : read.value
}

export function placeOf(source: Source): string {
  const { file, line } = source.failure({ path: [], why: '' })
  return `${file}:${line}`
}
