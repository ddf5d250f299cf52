/** Which moves a host takes part in, if it names signers or the source has no role here. Its site's log decides: other sites write the mesh's. */
import { compareEpochs } from '../../../../protocols/epoch.ts'
import type { PeerId, VmId } from '../../../../protocols/ids.ts'
import { homeOf, type MeshMove, takenEpoch } from '../../../state/mesh.ts'
import { hasRole } from '../../../state/site-rights.ts'
import type { Dependencies } from './outcome.ts'

type Move = { readonly m: string; readonly vm: VmId }

/** Whether this host, as a destination, listens to that peer. */
export function hearsSource(deps: Dependencies, from: PeerId, { m, vm }: Move): boolean {
  const { agreement, border, site } = deps
  const { state } = agreement.mesh
  const [move, theirs = site] = [state.moves[vm], state.peers[from]?.site]
  if (!border.isClosed && hasRole(state, theirs, 'operator', site)) return true
  if (theirs === site) return !border.disowns(from)
  if (move?.m === m && move.state === 'taken') return move.source === from && mayAdopt(deps, move)
  return homeOf(state, vm).site === theirs && isAwaited(deps, { m, vm }, deps.clock.wallMs())
}

/** For a move that the mesh's log has as taken. The host may have been off since, for longer than an invitation lasts. */
export function mayAdopt(deps: Dependencies, move: MeshMove): boolean {
  const { border, vms } = deps
  if (!border.isClosed || isAwaited(deps, move, 0)) return true
  const [epoch, grant] = [takenEpoch(move), vms.grantOf(move.vm)]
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
