/**
 * The type of checkers. A checker is a row with an id from the check-list (docs/internals/testing.md). It is told what changed,
 * reads the true state, and throws a Violation at the first instant at which its rule does not hold. The files group
 * the rows by subject, and rows.ts lists them all.
 */
import type { Message } from '../../../protocols/raft/messages.ts'
import type { Entry, Recovered } from '../../../protocols/raft/types.ts'
import { Violation } from '../../scenario.ts'
import type { Healing } from './liveness.ts'
import type { MemberView } from './member-view.ts'
import type { Scene } from './truth.ts'

export type Hooks = {
  /** Called when a member's role, term or leader has changed. */
  role?(m: MemberView): void
  /** Called when a member's term or vote has changed, with the message that caused the change, if any. */
  ballot?(m: MemberView, message: Message | undefined): void
  /** The entries from index `from` on changed. */
  log?(m: MemberView, from: number): void
  /** The commit index moved. `newEntries`: entries that no member had committed before. */
  commit?(m: MemberView, newEntries: readonly Entry[]): void
  /** Entries were handed out to be applied, or the configuration changed. */
  applying?(m: MemberView): void
  snapshot?(m: MemberView): void
  /** The state machine has applied `entry`, or was replaced by a snapshot. */
  applied?(m: MemberView, entry: Entry | undefined): void
  sent?(m: MemberView, message: Message): void
  restarted?(m: MemberView, recovered: Recovered | undefined): void
  /** All effects of an event are performed. */
  performed?(m: MemberView): void
  /** Called when a read is answered. `committed` is the group's commit index at the time when the read was requested. */
  answers?(m: MemberView, committed: number): void
  /** Checks all members together. It is called after commits, elections and faults. */
  full?(): void
  /** Called after the faults have ended, while the group has not fully recovered. */
  healing?(look: Healing): void
}

export type Checker = {
  readonly id: string
  readonly name: string
  readonly what: string
  make(scene: Scene, broken: (what: string) => never): Hooks
}

export const broken =
  ({ id, name }: Pick<Checker, 'id' | 'name'>) =>
  (what: string): never => {
    throw new Violation(`${id} ${name}`, what)
  }

export const isSame = (a: Entry, b: Entry): boolean =>
  a === b || (a.term === b.term && a.kind === b.kind && Buffer.compare(a.data, b.data) === 0)

export const entryAt = ({ raft: { log } }: MemberView, index: number): Entry | undefined =>
  log.entries[index - log.base.index - 1]

export const isChange = ({ kind }: Entry): boolean => kind === 'configuration'
