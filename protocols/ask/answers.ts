/**
 * Encodes and decodes the JSON in requests between peers. An answer that cannot be encoded or decoded gives a failure,
 * not an exception.
 */
import { failureOf, GodwitError } from '../errors.ts'
import { whyUnbounded } from '../json-bounds.ts'
import { failed, ok, type Outcome } from '../outcome.ts'
import { answer } from './messages.ts'

export function encodeAnswer(value: unknown): Outcome<Uint8Array> {
  try {
    return ok(answer.encode({ json: JSON.stringify(value ?? null) }))
  } catch (error) {
    return failed(failureOf(error))
  }
}

export function decodeAnswer(frame: Uint8Array): Outcome<unknown> {
  try {
    return ok(parseJson(answer.decode(frame).json, 'answer.json'))
  } catch (error) {
    return failed(failureOf(error))
  }
}

/**
 * Parses JSON from a peer and checks its bounds. `at` names the field in the failure.
 * @throws GodwitError FRAME_INVALID
 */
export function parseJson(json: string, at: string, keysMax?: number): unknown {
  let value: unknown
  try {
    value = JSON.parse(json)
  } catch (cause) {
    throw new GodwitError({ code: 'FRAME_INVALID', at, expected: 'JSON' }, { cause })
  }
  const why = whyUnbounded(value, keysMax)
  if (why === undefined) return value
  throw new GodwitError({ code: 'FRAME_INVALID', at, expected: `within its bounds: it ${why}` })
}
