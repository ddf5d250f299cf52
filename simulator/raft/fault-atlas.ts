/**
 * Decides which logs a fault may destroy without losing committed data. A lost log counts as a voter that never votes
 * again: in every configuration that is or may come into force, both the incoming and the outgoing voters must keep a
 * majority.
 */
import { decodeChange } from '../../protocols/raft/configuration.ts'
import { changed } from '../../protocols/raft/confchange.ts'
import type { MemberId } from '../../protocols/raft/member.ts'
import type { Configuration, Entry } from '../../protocols/raft/types.ts'
import type { Member } from './member.ts'

/**
 * Every configuration that a member has, would have if its whole log were committed, or would have after a restart
 * with an older commit index.
 */
export function configurations(members: Iterable<Member>): Configuration[] {
  const found = new Set<Configuration>()
  for (const { raft, durable, gone } of members) {
    if (gone) continue
    for (const each of made(raft.configuration, raft.log.entries, raft.log.applying, raft.log.applying))
      found.add(each)
    const { snapshot, entries, hardState } = durable
    for (const each of made(snapshot.configuration, entries, snapshot.index, hardState.commit))
      found.add(each)
  }
  return [...found]
}

/**
 * Applies the entries after `index` to the configuration `from`. Returns the configuration as of `commit`, and each
 * later configuration.
 */
function made(
  from: Configuration,
  entries: readonly Entry[],
  index: number,
  commit: number,
): Configuration[] {
  let last = from
  const open: Configuration[] = []
  for (const entry of entries) {
    if (entry.kind !== 'configuration' || entry.index <= index) continue
    if (entry.index > commit) open.push(last)
    const outcome = changed(last, decodeChange(entry.data))
    if ('configuration' in outcome) last = outcome.configuration
  }
  return [...open, last]
}

/** Returns whether the members that pass `able` are a majority of both the incoming and the outgoing voters. */
export function hasQuorum(
  { voters, votersOutgoing }: Configuration,
  able: (id: MemberId) => boolean,
): boolean {
  return [voters, votersOutgoing].every(
    (half) => half.length === 0 || half.filter(able).length > Math.floor(half.length / 2),
  )
}
