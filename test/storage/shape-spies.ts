/** Stands in for protocols/shape.ts and codec.ts: notes each codec, and how to draw a value of each shape with all its optional fields. */
import { type Codec, codec as realCodec } from '../../protocols/codec.ts'
import * as real from '../../protocols/shape.ts'
import { fc } from '../properties.ts'

export * from '../../protocols/codec.ts'
export * from '../../protocols/shape.ts'

type Shape = real.Shape<unknown>
type Values = fc.Arbitrary<unknown>

export const CODECS: { codec: Codec<unknown>; shape: Shape; caller: string }[] = []
const draws = new Map<Shape, () => Values>([[real.boolean, fc.boolean]])

const records = new Set<Shape>()
export const isRecord = (shape: Shape): boolean => records.has(shape)

/** For shapes that are plain functions. */
const SAMPLES = [1, [1, 1, 1, 1], 'a', '{}', '{"name":"a"}']

export function valuesOf(shape: Shape): Values {
  const drawn = draws.get(shape)?.()
  if (drawn !== undefined) return drawn
  const samples = SAMPLES.filter((value) => fits(shape, value))
  if (samples.length === 0) throw new Error(`SAMPLES needs a value for ${String(shape)}`)
  return fc.constantFrom(...samples)
}

function fits(shape: Shape, value: unknown): boolean {
  try {
    shape(value, 'sample')
    return true
  } catch {
    return false
  }
}

export function codec(name: string, shape: Shape, bytesMax?: number): Codec<unknown> {
  const made = realCodec(name, shape, bytesMax)
  CODECS.push({ codec: made, shape, caller: new Error().stack?.split('\n')[2] ?? '' })
  return made
}

const spy =
  <A extends unknown[]>(make: (...args: A) => Shape, draw: (...args: NoInfer<A>) => Values) =>
  (...args: A): Shape => {
    const shape = make(...args)
    draws.set(shape, () => draw(...args))
    if (Object.is(make, real.record)) records.add(shape)
    return shape
  }

const between = (min: number, max: number): Values => fc.constantFrom(min, max)
const some = (item: Shape, max: number): Values =>
  fc.array(valuesOf(item), { minLength: 1, maxLength: Math.min(2, max) })

export const integer = spy(real.integer, between)
export const number = spy(real.number, between)
export const text = spy(real.text, (maxLength, minLength = 1) => fc.string({ minLength, maxLength }))
export const bytes = spy(real.bytes, (maxLength, minLength = 0) => fc.uint8Array({ minLength, maxLength }))
export const matching = spy(real.matching, (pattern, _what) => fc.stringMatching(pattern))
export const oneOf = spy<string[]>(real.oneOf, (...values) => fc.constantFrom(...values))
export const list = spy(real.list<unknown>, some)
export const looseList = spy(real.looseList<unknown>, some)
export const optional = spy(real.optional<unknown>, valuesOf)
export const since = spy(real.since<unknown>, (_, shape) => valuesOf(shape))
export const dictionary = spy(real.dictionary<unknown>, (item, _, key?) =>
  fc
    .tuple(key ? valuesOf(key) : fc.constant('key'), valuesOf(item))
    .map(([name, value]) => ({ [String(name)]: value })),
)
export const record = spy(real.record<real.Fields>, (fields) =>
  fc.record(Object.fromEntries(Object.entries(fields).map(([name, shape]) => [name, valuesOf(shape)])), {
    noNullPrototype: true,
  }),
)
export const tagged = spy(real.tagged<Record<string, real.Shape<object>>>, (variants) =>
  fc.oneof(
    ...Object.entries(variants).map(([kind, shape]) =>
      valuesOf(shape).map((fields) => ({ ...(fields as object), kind })),
    ),
  ),
)
