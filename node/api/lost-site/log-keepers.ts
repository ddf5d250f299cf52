/** Finds the peers that have a site's log, when its hosts cannot tell: they are silent, or have joined after its voters were lost. */
import type { PeerId } from '../../../protocols/ids.ts'
import { ok } from '../../../protocols/outcome.ts'
import { votersOf } from '../../../protocols/raft/configuration.ts'
import { peerOf } from '../../../protocols/raft/member.ts'
import type { Answer } from '../../rpc/operations.ts'
import { askPeers } from '../ask-peers.ts'
import type { Context, Handlers } from '../context.ts'

export type Keeper = NonNullable<Answer<'raft.kept'>['log']> & { readonly peer: PeerId }

export const LOG_KEEPERS = {
  'raft.kept'({ agreement, copies }, { params: { group }, done }) {
    const log = group === agreement.siteGroup ? agreement.site : copies.get(group)
    if (log === undefined || log.appliedIndex === 0) return done(ok({}))
    const voters = votersOf(log.status().configuration).map(peerOf)
    done(ok({ log: { generation: log.generation, index: log.appliedIndex, voters } }))
  },
} satisfies Handlers

/** The peer with the newest log comes first. A peer of an older version does not know the question, and is left out. */
export function findKeepers(context: Context, group: string, done: (keepers: Keeper[]) => void): void {
  askPeers(context, 'raft.kept', { group }, undefined, ({ answers }) => {
    const keepers = [...answers].flatMap(([peer, { log }]) => (log ? { ...log, peer } : []))
    done(keepers.toSorted((a, b) => b.generation - a.generation || b.index - a.index))
  })
}
