/**
 * Bounded checks from which the types of messages and records are inferred. A shape takes one decoded value and returns
 * it typed, or throws FRAME_INVALID with the path to the fault. Every shape has a bound, so a value that passes is
 * never larger than declared.
 *
 * **Messages of newer versions** are read as far as possible: an upgrade may take months, and their sender is not at
 * fault.
 *
 *   an unknown field                  is dropped
 *   an unknown kind or value          throws UNSUPPORTED, for which no peer is blamed (`isUnknown`)
 *   a text or a list over its bound   throws UNSUPPORTED as well
 *
 * Fields that only inform, and on which no decision depends, have lenient shapes: `known`, `clipped`, `looseList`.
 *
 * All versions in a group must read its log the same way. So a shape can read as the version did whose newest feature
 * was `level` (features.ts): it then ignores what is `since` a later feature.
 */
import { GodwitError } from './errors.ts'

/**
 * A function that validates a decoded value and returns it typed. `level` is the newest feature to read; by default all
 * features are read.
 */
export type Shape<T> = (value: unknown, at: string, level?: number) => T
export type Of<S> = S extends Shape<infer T> ? T : never

const refuse = (at: string, expected: string): never => {
  throw new GodwitError({ code: 'FRAME_INVALID', at, expected })
}

const unknown = (at: string, value: string): never => {
  throw new GodwitError({ code: 'UNSUPPORTED', what: `${at} ${value.slice(0, 64)}` })
}

/** Throws UNSUPPORTED for a length over this version's bound, because a newer version may allow more. */
const over = (at: string, length: number, lengthMax: number): never =>
  unknown(at, `of ${length}, over ${lengthMax}`)

/** Whether a decoder met something that a newer version may send, and not a bad frame. */
export const isUnknown = (error: unknown): boolean =>
  error instanceof GodwitError && error.failure.code === 'UNSUPPORTED'

export const integer =
  (min: number, max: number): Shape<number> =>
  (value, at) =>
    Number.isSafeInteger(value) && Number(value) >= min && Number(value) <= max
      ? Number(value)
      : refuse(at, `an integer in ${min}..${max}`)

export const number =
  (min: number, max: number): Shape<number> =>
  (value, at) =>
    typeof value === 'number' && value >= min && value <= max
      ? value
      : refuse(at, `a number in ${min}..${max}`)

export const boolean: Shape<boolean> = (value, at) =>
  typeof value === 'boolean' ? value : refuse(at, 'true or false')

/** The shape of a string of bounded length. `lengthMin` is 1 by default, because an empty string is usually a mistake. */
export const text =
  (lengthMax: number, lengthMin = 1): Shape<string> =>
  (value, at) => {
    if (typeof value !== 'string' || value.length < lengthMin)
      return refuse(at, `text of ${lengthMin}..${lengthMax} characters`)
    return value.length <= lengthMax ? value : over(at, value.length, lengthMax)
  }

export const matching =
  (pattern: RegExp, what: string): Shape<string> =>
  (value, at) =>
    typeof value === 'string' && value.length <= 1024 && pattern.test(value) ? value : refuse(at, what)

export const oneOf =
  <const T extends string>(...allowed: readonly T[]): Shape<T> =>
  (value, at) => {
    const found = allowed.find((candidate) => candidate === value)
    if (found !== undefined) return found
    return typeof value === 'string' ? unknown(at, value) : refuse(at, allowed.join(' | '))
  }

/** The shape of an enumeration that is only informational. An unknown value reads as `other`. */
export const known =
  <const T extends string>(other: T, ...values: readonly T[]): Shape<T> =>
  (value, at) => {
    if (typeof value !== 'string') return refuse(at, [...values, other].join(' | '))
    return values.find((candidate) => candidate === value) ?? other
  }

/** The shape of a text for people to read. A text over the bound is truncated instead of refused. */
export const clipped =
  (lengthMax: number): Shape<string> =>
  (value, at) =>
    typeof value === 'string' ? value.slice(0, lengthMax) : refuse(at, 'text')

/**
 * The shape of a byte string. The result is a plain Uint8Array, never a Buffer. It is a view into the frame, which the
 * reader owns, because copying into many small buffers would be the main cost of decoding.
 */
export const bytes =
  (lengthMax: number, lengthMin = 0): Shape<Uint8Array> =>
  (value, at) => {
    if (!(value instanceof Uint8Array) || value.length < lengthMin)
      return refuse(at, `${lengthMin}..${lengthMax} bytes`)
    return value.length <= lengthMax ? plain(value) : over(at, value.length, lengthMax)
  }

export const list =
  <T>(item: Shape<T>, lengthMax: number): Shape<T[]> =>
  (value, at, level) => {
    if (!Array.isArray(value)) return refuse(at, `a list of at most ${lengthMax}`)
    if (value.length > lengthMax) return over(at, value.length, lengthMax)
    return value.map((each, index) => item(each, `${at}.${index}`, level))
  }

