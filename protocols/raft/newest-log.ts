/** The rule for the newest of several copies of a group's log. Every recovery, and all advice about one, goes by it. */
import { compare, type Position } from '../follow/messages.ts'

/** A `Copy` describes the log that one peer stores. `index` is its last entry that is known to be committed. */
type Copy = Position & {
  /** The last entry, committed or not. A recovery keeps most of the entries after `index`. */
  readonly lastIndex?: number | undefined
}

/**
 * Orders copies of a log, the newest first: by generation, then by committed entries, then by all entries. A caller may
 * prefer a peer for other reasons only among copies for which this returns 0.
 */
export const newestFirst = (a: Copy, b: Copy): number =>
  compare(b, a) || (b.lastIndex ?? b.index) - (a.lastIndex ?? a.index)
