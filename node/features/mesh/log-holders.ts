/** Finds the peers that have a site's log, when its hosts cannot tell: they are silent, or have joined after its voters were lost. */
import type { PeerId } from '../../../protocols/ids.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { votersOf } from '../../../protocols/raft/configuration.ts'
import { peerOf } from '../../../protocols/raft/member.ts'
import { compare } from '../../base/collections.ts'
import type { Answer } from '../../rpc/operations.ts'
import { askPeers } from '../../toolkit/old/ask-peers.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { suspend } from '../../base/routine.ts'

export type Keeper = NonNullable<Answer<'raft.kept'>['log']> & { readonly peer: PeerId }

export const LOG_KEEPERS = {
  'raft.kept'({ agreement, copies }, { params: { group }, done }) {
    const log = group === agreement.siteGroup ? agreement.site : copies.get(group)
    if (log === undefined) return done(ok({}))
    const voters = votersOf(log.status().configuration).map(peerOf)
    // A log with voters is not empty: its peer is starting, or has just founded the group.
    if (log.appliedIndex === 0)
      return done(voters.length === 0 ? ok({}) : failed({ code: 'NO_LEADER', group, afterMs: 0 }))
    done(ok({ log: { generation: log.generation, index: log.appliedIndex, voters } }))
  },
} satisfies HandlersCb

/**
 * The peer with the newest log comes first, and it is the same one wherever this is asked. A peer of an older version does not know the
 * question, and counts as silent.
 */
export function findKeepersCb(
  context: Context,
  group: string,
  done: (keepers: Keeper[], silent: PeerId[]) => void,
): void {
  askPeers(context, 'raft.kept', { group }, undefined, ({ answers }) => {
    const keepers = [...answers].flatMap(([peer, { log }]) => (log ? { ...log, peer } : []))
    done(
      keepers.toSorted((a, b) => b.generation - a.generation || b.index - a.index || compare(a.peer, b.peer)),
      Object.keys(context.agreement.mesh.state.peers).filter((peer) => !answers.has(peer)),
    )
  })
}

export const findKeepers = (context: Context, group: string) =>
  suspend<{ keepers: Keeper[]; silent: PeerId[] }>((resume) =>
    findKeepersCb(context, group, (keepers, silent) => resume({ keepers, silent })),
  )
