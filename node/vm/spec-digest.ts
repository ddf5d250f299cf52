/** Tells whether a spec is still the one that an operator has read. */
import { hash } from 'node:crypto'

/** Returns the SHA-256 of a spec as `vm show` prints it. The order of keys does not affect the digest. */
export const digestOf = (spec: object): string => hash('sha256', JSON.stringify(spec, sorted))

const sorted = (_: string, value: unknown): unknown =>
  typeof value === 'object' && value !== null && !Array.isArray(value)
    ? Object.fromEntries(Object.entries(value).toSorted(([a], [b]) => (a < b ? -1 : 1)))
    : value
