/**
 * Generates the JSON Schema of the documents, for editors. It is derived from the Zod schemas, and widened to accept
 * the other notations that people may write.
 */
import { z } from 'zod'
import { SPEC_ALIASES } from '../../vm/spec/spec-size.ts'
import { NAMED_KINDS, type KindName, KINDS } from './kinds.ts'

type Schema = z.core.JSONSchema.JSONSchema

const PLACEHOLDER: Schema = { type: 'string', pattern: String.raw`\$\{site\.` }

/**
 * Returns the JSON Schema of a kind of document, before it is widened to accept other notations. It targets draft 7,
 * which all editors support.
 */
export const keysOf = (kind: KindName): Schema =>
  z.toJSONSchema(KINDS[kind].schema, { io: 'input', target: 'draft-7' })

export function jsonSchemaOf(kind: KindName | undefined): Schema {
  const of = (name: KindName): Schema => {
    const { $schema: _, ...keys } = keysOf(name)
    return { title: `Godwit ${name}`, ...widened(keys, name === 'fleet') }
  }
  return {
    $schema: 'http://json-schema.org/draft-07/schema#',
    ...(kind === undefined ? { anyOf: NAMED_KINDS.map(of) } : of(kind)),
  }
}

function widened(schema: Schema, isTemplate: boolean, key = ''): Schema {
  const { additionalProperties: others, description, items, properties, type } = schema
  const inner = (each: unknown, name?: string): Schema => widened(each as Schema, isTemplate, name)
  const wide = {
    ...schema,
    // A string key also accepts numbers and booleans, because `port: 80` is read as the text that was typed.
    ...(type === 'string' && { type: ['string', 'number', 'boolean'] }),
    ...(items !== undefined && { items: inner(items) }),
    ...(typeof others === 'object' && { additionalProperties: inner(others) }),
    ...(properties && {
      properties: Object.fromEntries([
        ...sizeAliasesOf(schema),
        ...Object.entries(properties).map(([name, each]) => [name, inner(each, name)]),
      ]),
    }),
  } as Schema
  const either = (...forms: Schema[]): Schema => ({
    ...(description && { description }),
    anyOf: [...forms, PLACEHOLDER],
  })
  if (key === 'count') return either(wide, properties?.['min'] as Schema)
  return isTemplate && type !== 'object' && type !== 'array' ? either(wide) : wide
}

/** Returns the properties that take an object's sizes with a unit, such as `memory` for `memoryMiB`. */
export const sizeAliasesOf = ({ properties }: Schema): [string, Schema][] =>
  Object.entries(SPEC_ALIASES)
    .filter(([, stored]) => properties?.[stored] !== undefined)
    .map(([alias]) => [alias, { type: ['string', 'integer'], description: 'a size with its unit: 2GiB' }])
