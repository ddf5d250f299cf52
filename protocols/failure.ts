/**
 * Encodes a failure for a peer of any version. The first release gets a code and text that it knows. Later versions read `exact`:
 * the original failure, with codes in place of text. If they do not know its code, it becomes NEWER, with the sender's sentence.
 */
import { codec } from './codec.ts'
import { RULES } from './error-rules.ts'
import { type Code, describeFailure, type Failure, nextStep } from './errors.ts'
import { failed, type Outcome } from './outcome.ts'
import { clipped, optional, record, text } from './shape.ts'
import { spelled } from './phrases.ts'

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

/** The failure codes that Godwit's first release knows. */
const FIRST_CODES: ReadonlySet<Code> = new Set<Code>([
  ...(['FRAME_INVALID', 'FRAME_TOO_LARGE', 'PEER_UNREACHABLE', 'PEER_BUSY', 'TIMEOUT', 'USAGE'] as const),
  ...(['CONFIG_INVALID', 'SPEC_INVALID', 'NOT_FOUND', 'AMBIGUOUS', 'NAME_TAKEN', 'UNSUPPORTED'] as const),
  ...(['DATA_MISSING', 'DATA_EXISTS', 'DATA_FOREIGN', 'DATA_NEWER', 'DATA_LOCKED', 'DATA_LEFT'] as const),
  ...(['DATA_MISMATCH', 'DATA_CORRUPT', 'KEY_FILE', 'STORE_KEY', 'ADDRESS_IN_USE', 'TOOL_MISSING'] as const),
  ...(['DISK_FULL', 'IO', 'DAEMON_UNREACHABLE', 'STOPPING', 'CANCELLED', 'INTERNAL'] as const),
  ...(['TOKEN_REFUSED', 'NOT_ADMITTED', 'REMOVED', 'PEER_IN_USE', 'VOTES_HELD', 'RATE_LIMITED'] as const),
  ...(['NO_LEADER', 'NO_QUORUM', 'UNCERTAIN', 'NOT_LEADER', 'NOT_VOTER', 'PROPOSAL_DROPPED'] as const),
  ...([
    'OUTCOME_UNKNOWN',
    'SESSION_EXPIRED',
    'COMMAND_UNREADABLE',
    'FEATURE_OFF',
    'FEATURE_UNKNOWN',
    'STALE',
  ] as const),
  ...(['NO_HOST', 'BUSY', 'NOT_GRANTED', 'ILLEGAL_STATE', 'HYPERVISOR', 'MOVE_REFUSED'] as const),
  ...(['MOVE_CANCELLED', 'MOVE_TAKEN', 'IMAGE_INVALID', 'CHUNK_MISSING', 'CHUNK_CORRUPT', 'QUOTA'] as const),
  ...(['NOT_HELD', 'NO_SOURCE', 'FILE_UNCHOSEN', 'SOURCE_SILENT', 'SOURCE_REFUSED'] as const),
])

/** Converts a failure into a form that the first release understands. */
function plain(failure: Failure): Failure {
  if (FIRST_CODES.has(failure.code)) return spelled(failure)
  // Codes that the first release does not know become USAGE, whose text that release prints unchanged.
  const why = describeFailure(failure)
  const next = nextStep(failure)
  return { code: 'USAGE', why: why.slice(0, SENTENCE_LENGTH_MAX), ...(next !== undefined && { next }) }
}

export function encodeFailure(failure: Failure): Uint8Array {
  const detail = JSON.stringify(plain(failure))
  if (detail.length > DETAIL_LENGTH_MAX / 4)
    return encodeFailure({
      code: 'INTERNAL',
      why: describeFailure(failure).slice(0, SENTENCE_LENGTH_MAX),
    })
  const { code } = plain(failure)
  const whole = JSON.stringify(failure)
  if (whole === detail || whole.length > DETAIL_LENGTH_MAX / 4) return carried.encode({ code, detail })
  const sentence = describeFailure(failure)
  const exact = { code: failure.code, detail: whole, sentence, next: nextStep(failure) ?? '' }
  return carried.encode({ code, detail, exact })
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

/**
 * Converts an outcome into the JSON that a Raft group stores. The first release reads `failure`, and later releases
 * read `exact`.
 */
export const outcomeToJson = (outcome: Outcome<unknown>): object =>
  outcome.ok ? outcome : { ...failed(plain(outcome.failure)), exact: outcome.failure }

/** Parses an outcome that a Raft group has stored. Returns undefined if `value` is not an outcome. */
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
