/**
 * The true state of a group, whatever its members believe: the committed entries, who committed them, and the members.
 */
import type { Entry } from '../../../protocols/raft/types.ts'
import type { MemberView } from './member-view.ts'

export type Truth = {
  /** The committed entries, by index. */
  readonly committed: Map<number, Entry>
  /** For each index, the term of the leader that committed the entry. */
  readonly committedIn: Map<number, number>
  committedTo: number
  /** The number of snapshots that were received while an earlier snapshot was being written. */
  overlaps: number
}

export const newTruth = (): Truth => ({
  committed: new Map(),
  committedIn: new Map(),
  committedTo: 0,
  overlaps: 0,
})

/** Everything that a checker may read. */
export type Scene = { readonly truth: Truth; readonly members: () => readonly MemberView[] }
