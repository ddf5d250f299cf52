/**
 * Decides which incoming moves a host accepts if it requires signed commands (has signers), or if the source's site has
 * no role at this site. The decision rests on this site's log, because other sites can write to the mesh's log.
 */
import { compareEpochs } from '../../../../protocols/epoch.ts'
import type { PeerId, VmId } from '../../../../protocols/ids.ts'
import { homeOf, type MeshMove, takenEpoch } from '../../../state/mesh.ts'
import { hasRole } from '../../../state/access/site-rights.ts'
import type { Dependencies } from './outcome.ts'

type Move = { readonly m: string; readonly vm: VmId }

/** Returns whether this host, as the destination of a move, accepts messages from the peer `from`. */
export function hearsSource(deps: Dependencies, from: PeerId, { m, vm }: Move): boolean {
  const { agreement, border, site } = deps
  const { state } = agreement.mesh
  const move = state.moves[vm]
  const theirs = state.peers[from]?.site ?? site
  if (!border.isClosed && hasRole(state, theirs, 'operator', site)) return true
  if (theirs === site) return !border.disowns(from)
  if (move?.m === m && move.state === 'taken') return move.source === from && mayAdopt(deps, move)
  return homeOf(state, vm).site === theirs && isAwaited(deps, { m, vm }, deps.meshTimeMs())
}

/**
 * Returns whether this host may adopt a VM that a move in the mesh's log has given to it. An expired invitation of the
 * VM into this site counts, because the host may have been off for longer than an invitation lasts.
 */
export function mayAdopt(deps: Dependencies, move: MeshMove): boolean {
  const { border, vms } = deps
  if (!border.isClosed || isAwaited(deps, move, 0)) return true
  const epoch = takenEpoch(move)
  const grant = vms.grantOf(move.vm)
  return vms.hasGivenUp(move.vm, epoch) || (grant !== undefined && compareEpochs(grant.epoch, epoch) >= 0)
}

function isAwaited({ agreement }: Dependencies, { m, vm }: Move, wallMs: number): boolean {
  const { invitations, reservations } = agreement.site.state
  const invitation = invitations?.[vm]
  return (
    reservations[vm]?.m === m ||
    (invitation !== undefined && !invitation.isUsed && wallMs <= invitation.untilMs)
  )
}
