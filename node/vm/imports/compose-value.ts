/** A value of a Compose file, with merge keys and variables resolved. It remembers which of its keys were read. */
import { z } from 'zod'
import { failureOf, GodwitError } from '../../../protocols/errors.ts'
import type { Path, YamlDocument } from '../../base/config/yaml.ts'
import { isMap } from '../../base/plain-data.ts'
import { interpolate, type Variables } from './compose-text.ts'

type Scene = { readonly document: YamlDocument; readonly variables: Variables }

export class Value {
  readonly #scene: Scene
  readonly #path: Path
  readonly #raw: unknown
  readonly #read = new Map<string, Value>()

  constructor(scene: Scene, path: Path = [], raw = path.length === 0 ? scene.document.value : undefined) {
    this.#scene = scene
    this.#path = path
    this.#raw = merged(raw) ?? undefined
    if (path.length === 0) scene.document.keepSpelling(withoutNumbers)
  }

  get key(): string {
    return this.#path.join('.')
  }

  get kind(): 'absent' | 'list' | 'map' | 'text' {
    if (this.#raw === undefined) return 'absent'
    return Array.isArray(this.#raw) ? 'list' : isMap(this.#raw) ? 'map' : 'text'
  }

  /** Returns the value at a dotted path such as `deploy.resources`. */
  at(path: string): Value {
    return path.split('.').reduce((value: Value, key) => value.member(key), this)
  }

  member(key: string): Value {
    if (this.kind === 'text' || this.kind === 'list') this.fail('must be a map')
    return this.#child(key)
  }

  /** Returns the keys and values of a map. */
  entries(): [string, Value][] {
    return Object.keys(this.#raw ?? {}).map((key) => [key, this.member(key)])
  }

  /** Returns the items of a list. A single value counts as a list with one item. */
  items(): Value[] {
    if (Array.isArray(this.#raw)) return this.#raw.map((_, at) => this.#child(at))
    return this.kind === 'absent' ? [] : [this]
  }

  texts(): string[] {
    return this.items().map((item) => item.text() ?? '')
  }

  text(): string | undefined {
    return this.as((text) => text)
  }

  /** Returns this value with a zero byte in place of each variable that has a value, to tell which texts come from one. */
  masked(): Value {
    const { document, variables } = this.#scene
    const get = (name: string): string | undefined => variables.get(name) && '\0'
    return new Value({ document, variables: { get, unset: new Set() } }, this.#path, this.#raw)
  }

  /** Whether a text has a part from the shell or from `.env`. */
  hasVariable(): boolean {
    return this.masked().text()?.includes('\0') === true
  }

  /** Returns a map, or a list of NAME=value, as pairs. */
  pairs(): { name: string; text: string | undefined; item: Value }[] {
    if (this.kind === 'map') return this.entries().map(([name, item]) => ({ name, text: item.text(), item }))
    return this.items().map((item) => {
      const [name = '', text] = (item.text() ?? '').split(/=(.*)/s)
      return { name, text, item }
    })
  }

  isOn(): boolean {
    return /^(true|yes|on|y)$/i.test(this.text() ?? '')
  }

  /**
   * Parses the interpolated text with `read`. If `read` refuses the text, the error names this value's line in the
   * file.
   */
  as<T>(read: (text: string) => T): T | undefined {
    if (this.kind === 'absent') return undefined
    if (this.kind !== 'text') this.fail(`must be text, not a ${this.kind}`)
    return this.within(() => read(interpolate(String(this.#raw), this.#scene.variables)))
  }

  within<T>(run: () => T): T {
    try {
      return run()
    } catch (error) {
      const failure = failureOf(error)
      if (failure.code === 'IMAGE_INVALID') this.fail(failure.why)
      throw error
    }
  }

  fail(why: string): never {
    throw new GodwitError(this.#scene.document.failure({ path: this.#path, why }))
  }

  /**
   * Returns the paths of the keys that were not read although a sibling key was. Keys that begin with x- are skipped,
   * because they only hold anchors.
   */
  unread(): string[] {
    if (this.#read.size === 0) return []
    return Object.keys(this.#raw ?? {}).flatMap(
      (key) => this.#read.get(key)?.unread() ?? (key.startsWith('x-') ? [] : [...this.#path, key].join('.')),
    )
  }

  #child(key: string | number): Value {
    const all = (this.#raw ?? {}) as Record<string, unknown>
    const child =
      this.#read.get(String(key)) ??
      new Value(this.#scene, [...this.#path, key], Object.hasOwn(all, key) ? all[key] : undefined)
    this.#read.set(String(key), child)
    return child
  }
}

/** Resolves the YAML merge key `<<`. The map's own keys win, and then the keys of the earlier merged map. */
function merged(raw: unknown): unknown {
  if (!isMap(raw) || !('<<' in raw)) return raw
  const { '<<': others, ...own } = raw
  return Object.fromEntries(
    [...[others].flat().toReversed().map(merged).filter(isMap), own].flatMap((map) => Object.entries(map)),
  )
}

/** Every number of a Compose file is read as text, so that the version 1.10 does not become 1.1. */
const withoutNumbers: z.ZodType = z.union([
  z.string(),
  z.boolean(),
  z.null(),
  z.array(z.lazy(() => withoutNumbers)),
  z.record(
    z.string(),
    z.lazy(() => withoutNumbers),
  ),
])
