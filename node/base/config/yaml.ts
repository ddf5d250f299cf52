/**
 * Reads YAML 1.2 and checks it with a schema: the configuration file and VM specs. A mistake is returned with its line, column and
 * key. No text makes this throw, and its work is bounded by the length of the text.
 */
import {
  type Document,
  isAlias,
  isMap,
  isScalar,
  isSeq,
  LineCounter,
  type Node,
  Pair,
  Scalar,
  YAMLMap,
} from 'yaml'
import { z } from 'zod'
import type { Failure } from '../../../protocols/errors.ts'
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { decodeText, firstUndecoded, NOT_UTF8 } from '../decode-text.ts'
import { lowerFirst } from '../text.ts'
import { faultIn, parseBounded } from './yaml-bounds.ts'
import { PLAIN_ISSUES, mustBe } from './plain-issues.ts'

export type Parse<S extends z.ZodType> = {
  readonly code: 'CONFIG_INVALID' | 'SPEC_INVALID'
  /** The file name that failures report. */
  readonly file: string
  readonly text: string | Uint8Array
  readonly bytesMax: number
  readonly schema: S
  /** Other names of keys that the schema accepts, with the name in the schema. */
  readonly aliases?: Readonly<Record<string, string>>
  /**
   * Maps words that people may use for a key to real keys. For an unknown key, the error suggests the first of them
   * that is valid at that position.
   */
  readonly synonyms?: Readonly<Record<string, readonly string[]>>
  /** `http.listen: off` is read as `http: { listen: off }`, as the docs name the keys. */
  readonly hasDottedKeys?: boolean
  /** Returns the path of the part of the document that the schema applies to. */
  readonly within?: (value: unknown) => Path
}

type Issue = z.core.$ZodIssue
export type Path = readonly PropertyKey[]
/** Says whether a mistake lies in a document's own text, or in a cell of a table that fills a placeholder. */
export type MistakeKind = 'of-text' | 'empty-cell' | 'mistyped-cell'
export type Mistake = { readonly path: Path; readonly why: string; readonly kind?: MistakeKind }
export type Checked<T> = { readonly value: T } | Mistake
type Source = Omit<Parse<z.ZodType>, 'schema' | 'within'>

export type YamlDocument = {
  /** The document's parsed value, which `check` and `keepSpelling` change in place. */
  readonly value: unknown
  /** Returns the value as YAML itself reads it, in which an unquoted `010` is always the number 10. */
  withoutSpelling(): unknown
  /** Validates the part at `at`. Where the schema expects text, an unquoted value is the text that was typed. */
  check<S extends z.ZodType>(schema: S, at?: Path): Checked<z.output<S>>
  /**
   * Prepares a part that is passed on without a check. Where the schema expects text, a value whose spelling would be
   * lost, such as `13.10`, becomes the text that was typed.
   */
  keepSpelling(schema: z.ZodType, at?: Path): void
  /** Converts a mistake to a failure that has the line and column of the mistake's path. */
  failure(mistake: Mistake): Failure & { readonly code: Source['code'] }
}

/** A position in the text: the invalid node, or the nearest one around it. */
type Spot = { readonly key: string; readonly offset: number }

/**
 * Artefacts of copying text from a web page or a chat, each with its own message, because the parser's message would
 * not name the cause.
 */
