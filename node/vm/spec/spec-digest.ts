/** Tells whether a spec is still the one that an operator has read. */
import { hash } from 'node:crypto'
import { withSortedKeys } from '../../../protocols/signatures.ts'

/** Returns the SHA-256 of a spec as `vm show` prints it. The order of keys does not affect the digest. */
export const digestOf = (spec: object): string => hash('sha256', JSON.stringify(spec, withSortedKeys))

/** Returns the start of that digest, which `vm show` gives to people and forms. */
export const shortDigestOf = (spec: object): string => digestOf(spec).slice(0, 12)
