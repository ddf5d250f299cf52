/**
 * What a checker sees of a simulated Raft member: its Raft core, its disk, and both as they were after the previous
 * event.
 */
import type { MemberId } from '../../../protocols/raft/member.ts'
import type { Raft } from '../../../protocols/raft/raft.ts'
import type { Configuration, Entry, Role } from '../../../protocols/raft/types.ts'
import type { Durable } from '../disk.ts'

export type MemberView = {
  readonly id: MemberId
  readonly raft: Raft
  readonly durable: Durable
  /** Whether the member's log is lost for good. */
  readonly gone: boolean
  readonly host: { readonly up: boolean }
  /** The last applied index, and a hash over everything applied. */
  readonly machineIndex: number
  readonly digest: number
  /** The requests that the member has neither answered nor refused, by token. */
  readonly asked: ReadonlyMap<number, unknown>
  /** The number of messages received from other members since this member's term last changed. */
  readonly heardInTerm: number
  readonly before: Before
}

/** A Raft member's state after the previous simulated event. */
export type Before = {
  term: number
  vote: MemberId
  role: Role
  leader: MemberId
  commit: number
  applying: number
  applied: number
  configuration: Configuration
  snapshotIndex: number
  /**
   * The log's base index and entries after the previous event. The entries are the same objects as in the log, not
   * copies.
   */
  base: number
  entries: Entry[]
}

export function before({ raft }: Pick<MemberView, 'raft'>): Before {
  const { term, vote, role, leader, log, configuration, snapshot } = raft
  const { commit, applying, applied, base } = log
  return {
    term,
    vote,
    role,
    leader,
    commit,
    applying,
    applied,
    configuration,
    snapshotIndex: snapshot.index,
    base: base.index,
    entries: [...log.entries],
  }
}
