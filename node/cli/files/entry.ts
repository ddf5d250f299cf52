/** The items of `diff -o json` and `apply -o json`. */
import type { ErrorEnvelope } from '../../endpoints/control/envelope.ts'

/** Of one document. */
export type Entry = {
  readonly kind: string
  readonly name: string
  /** File and line. */
  readonly source: string
  action: 'create' | 'update' | 'none' | 'unreachable' | 'failed'
  readonly differences: readonly Difference[]
  readonly notes: readonly string[]
  error: ErrorEnvelope | null
  /** Of all documents together. */
  readonly checkIndex: number
}

export type Difference = {
  /** `drift`: changed in the mesh alone. `conflict`: on both sides. `skipped`: not possible yet. Only a `change` is applied. */
  readonly kind: 'change' | 'drift' | 'conflict' | 'skipped'
  readonly key: string
  /** Null: absent. */
  readonly live: unknown
  readonly file: unknown
  /** Of a fleet. */
  readonly sites?: readonly string[]
  /** Of a fleet whose files have changed: `file` is the value of the revision that the site has. */
  readonly isOfRevision?: boolean
  /** Of a fleet: the value of the site ends with its next update. */
  readonly isReplaced?: boolean
}
