/** Describes the operations of `godwit/client` with JSON Schemas, from the tables by which a peer checks requests. */
import { z } from 'zod'
import { needsAdmin } from '../api/scopes/table.ts'
import { VERSION } from '../base/version.ts'
import { type Method, OPERATIONS } from '../rpc/operations.ts'
import { mayAsk } from '../rpc/roles.ts'
import type { Rights } from '../state/access/rights.ts'
import { sizeAliasesOf } from './files/schema.ts'

type Schema = z.core.JSONSchema.JSONSchema

type OperationSchema = {
  readonly changes: boolean
  /** The lowest role that may request the operation. */
  readonly role: Rights['role']
  /** Whether only the peer's own control socket serves the operation. */
  readonly localOnly: boolean
  readonly params: Schema
  readonly answer: Schema
}

type ApiSchema = {
  readonly version: string
  readonly operations: Readonly<Record<string, OperationSchema>>
}

export function apiSchema(): ApiSchema {
  const methods = (Object.keys(OPERATIONS) as Method[]).toSorted()
  return {
    version: VERSION,
    operations: Object.fromEntries(methods.map((method) => [method, describeOperation(method)])),
  }
}

function describeOperation(method: Method): OperationSchema {
  const { answer, changes, isLocal = false, params } = OPERATIONS[method]
  return {
    changes,
    role: roleFor(method),
    localOnly: isLocal,
    params: paramsSchema(params),
    answer: answerSchema(answer),
  }
}

function roleFor(method: Method): Rights['role'] {
  if (needsAdmin(method)) return 'admin'
  return mayAsk('viewer', method) ? 'viewer' : 'operator'
}

const paramsSchema = (params: z.ZodType): Schema =>
  z.toJSONSchema(params, {
    io: 'input',
    target: 'draft-7',
    override({ jsonSchema, zodSchema }) {
      simplifyPattern(jsonSchema)
      // A spec accepts `memory: 2GiB` through a preprocessing step, which Zod cannot describe.
      if (zodSchema instanceof z.ZodPipe && jsonSchema.properties !== undefined)
        jsonSchema.properties = { ...jsonSchema.properties, ...Object.fromEntries(sizeAliasesOf(jsonSchema)) }
    },
  })

const answerSchema = (answer: z.ZodType): Schema =>
  z.toJSONSchema(answer, {
    io: 'output',
    target: 'draft-7',
    // The answer of `guest.connect` is a stream of bytes, which has no JSON Schema.
    unrepresentable: 'any',
    override({ jsonSchema }) {
      simplifyPattern(jsonSchema)
      // A newer peer may add fields, and a program that validates its answers must keep working.
      if (jsonSchema.additionalProperties === false) delete jsonSchema.additionalProperties
    },
  })

/** Spells out the control characters within a character class, because validators in Python know no `\p{Cc}`. */
function simplifyPattern(schema: Schema): void {
  if (schema.pattern !== undefined)
    schema.pattern = schema.pattern.replaceAll(String.raw`\p{Cc}`, String.raw`\x00-\x1f\x7f-\x9f`)
}
