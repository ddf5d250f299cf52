/**
 * Finds the removals that a recovery of the mesh's log has lost, by comparing the recovered state with the state of a
 * survivor. A saved snapshot, or the log of a host that was off, still has the members that were removed later.
 */
import { SAFE_DEFAULTS, WAYS_BACK } from '../../protocols/features.ts'
import type { PeerId } from '../../protocols/ids.ts'
import type { MeshCommand } from './mesh-machine.ts'
import type { MeshState } from './mesh.ts'

/** The state of a log that was replaced, with its replicated clock. */
export type ReplacedMesh = { readonly state: MeshState; readonly clockMs: number }

/**
 * Returns the commands that remove those peers, operators and viewer tokens again. A member that was admitted after the
 * survivor's knowledge stays, and so does `founder`, the peer that makes the recovery.
 */
export function lostRemovals(
  { clockMs, state: known }: ReplacedMesh,
  { level, state }: { readonly level: number; readonly state: MeshState },
  founder: PeerId,
): MeshCommand[] {
  const peers = Object.values(known.removed ?? {}).filter(({ atMs, id }) => {
    const peer = state.peers[id]
    return peer !== undefined && id !== founder && (peer.admitted?.atMs ?? 0) <= atMs
  })
  const operators = Object.values(state.operators ?? {}).filter(
    ({ id, sinceMs }) => known.operators?.[id] === undefined && sinceMs < clockMs,
  )
  const tokens = Object.values(state.viewerTokens ?? {}).filter(
    ({ id, isRevoked }) => !isRevoked && known.viewerTokens?.[id]?.isRevoked,
  )
  return [
    ...peers.map(({ atMs, id, isReplaced, isStolen, labels, orphans }): MeshCommand => ({
      kind: 'peer-remove',
      peer: id,
      nowMs: atMs,
      orphans,
      ...(labels && level >= WAYS_BACK && { labels }),
      ...(isStolen && level >= WAYS_BACK && { stolenMs: atMs }),
      ...(isReplaced && level >= SAFE_DEFAULTS && { isReplaced }),
    })),
    ...operators.map(({ id }): MeshCommand => ({ kind: 'operator-remove', operator: id })),
    ...tokens.map(({ id }): MeshCommand => ({ kind: 'viewer-token-revoke', id })),
  ]
}
