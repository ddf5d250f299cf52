/** The envelope around every answer of the CLI and the status endpoint, and the one around a failure. */
import { RULES } from '../../../protocols/error-rules.ts'
import { describeFailure, exitOf, type Failure, nextStep } from '../../../protocols/errors.ts'
import { STALE_MS } from '../../../protocols/limits.ts'
import type { SCHEMA_VERSION } from '../../rpc/views.ts'

/** A copy, because views.ts loads zod, which the CLI does not need. The type keeps both equal. */
export const SCHEMA: typeof SCHEMA_VERSION = 1

export type Envelope = {
  readonly schema: typeof SCHEMA
  readonly kind: string
  readonly items?: readonly unknown[]
  readonly item?: unknown
  /** Only if more items follow: the value for `--page-token`. */
  readonly nextPageToken?: string
  readonly warnings: readonly string[]
  readonly asOf: string
  /** Age of its oldest value that came by gossip. */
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
  // Replicated state is stale without a leader, whatever its age.
  const stale = items.filter((item, at) => isStale(item) ?? (ages[at] ?? 0) > STALE_MS).length
  const warnings =
    stale === 0
      ? []
      : staleMs === 0
        ? [`the current state of ${stale} of ${items.length} is unknown`]
        : [
            `${list ? `${stale} of ${items.length} are` : 'parts of this are'} ${Math.ceil(staleMs / 1_000)} s old and may have changed`,
          ]
  return { schema: SCHEMA, kind, ...(list ? { items } : { item: answer }), warnings, asOf, staleMs }
}

export function errorEnvelope(failure: Failure, peer: string): ErrorEnvelope {
  const { code, ...details } = failure
  if (!Object.hasOwn(RULES, code)) {
    // The code of a newer peer.
    return { schema: SCHEMA, kind: 'error', code, exit: 1, message: code, peer, next: '', details }
  }
  const [exit, message, next] = [exitOf(failure), describeFailure(failure), nextStep(failure) ?? '']
  return { schema: SCHEMA, kind: 'error', code, exit, message, peer, next, details }
}

/** As the item says itself: what a large mesh reports every few minutes is not stale before the next report is due. */
function isStale(item: unknown): boolean | undefined {
  const { stale, vm } = (item ?? {}) as { stale?: unknown; vm?: { stale?: unknown } | string }
  const says = stale ?? (typeof vm === 'object' ? vm.stale : undefined)
  return typeof says === 'boolean' ? says : undefined
}

/** Of a view, or of the VM in `vm show`. */
function ageOf(item: unknown): number {
  const { ageMs, vm } = (item ?? {}) as { ageMs?: unknown; vm?: { ageMs?: unknown } | string }
  const age = ageMs ?? (typeof vm === 'object' ? vm.ageMs : 0)
  return typeof age === 'number' ? age : 0
}
