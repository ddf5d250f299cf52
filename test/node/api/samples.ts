/** Parameters for every operation, made from its schema: each option is there, and none has its default. */
import assert from 'node:assert/strict'
import { z } from 'zod'

type Json = z.core.JSONSchema.JSONSchema

export const ULID = '01JQ0000000000000000000000'
const TEXTS = [
  'x',
  ULID,
  'a'.repeat(64),
  `harbour1-${ULID}`,
  '2026-01-01T00:00:00Z',
  '/etc',
  'https://localhost',
  `sha256:${'a'.repeat(64)}`,
  '10.77.0.2',
  '10.77.0.0/16',
  `${'A'.repeat(43)}=`,
  `AAAAC3NzaC1lZDI1NTE5AAAAI${'A'.repeat(43)}:${'A'.repeat(86)}==`,
]
/** For what a schema does not look into. */
const NESTED = { list: [{ key: 'value', empty: {}, none: null }], map: { key: [1, [2]] } }

/** @param given Values for keys at any depth, where a schema asks more than it says. `undefined` leaves the key out. */
export function sampleOf(
  schema: z.ZodType,
  given: Readonly<Record<string, unknown>>,
): Record<string, unknown> {
  const make = (json: Json): unknown => {
    const [choice] = json.anyOf ?? json.oneOf ?? []
    if (choice !== undefined) return make({ ...choice, default: json.default })
    if (json.const !== undefined) return json.const
    if (json.enum !== undefined) return json.enum.findLast((each) => each !== json.default)
    const { items, prefixItems, properties } = json
    const [type] = [json.type].flat()
    if (type === 'boolean') return json.default !== true
    if (type === 'string') return textFor(json)
    if (type === 'integer' || type === 'number') return Math.ceil(Math.max(json.minimum ?? 0, 0)) + 1
    if (type === 'array') return (prefixItems ?? [items]).map((each) => make(each as Json))
    if (type !== 'object') return NESTED
    const fields = Object.entries(properties ?? { key: json.additionalProperties })
    return Object.fromEntries(
      fields
        .map(([key, each]) => [key, Object.hasOwn(given, key) ? given[key] : make(each as Json)])
        .filter(([, value]) => value !== undefined),
    )
  }
  return make(z.toJSONSchema(schema, { io: 'input', unrepresentable: 'any' })) as Record<string, unknown>
}

function textFor({ minLength = 0, pattern }: Json): string {
  const found = TEXTS.find((text) => new RegExp(pattern ?? '').test(text))
  assert(found !== undefined, `no sample matches ${pattern}: add one to TEXTS`)
  return found.padEnd(minLength, 'x')
}

/** Only what a schema requires. */
export function leastOf(schema: z.ZodType, given: Readonly<Record<string, unknown>>): object {
  const { required = [] } = z.toJSONSchema(schema, { io: 'input', unrepresentable: 'any' })
  return Object.fromEntries(Object.entries(sampleOf(schema, given)).filter(([key]) => required.includes(key)))
}
