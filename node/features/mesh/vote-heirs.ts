/** Predicts for a dry run whether votes can be handed over. The real command tries that, and waits for it. */
import type { PeerId } from '../../../protocols/ids.ts'
import { peersOfSite } from '../../state/mesh.ts'
import { isTrusted } from '../../state/access/site-rights.ts'
import { isHostLost } from '../../toolkit/lookup.ts'
import type { Context } from './context.ts'

export const NO_HEIR = 'all peers that could take them over are drained, or do not answer'

/** Returns whether a peer that is not among `leaving` could vote in the mesh's group, or in the group of `site`. */
export function hasVoteHeir(context: Context, leaving: readonly PeerId[], site?: string): boolean {
  const { state } = context.agreement.mesh
  const members =
    site === undefined
      ? Object.keys(state.peers).filter((id) => isTrusted(state, id))
      : peersOfSite(state, site)
  return members.some((id) => !leaving.includes(id) && !state.peers[id]?.draining && !isHostLost(context, id))
}