/**
 * The shape of a list that is only informational. Unknown items are dropped, and so are all items after the first
 * `lengthMax`.
 */
export const looseList =
  <T>(item: Shape<T>, lengthMax: number): Shape<T[]> =>
  (value, at, level) => {
    if (!Array.isArray(value)) return refuse(at, 'a list')
    const items: T[] = []
    for (let index = 0; index < Math.min(value.length, lengthMax); index++) {
      try {
        items.push(item(value[index], `${at}.${index}`, level))
      } catch (error) {
        if (!isUnknown(error)) throw error
      }
    }
    return items
  }

/** A map with text keys. */
export const dictionary =
  <T>(item: Shape<T>, sizeMax: number, key: Shape<string> = text(256)): Shape<Record<string, T>> =>
  (value, at, level) => {
    if (!isPlain(value)) return refuse(at, 'a record')
    const pairs = Object.entries(value)
    if (pairs.length > sizeMax) return over(at, pairs.length, sizeMax)
    return Object.fromEntries(
      pairs.map(([name, each]) => [key(name, at), item(each, `${at}.${name}`, level)]),
    )
  }

export const optional =
  <T>(shape: Shape<T>): Shape<T | undefined> =>
  (value, at, level) =>
    value === undefined || value === null ? undefined : shape(value, at, level)

/**
 * Marks a field, or a kind of a `tagged` union, that was added with a feature. A reader below that feature level
 * ignores it.
 */
export const since =
  <T>(feature: number, shape: Shape<T>): Shape<T | undefined> =>
  (value, at, level = Infinity) =>
    level < feature ? undefined : shape(value, at, level)

export type Fields = Record<string, Shape<unknown>>
type OptionalKeys<F extends Fields> = { [K in keyof F]: undefined extends Of<F[K]> ? K : never }[keyof F]
export type RecordOf<F extends Fields> = { [K in Exclude<keyof F, OptionalKeys<F>>]: Of<F[K]> } & {
  [K in OptionalKeys<F>]?: Exclude<Of<F[K]>, undefined>
}

/** The shape of an object with the given fields. Unknown fields are dropped, and an absent `optional` field is left out. */
export function record<F extends Fields>(fields: F): Shape<RecordOf<F>> {
  const fill = fillerOf(fields)
  const shape: Shape<RecordOf<F>> = (value, at, level) => fill({}, value, at, level) as RecordOf<F>
  fillers.set(shape, fill)
  return shape
}

type FillRecord = (
  out: Record<string, unknown>,
  value: unknown,
  at: string,
  level: number | undefined,
) => object
/**
 * The function that fills in the fields of each record shape. `tagged` uses it to write a record's fields next to its
 * `kind` without a copy.
 */
const fillers = new WeakMap<Shape<unknown>, FillRecord>()

/**
 * Returns a function that validates a record's fields and writes them into an object. Every frame passes through it
 * twice, so the paths for error messages are prepared once for each shape.
 */
function fillerOf(fields: Fields): FillRecord {
  const rows = Object.entries(fields).map(([name, shape]) => ({ name, shape, path: `.${name}` }))
  return (out, value, at, level) => {
    if (!isPlain(value)) return refuse(at, 'a plain record')
    for (const { name, shape, path } of rows) {
      const checked = shape(Object.hasOwn(value, name) ? value[name] : undefined, at + path, level)
      if (checked !== undefined) out[name] = checked
    }
    return out
  }
}

type Variants = Record<string, Shape<object | undefined>>
type TaggedOf<V extends Variants> = { [K in keyof V]: { kind: K } & Exclude<Of<V[K]>, undefined> }[keyof V]

/** A union told apart by `kind`: the keys of `variants` are the kinds. */
export function tagged<V extends Variants>(variants: V): Shape<TaggedOf<V>> {
  const rows = new Map(
    Object.entries(variants).map(([kind, shape]) => [kind, { shape, fill: fillers.get(shape) }]),
  )
  const other = (at: string, kind: unknown): never =>
    typeof kind === 'string' ? unknown(at, kind) : refuse(`${at}.kind`, Object.keys(variants).join(' | '))
  return (value, at, level) => {
    const kind = (value as { kind?: unknown } | null | undefined)?.kind
    const row = typeof kind === 'string' ? rows.get(kind) : undefined
    if (row === undefined) return other(at, kind)
    const { shape, fill } = row
    if (fill !== undefined) return fill({ kind }, value, at, level) as TaggedOf<V>
    const read = shape(value, at, level)
    // This `kind` of the union is newer than the reader's feature level, so it counts as unknown.
    if (read === undefined) return other(at, kind)
    return { kind, ...read } as TaggedOf<V>
  }
}

const plain = (value: Uint8Array): Uint8Array =>
  value.constructor === Uint8Array ? value : new Uint8Array(value.buffer, value.byteOffset, value.byteLength)

function isPlain(value: unknown): value is Record<string, unknown> {
  return value !== null && typeof value === 'object' && Object.getPrototypeOf(value) === Object.prototype
}
