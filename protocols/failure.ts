/**
 * Encodes a failure for a peer of another version. `exact` has the failure, with codes in place of text, and the sender's
 * sentence. A receiver that does not know the code makes it NEWER, with that sentence. A peer of release 0.3.0 sends some
 * failures without `exact`, as `code` and `detail` alone.
 */
import { codec } from './codec.ts'
import { RULES } from './error-rules.ts'
import { describeFailure, type Failure, nextStep } from './errors.ts'
import { failed, type Outcome } from './outcome.ts'
import { clipped, optional, record, text } from './shape.ts'

/** The longest JSON of a failure, which fits NO_HOST with a reason for each of 256 hosts. */
const DETAIL_LENGTH_MAX = 32 * 1024
const SENTENCE_LENGTH_MAX = 300

const said = { code: text(64), detail: text(DETAIL_LENGTH_MAX) }
const carried = codec(
  'failure',
  record({
    ...said,
    exact: optional(record({ ...said, sentence: clipped(1_024), next: clipped(1_024) })),
  }),
  DETAIL_LENGTH_MAX + 128,
)

export function encodeFailure(failure: Failure): Uint8Array {
  const { code } = failure
  const detail = JSON.stringify(failure)
  const sentence = describeFailure(failure)
  if (detail.length > DETAIL_LENGTH_MAX / 4)
    return encodeFailure({ code: 'INTERNAL', why: sentence.slice(0, SENTENCE_LENGTH_MAX) })
  return carried.encode({
    code,
    detail: '{}',
    exact: { code, detail, sentence, next: nextStep(failure) ?? '' },
  })
}

/** @throws GodwitError FRAME_INVALID or FRAME_TOO_LARGE */
export function decodeFailure(frame: Uint8Array): Failure {
  const { code, detail, exact } = carried.decode(frame)
  if (exact !== undefined) {
    const { code: of, sentence, next } = exact
    return readable(of, exact.detail) ?? { code: 'NEWER', of, sentence, next }
  }
  return (
    readable(code, detail) ?? { code: 'INTERNAL', why: `${code} ${detail}`.slice(0, SENTENCE_LENGTH_MAX) }
  )
}

/** Parses a failure. Returns undefined for an unknown code, and for details that the code's rule cannot print. */
function readable(code: string, detail: string): Failure | undefined {
  if (!Object.hasOwn(RULES, code)) return undefined
  try {
    const failure = { ...(JSON.parse(detail) as object), code } as Failure
    return typeof describeFailure(failure) === 'string' ? failure : undefined
  } catch {
    return undefined
  }
}

/** Converts the outcome of a proposal into JSON. A peer that does not know the code in `exact` reads `failure`. */
export function outcomeToJson(outcome: Outcome<unknown>): object {
  if (outcome.ok) return outcome
  const { failure: exact } = outcome
  const sentence = describeFailure(exact)
  return { ...failed({ code: 'NEWER', of: exact.code, sentence, next: nextStep(exact) ?? '' }), exact }
}

/** Parses the outcome of a proposal. Returns undefined if `value` is not an outcome. */
export function outcomeFromJson(value: unknown): Outcome<unknown> | undefined {
  const { ok: isOk, failure, exact } = (value ?? {}) as { ok?: unknown; failure?: unknown; exact?: unknown }
  if (typeof isOk !== 'boolean') return undefined
  if (isOk) return value as Outcome<unknown>
  const found = [exact, failure].flatMap((each) => {
    const { code } = (each ?? {}) as { code?: unknown }
    return typeof code === 'string' ? (readable(code, JSON.stringify(each)) ?? []) : []
  })
  return failed(found[0] ?? { code: 'INTERNAL', why: JSON.stringify(value).slice(0, SENTENCE_LENGTH_MAX) })
}
