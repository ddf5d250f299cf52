/**
 * Compare-and-set for commands that replace a value which their proposer has read and changed. Without it, two
 * concurrent commands would lose one change.
 */
import type { Failure } from '../../protocols/errors.ts'
import { CHECKED_CHANGES } from '../../protocols/features.ts'
import { optional, since, text } from '../../protocols/shape.ts'
import { digestOf } from '../vm/spec/spec-digest.ts'

const DIGITS = 16

/** The field of a compare-and-set command that holds a hash of the value that the proposer read. */
export const basis = since(CHECKED_CHANGES, optional(text(DIGITS)))

const shortDigest = (value: unknown): string => digestOf([value]).slice(0, DIGITS)

export const basedOn = ({ level }: { readonly level: number }, read: unknown): { basis?: string } =>
  level >= CHECKED_CHANGES ? { basis: shortDigest(read) } : {}

export function whyOutdated(what: string, expected: string | undefined, value: unknown): Failure | undefined {
  if (expected === undefined) return undefined
  const found = shortDigest(value)
  return found === expected ? undefined : { code: 'STALE', what, expected, found }
}
