/** Builds the JSON envelopes around the answers and failures of the CLI and the status endpoint. */
import { RULES } from '../../../protocols/error-rules.ts'
import { describeFailure, exitOf, type Failure, nextStep } from '../../../protocols/errors.ts'
import { STALE_MS } from '../../../protocols/limits.ts'
import type { SCHEMA_VERSION } from '../../rpc/views.ts'

/**
 * A copy of SCHEMA_VERSION, because importing views.ts would load zod, which the CLI does not need. The type keeps both
 * values equal.
 */
export const SCHEMA: typeof SCHEMA_VERSION = 1

export type Envelope = {
  readonly schema: typeof SCHEMA
  readonly kind: string
  readonly items?: readonly unknown[]
  readonly item?: unknown
  /** The value for `--page-token`. It is present only if more items follow. */
  readonly nextPageToken?: string
  readonly warnings: readonly string[]
  readonly asOf: string
  /** The age of the oldest value in the answer that came by gossip. */
  readonly staleMs: number
}

export type ErrorEnvelope = {
  readonly schema: typeof SCHEMA
  readonly kind: 'error'
  readonly code: string
  readonly exit: number
  readonly message: string
  /** The peer that answered; empty if none did. */
  readonly peer: string
  readonly next: string
  readonly details: Readonly<Record<string, unknown>>
}

export function envelope(kind: string, answer: unknown, asOf: string): Envelope {
  const list = Array.isArray(answer)
  const items: readonly unknown[] = list ? answer : [answer]
  const ages = items.map(ageOf)
  const staleMs = Math.max(0, ...ages)
  // An item's own `stale` flag takes precedence, because replicated state without a leader is stale at any age.
  const staleAges = ages.filter((age, at) => isStale(items[at]) ?? age > STALE_MS)
  const stale = staleAges.length
  const oldestMs = Math.max(0, ...staleAges)
  const warnings =
    stale === 0
      ? []
      : oldestMs === 0
        ? [`the current state of ${stale} of ${items.length} is unknown`]
        : [
            `${list ? `${stale} of ${items.length} are` : 'parts of this are'} ${Math.ceil(oldestMs / 1_000)} s old and may have changed`,
          ]
  return { schema: SCHEMA, kind, ...(list ? { items } : { item: answer }), warnings, asOf, staleMs }
}

export function errorEnvelope(failure: Failure, peer: string): ErrorEnvelope {
  const { code, ...details } = failure
  if (!Object.hasOwn(RULES, code)) {
    // An unknown code comes from a newer peer, so the code itself serves as the message.
    return { schema: SCHEMA, kind: 'error', code, exit: 1, message: code, peer, next: '', details }
  }
  const exit = exitOf(failure)
  const message = describeFailure(failure)
  const next = nextStep(failure) ?? ''
  return { schema: SCHEMA, kind: 'error', code, exit, message, peer, next, details }
}

/**
 * Returns an item's own `stale` flag, if it has one. Age alone can mislead: a large mesh reports every few minutes, and
 * a value is not stale before the next report is due.
 */
function isStale(item: unknown): boolean | undefined {
  const { stale, vm } = (item ?? {}) as { stale?: unknown; vm?: { stale?: unknown } | string }
  const says = stale ?? (typeof vm === 'object' ? vm.stale : undefined)
  return typeof says === 'boolean' ? says : undefined
}

/** Returns the `ageMs` of an item, or of the VM nested in the answer of `vm show`. */
function ageOf(item: unknown): number {
  const { ageMs, vm } = (item ?? {}) as { ageMs?: unknown; vm?: { ageMs?: unknown } | string }
  const age = ageMs ?? (typeof vm === 'object' ? vm.ageMs : 0)
  return typeof age === 'number' ? age : 0
}