const PASTED: readonly (readonly [mark: RegExp, why: string])[] = [
  [/^```/m, 'this line belongs to Markdown: remove the lines with ```'],
  [/(?<=:)\u00a0/, 'a no-break space: type an ordinary space'],
]

/** Replaces the parser's message about nested and compact mappings, which does not say what to fix. */
const KEY_IN_VALUE =
  'a second colon in this line, or the next line is indented too far. Several keys in a line need braces: { name: web, cpus: 2 }'

export const NEEDS_QUOTES = "between brackets or braces a placeholder needs quotes: '${site.name}'"

export function parseYaml<S extends z.ZodType>(parse: Parse<S>): Outcome<z.output<S>> {
  const read = readYaml(parse, 1)
  if (!read.ok) return read
  const document = read.value[0] as YamlDocument
  const checked = document.check(parse.schema, parse.within?.(document.value))
  return 'why' in checked ? failed(document.failure(checked)) : ok(checked.value)
}

/** Parses a text into at most `documentsMax` documents. An empty text has one document, whose value is null. */
export function readYaml(parse: Source, documentsMax: number): Outcome<YamlDocument[]> {
  const { code, file, bytesMax, aliases = {} } = parse
  const bytes = Buffer.byteLength(parse.text)
  if (bytes > bytesMax) {
    return failed({ code, file, line: 1, column: 1, key: ROOT, why: `${bytes} bytes, over ${bytesMax}` })
  }
  const decoded = typeof parse.text === 'string' ? parse.text : decodeText(parse.text)
  const undecoded = typeof parse.text === 'string' ? undefined : firstUndecoded(decoded)
  if (undecoded !== undefined) return failed({ code, file, key: ROOT, ...undecoded, why: NOT_UTF8 })
  // A lone CR is converted to LF, because it ends a line in YAML but not in this parser.
  const text = decoded.replaceAll(/\r(?!\n)/g, '\n')
  const lines = new LineCounter()
  const failure = ({ key, offset }: Spot, why: string): ReturnType<YamlDocument['failure']> => {
    const { line, col } = lines.linePos(offset)
    return { code, file, line: Math.max(1, line), column: Math.max(1, col), key, why: why.slice(0, 300) }
  }
  const parsed = parseBounded(text, lines, documentsMax)
  if ('why' in parsed) return failed(failure({ key: 'yaml', offset: parsed.offset }, parsed.why))
  const documents: YamlDocument[] = []
  for (const document of parsed) {
    const read = valueOf(document, text, parse, (spot, why) => failed(failure(spot, why)))
    if (!read.ok) return read
    documents.push({
      value: read.value,
      withoutSpelling: (): unknown => document.toJS({ maxAliasCount: -1 }),
      check(schema, at = []) {
        keepAsTyped(document, read.value, schema, at, 'all')
        const checked = checkValue(schema, valueAt(read.value, at), parse)
        return 'why' in checked ? { ...checked, path: [...at, ...checked.path] } : checked
      },
      keepSpelling: (schema, at = []) => keepAsTyped(document, read.value, schema, at, 'respelled'),
      failure: ({ path, why }) => failure(spotOf(document, path, aliases), why),
    })
  }
  return ok(documents)
}

function valueOf(
  document: Document.Parsed,
  text: string,
  { bytesMax, hasDottedKeys }: Source,
  fault: (spot: Spot, why: string) => Outcome<never>,
): Outcome<unknown> {
  // Warnings count as errors. A warning usually means an unknown tag, whose meaning would have to be guessed.
  const broken = document.errors[0] ?? document.warnings[0]
  const pasted = broken && PASTED.find(([mark]) => mark.test(text))
  if (pasted !== undefined) return fault({ key: 'yaml', offset: text.search(pasted[0]) }, pasted[1])
  if (broken !== undefined && text.startsWith('${', broken.pos[0] - 1))
    return fault({ key: 'yaml', offset: broken.pos[0] - 1 }, NEEDS_QUOTES)
  if (broken?.code === 'BLOCK_AS_IMPLICIT_KEY')
    return fault({ key: 'yaml', offset: broken.pos[0] }, KEY_IN_VALUE)
  if (broken !== undefined) return fault({ key: 'yaml', offset: broken.pos[0] }, firstLine(broken.message))
  const unbounded = faultIn(document, bytesMax)
  if (unbounded !== undefined) return fault({ key: 'yaml', offset: unbounded.offset }, unbounded.why)

  // YAML versions disagree on values: 010 is 8 in 1.1 and 10 in 1.2.
  if (document.directives.yaml.explicit === true && document.directives.yaml.version !== '1.2') {
    const why = `only YAML 1.2 is supported, not ${document.directives.yaml.version}: remove this line. In 1.2, on, off, yes and no are text, and 010 is 10`
    return fault({ key: 'yaml', offset: Math.max(0, text.search(/^%YAML/m)) }, why)
  }

  const twice = hasDottedKeys === true ? nestDottedKeys(document) : undefined
  if (twice !== undefined) return fault(twice, 'is set twice')

  try {
    return ok(document.toJS({ maxAliasCount: -1 }))
  } catch (error) {
    return fault(
      { key: 'yaml', offset: 0 },
      firstLine(error instanceof Error ? error.message : String(error)),
    )
  }
}

/** Validates a value against a schema, and describes the most relevant mistake. */
export function checkValue<S extends z.ZodType>(
  schema: S,
  value: unknown,
  { aliases = {}, synonyms = {} }: Pick<Source, 'aliases' | 'synonyms'> = {},
): Checked<z.output<S>> {
  const checked = schema.safeParse(value, PLAIN_ISSUES)
  if (checked.success) return { value: checked.data }
  const { issues } = checked.error
  // An unknown key is reported first, because a misspelt key also causes an issue about a missing key.
  const issue = issues.find(({ code: kind }) => kind === 'unrecognized_keys') ?? issues[0]
  if (issue === undefined) return { path: [], why: 'is refused' }
  const { path } = issue
  const kind = issue.code === 'custom' && (issue.params?.['kind'] as MistakeKind | undefined)
  if (issue.code !== 'unrecognized_keys')
    return { path, why: explain(issue, valueAt(value, path)), ...(kind && { kind }) }
  const [unknown = ''] = issue.keys
  const known = Object.keys(defOf(schemaAt(schema, path) ?? schema).shape ?? {})
  const near =
    (Object.hasOwn(synonyms, unknown) ? synonyms[unknown] : [])?.find((key) => known.includes(key)) ??
    nearest(unknown, [...known, ...Object.keys(aliases)])
  return {
    path: [...path, unknown],
    kind: 'of-text',
    why: `unknown key${near === undefined ? '' : `; did you mean ${near}?`}`,
  }
}

/**
 * Rewrites top-level keys such as `http.listen` as nested maps.
 * @returns The position of a key that is set in both forms, if there is one.
 */
function nestDottedKeys({ contents }: Document.Parsed): Spot | undefined {
  if (!isMap(contents)) return undefined
  for (const item of contents.items.filter(({ key }) => isScalar(key))) {
    const written = String((item.key as Scalar).value)
    const [, outer = '', inner = ''] = /^(\w+)\.(\w+)$/.exec(written) ?? []
    if (outer === '') continue
    const { range = null } = item.key as Scalar
    const key = (name: string): Scalar => Object.assign(new Scalar(name), { range })
    const beside = contents.get(outer, true)
    const map = isMap(beside) ? beside : Object.assign(new YAMLMap(), { range })
    if ((beside !== undefined && !isMap(beside)) || map.has(inner))
      return { key: written, offset: range?.[0] ?? 0 }
    map.items.push(new Pair(key(inner), item.value))
    contents.items.splice(contents.items.indexOf(item), 1)
    if (beside === undefined) contents.items.push(new Pair(key(outer), map) as never)
  }
  return undefined
}

/**
 * Replaces numbers, booleans and nulls below `path` by their source text, wherever `schema` expects text. An unquoted
 * `13.10` or `010` thus does not become 13.1 or 10.
 *
 * @param which With `respelled`, values such as `10` and `true` stay, because they print as they were typed.
 */
function keepAsTyped(
  document: Document,
  root: unknown,
  schema: z.core.$ZodType,
  path: Path,
  which: 'all' | 'respelled',
): void {
  const parent = valueAt(root, path)
  if (typeof parent !== 'object' || parent === null) return
  for (const [key, value] of Object.entries(parent) as [
    string,
    object | string | number | boolean | null | undefined,
  ][]) {
    const inner = child(bare(schema), key) ?? schemaAt(schema, key.split('.'))
    if (inner === undefined || value === undefined || typeof value === 'string') continue
    if (typeof value === 'object' && value !== null) {
      keepAsTyped(document, root, inner, [...path, key], which)
      continue
    }
    // A null for an optional key may mean that the key is not set, so the schema is left to refuse it.
    if (value === null && z.safeParse(inner, undefined).success) continue
    const printed = String(value)
    const read = z.safeParse(inner, value)
    // Some schemas convert a number to text themselves, because programs and stored documents also send numbers.
    const isText = read.success ? read.data === printed : read.error.issues.some(wantsText)
    const typed = isText ? typedAt(document, [...path, key]) : undefined
    // A valid number stays a number if its spelling would be refused as text, as the VLAN `010` would.
    if (read.success && !z.safeParse(inner, typed).success) continue
    const isRespelled = typed !== printed || value === null
    if (typed !== undefined && (isRespelled || (which === 'all' && !read.success)))
      Reflect.set(parent, key, typed)
  }
}

function wantsText(issue: Issue): boolean {
  if (issue.path.length > 0) return false
  if (issue.code === 'invalid_union') return issue.errors.flat().some(wantsText)
  return issue.code === 'invalid_type' && issue.expected === 'string'
}

/** Returns the source text of the scalar at `path`, unless the scalar stands for no value at all. */
function typedAt(document: Document, path: Path): string | undefined {
  let node = document.contents as Node | null | undefined
  for (const step of path) {
    if (isAlias(node)) node = node.resolve(document)
    node = isMap(node) || isSeq(node) ? (node.get(step, true) as Node | undefined) : undefined
  }
  if (isAlias(node)) node = node.resolve(document)
  if (!isScalar(node)) return undefined
  if (node.value !== null) return node.source
  // JSON quotes all text, so its null is never a word.
  const isJson = isMap(document.contents) && document.contents.flow === true
  return !isJson && node.source?.toLowerCase() === 'null' ? node.source : undefined
}

/** The key that a failure names when the whole text is invalid. */
const ROOT = 'document'

/** Returns the position of `path` in the text. For a missing key, it returns the position of the map that lacks the key. */
function spotOf(document: Document, path: Path, aliases: Readonly<Record<string, string>>): Spot {
  const written = (name: string): string[] => [
    name,
    ...Object.keys(aliases).filter((alias) => aliases[alias] === name),
  ]
  let node = document.contents as Node | null | undefined
  let offset = node?.range?.[0] ?? 0
  let key = ''
  for (const step of path) {
    if (isAlias(node)) node = node.resolve(document)
    const names = written(String(step))
    let name = names[0] ?? ''
    let next: Node | null | undefined
    if (isMap(node)) {
      const pair = node.items.find((item) => isScalar(item.key) && names.includes(String(item.key.value)))
      if (pair !== undefined && isScalar(pair.key)) {
        offset = pair.key.range?.[0] ?? offset
        name = String(pair.key.value)
        next = pair.value as Node | null
      }
    } else if (isSeq(node)) {
      next = node.items[Number(step)] as Node | undefined
      offset = next?.range?.[0] ?? offset
    }
    key = typeof step === 'number' ? `${key}[${step}]` : key === '' ? name : `${key}.${name}`
    node = next
  }
  return { key: key.slice(0, 200) || ROOT, offset }
}

export function valueAt(value: unknown, path: Path): unknown {
  let at: unknown = value
  for (const step of path) {
    if (typeof at !== 'object' || at === null || !Object.hasOwn(at, step)) return undefined
    at = (at as Record<PropertyKey, unknown>)[step]
  }
  return at
}

function explain(issue: Issue, found: unknown): string {
  switch (issue.code) {
    case 'invalid_type':
      if (found === undefined) return 'is missing'
      return `must be ${KINDS[issue.expected] ?? issue.expected}, not ${kindOf(found)}`
    case 'invalid_value':
      return `must be ${issue.values.map(String).join(' or ')}`
    case 'too_small':
      return mustBe(issue.origin, `at least ${issue.minimum}`)
    case 'too_big':
      return mustBe(issue.origin, `at most ${issue.maximum}`)
    case 'invalid_key':
      return issue.issues[0]?.message ?? issue.message
    default:
      return firstLine(issue.message)
  }
}

const KINDS: Readonly<Record<string, string>> = {
  string: 'text',
  number: 'a number',
  int: 'a whole number',
  boolean: 'true or false',
  object: 'a map of keys to values',
  record: 'a map of keys to values',
  array: 'a list',
}

function kindOf(value: unknown): string {
  if (value === null) return 'nothing'
  if (Array.isArray(value)) return 'a list'
  if (typeof value === 'number') return `the number ${value}`
  return typeof value === 'object' ? 'a map' : KINDS[typeof value] === undefined ? typeof value : 'text'
}

const firstLine = (text: string): string => lowerFirst(text.split('\n')[0] ?? '')

/** Returns the part of `schema` that reads the value at `path`. */
export function schemaAt(schema: z.core.$ZodType, path: Path): z.core.$ZodType | undefined {
  let at: z.core.$ZodType | undefined = schema
  for (const step of path) at = at && child(bare(at), step)
  return at && bare(at)
}

type Def = {
  readonly innerType?: z.core.$ZodType
  readonly in?: z.core.$ZodType
  readonly out?: z.core.$ZodType
  readonly shape?: Readonly<Record<PropertyKey, z.core.$ZodType>>
  readonly element?: z.core.$ZodType
  readonly valueType?: z.core.$ZodType
  readonly options?: readonly z.core.$ZodType[]
  readonly getter?: () => z.core.$ZodType
}
const defOf = (schema: z.core.$ZodType): Def => schema._zod.def as Def

/** Strips defaults, optionals and preprocessing from a schema. */
function bare(schema: z.core.$ZodType): z.core.$ZodType {
  const { getter, innerType = getter?.(), in: before, out } = defOf(schema)
  if (innerType !== undefined) return bare(innerType)
  if (before === undefined || out === undefined) return schema
  return bare(before._zod.def.type === 'transform' ? out : before)
}

function child(schema: z.core.$ZodType, step: PropertyKey): z.core.$ZodType | undefined {
  const { shape = {}, element, options, valueType } = defOf(schema)
  if (options !== undefined) return options.map((option) => child(bare(option), step)).find(Boolean)
  return Object.hasOwn(shape, step) ? shape[step] : (element ?? valueType)
}

/** Returns the known word that is most similar to `typed`, if it is similar enough. */
export function nearest(typed: string, known: readonly string[]): string | undefined {
  const lower = typed.toLowerCase().slice(0, 64)
  const far = Math.max(1, Math.floor(lower.length / 3))
  const [best] = known
    .map((word) => ({ word, distance: distance(lower, word.toLowerCase()) }))
    .filter(
      (each) => each.distance <= far || (lower.length >= 3 && each.word.toLowerCase().startsWith(lower)),
    )
    .sort((a, b) => a.distance - b.distance || (a.word < b.word ? -1 : 1))
  return best?.word
}

/**
 * Returns the edit distance: the number of letters to add, drop, replace or swap with a neighbour (optimal string
 * alignment).
 */
function distance(a: string, b: string): number {
  let before: number[] = []
  let row = Array.from({ length: b.length + 1 }, (_, index) => index)
  for (let i = 1; i <= a.length; i++) {
    const next = [i]
    for (let j = 1; j <= b.length; j++) {
      const same = a[i - 1] === b[j - 1]
      let best = Math.min((row[j] ?? 0) + 1, (next[j - 1] ?? 0) + 1, (row[j - 1] ?? 0) + (same ? 0 : 1))
      if (i > 1 && j > 1 && a[i - 1] === b[j - 2] && a[i - 2] === b[j - 1]) {
        best = Math.min(best, (before[j - 2] ?? 0) + 1)
      }
      next.push(best)
    }
    before = row
    row = next
  }
  return row[b.length] ?? 0
}
