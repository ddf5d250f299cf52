/**
 * Every expected failure, as data. Each has one row in errors/, with its fields, its sentence, its exit status and its next
 * step. Bugs are assertions instead.
 */
import { RULES } from './error-rules.ts'
import type { Row } from './errors/row.ts'
import { spelled } from './wording/phrases.ts'

export type Code = keyof typeof RULES

/** The union of all failures. Each is a code with the fields that its row declares. */
export type Failure = { [C in Code]: Merged<{ code: C } & FieldsOf<C>> }[Code]

type FieldsOf<C extends Code> = NonNullable<(typeof RULES)[C]['fields']>

/** Turns an intersection into one object type, which the compiler can look up in a union by its code. */
type Merged<T> = { [K in keyof T]: T[K] }

const ruleOf = (failure: Failure): Row<object> => RULES[failure.code]

/** Returns one line for people that says what failed and why. */
export const describeFailure = (failure: Failure): string =>
  named(failure, ruleOf(failure).say(spelled(failure)))

/** Returns the next command to try, or undefined. */
export function nextStep(failure: Failure): string | undefined {
  const next = ruleOf(failure).next?.(spelled(failure))
  return next && named(failure, next)
}

/** Matches the words of a text that may be peer ids. */
export const PEER_IDS = /\b[1-9A-HJ-NP-Za-km-z]{16,64}\b/g

/**
 * Replaces peer ids by names in a failure's text. The fields of a failure keep the ids of peers, for programs. The
 * operator's peer adds their names (node/toolkit/peer-naming.ts).
 */
function named(failure: Failure, text: string): string {
  const { peerNames } = failure as { readonly peerNames?: Readonly<Record<string, unknown>> | null }
  if (!peerNames) return text
  return text.replaceAll(PEER_IDS, (id) => (typeof peerNames[id] === 'string' ? peerNames[id] : id))
}

export const exitOf = (failure: Failure): number => ruleOf(failure).exit

/** The only error class. Programs compare `failure.code`; the message may change. */
export class GodwitError extends Error {
  override readonly name = 'GodwitError'
  readonly failure: Failure

  constructor(failure: Failure, options?: { cause?: unknown }) {
    super(describeFailure(failure), options)
    this.failure = failure
  }
}

/** Converts a caught error into a failure. Anything but a GodwitError or a system error counts as a bug. */
export function failureOf(error: unknown): Failure {
  if (error instanceof GodwitError) return error.failure
  const code = (error as NodeJS.ErrnoException | undefined)?.code
  const path = (error as NodeJS.ErrnoException | undefined)?.path ?? 'a file'
  if (code === 'ENOSPC' || code === 'EDQUOT') return { code: 'DISK_FULL', path }
  if (typeof code === 'string' && /^E[A-Z]+$/.test(code))
    return { code: 'IO', path, why: String((error as Error).message).slice(0, 300) }
  return { code: 'INTERNAL', why: String(error instanceof Error ? error.message : error).slice(0, 300) }
}
