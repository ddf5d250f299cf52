/**
 * Finds the peers that store a site's log, for when the site's hosts cannot tell because they are unreachable, or
 * joined after its voters were lost.
 */
import type { PeerId } from '../../../protocols/ids.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { votersOf } from '../../../protocols/raft/configuration.ts'
import { peerOf } from '../../../protocols/raft/member.ts'
import { newestFirst } from '../../../protocols/raft/newest-log.ts'
import { compare } from '../../base/collections.ts'
import { attempt, parallel, type Routine } from '../../base/routine.ts'
import type { Answer } from '../../rpc/operations.ts'
import { siteOfGroup } from '../../state/mesh.ts'
import { isTrusted } from '../../state/access/site-rights.ts'
import { ask } from '../../toolkit/ask.ts'
import type { Context, Handlers } from './context.ts'
import { hostStatus } from '../../observation/host-status.ts'

export type LogHolder = NonNullable<Answer<'raft.kept'>['log']> & { readonly peer: PeerId }

export const LOG_HOLDERS = {
  'raft.kept'({ agreement, copies }, { params: { group } }) {
    const log = group === agreement.siteGroup ? agreement.site : copies.get(group)
    if (log === undefined) return {}
    const { appliedIndex: index, generation } = log
    const { configuration, lastIndex } = log.status()
    const voters = votersOf(configuration).map(peerOf)
    if (index > 0) return { log: { generation, index, lastIndex, voters } }
    // A log with voters must not be reported as empty: this peer is starting, or has just founded the group.
    return voters.length === 0 ? {} : refuse({ code: 'NO_LEADER', group, afterMs: 0 })
  },
} satisfies Handlers

/**
 * Returns the peers that store a group's log, the peer with the newest log first. Among equal logs a host of the
 * group's site comes first. The order is the same on every peer.
 */
export function* findHolders(
  context: Context,
  group: string,
): Routine<{ holders: LogHolder[]; silent: PeerId[] }> {
  const answers = new Map<PeerId, Answer<'raft.kept'>>()
  yield* parallel(peersToAsk(context, group), function* (peer) {
    const answer = yield* attempt(ask(context, peer, 'raft.kept', { group }))
    if (answer.ok) answers.set(peer, answer.value)
  })
  const holders = [...answers].flatMap(([peer, { log }]) => (log ? { ...log, peer } : []))
  const { state } = context.agreement.mesh
  const isFar = ({ peer }: LogHolder): number => Number(state.peers[peer]?.site !== siteOfGroup(state, group))
  holders.sort((a, b) => newestFirst(a, b) || isFar(a) - isFar(b) || compare(a.peer, b.peer))
  const silent = Object.keys(state.peers).filter((peer) => !answers.has(peer))
  return { holders, silent }
}

/** Returns the silent peers that may have a site's log. Only trusted sites keep copies of other sites' logs. */
export function possibleHolders(
  { agreement: { mesh } }: Context,
  site: string,
  silent: readonly PeerId[],
): PeerId[] {
  return silent.filter((peer) => mesh.state.peers[peer]?.site === site || isTrusted(mesh.state, peer))
}

function peersToAsk(context: Context, group: string): PeerId[] {
  const { state } = context.agreement.mesh
  const { peer: self } = context.config.identity
  const reached = new Set([self, ...context.observation.liveness.reached()])
  return [...new Set([self, ...Object.keys(state.peers)])].filter((peer): boolean => {
    switch (hostStatus(context, peer)) {
      case 'serving':
      case 'unknown':
        return reached.has(peer)
      case 'asleep':
        // A host of the group's site may be awake, because a site without a leader cannot record that it has woken.
        return state.peers[peer]?.site === siteOfGroup(state, group)
      case 'removed':
        return false
    }
  })
}
