/** The items of `diff -o json` and `apply -o json`. */
import type { ErrorEnvelope } from '../../endpoints/control/envelope.ts'

/** The result of planning or applying one document. */
export type Entry = {
  readonly kind: string
  readonly name: string
  /** The file and line of the document. */
  readonly source: string
  action: 'create' | 'update' | 'none' | 'unreachable' | 'failed'
  readonly differences: readonly Difference[]
  readonly notes: readonly string[]
  /** The keys of a stack's Compose file that are not carried over, although they change how a service behaves. */
  readonly leftOut?: readonly { readonly key: string; readonly why: string }[]
  error: ErrorEnvelope | null
  /** A digest of the live state of all documents together, for --check-index. */
  readonly checkIndex: number
}

export type Difference = {
  /**
   * Only a `change` is applied. `drift` was changed only in the mesh, a `conflict` was changed in both the mesh and the
   * file, and `skipped` cannot be applied yet.
   */
  readonly kind: 'change' | 'drift' | 'conflict' | 'skipped'
  readonly key: string
  /** The value in the mesh, or null if the key is absent. */
  readonly live: unknown
  readonly file: unknown
  /** The sites of a fleet at which this difference exists. */
  readonly sites?: readonly string[]
  /** Whether `file` is the value of the revision that the site has, because the fleet's files have changed since. */
  readonly isOfRevision?: boolean
  /** Whether the fleet's next update of the site replaces the site's own value. */
  readonly isReplaced?: boolean
}
