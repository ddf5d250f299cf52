/**
 * Cancels the move of a VM whose host is lost, for a forced failover or deletion.
 *
 * Invariant: the site's mark is cleared only after the mesh's log has committed the cancel. So the destination never takes the VM
 * afterwards, whatever a source that was only cut off still offers.
 */
import { TRANSITIONS } from '../../../protocols/features.ts'
import { refuseIf } from '../../../protocols/outcome.ts'
import { type Routine, spawn } from '../../base/routine.ts'
import { isUnheard, onlyIn } from '../../state/recovery.ts'
import type { SiteVm } from '../../state/site.ts'
import { proposeMesh, proposeSite } from '../../toolkit/logs.ts'
import { isHostLost } from '../../toolkit/lookup.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { heldBy } from '../../state/inventory.ts'
import type { Context } from './context.ts'

const WHY = 'its source is lost'

/** Fails with MOVE_TAKEN if the destination was first. */
export function* cancelForLostSource(context: Context, vm: SiteVm): Routine {
  const { agreement, config } = context
  const { mesh, site } = agreement
  const { epoch, id, move } = vm
  if (!isHostLost(context, vm.host)) return
  if (move === undefined) yield* spawn(withdrawIntent(context, vm))
  // The entry of the failover or the deletion itself ends a move to a host of this site.
  if (move === undefined || site.state.hosts[move.host] !== undefined) return
  refuseIf(site.lacks(TRANSITIONS) ?? mesh.lacks(TRANSITIONS))
  // Only the source knows in which generation it has offered the VM, so the cancels name none.
  const terms = { m: move.m, vm: id, epoch, why: WHY, host: move.host }
  const isInSite = move.to === config.identity.site
  if (!isInSite) yield* proposeMesh(context, { kind: 'move-cancel', ...terms, ...onlyIn(mesh, 0) })
  // A destination in this site has been removed. After a recovery it can never report whether it took the VM.
  const force = isInSite && isUnheard(site.state, move.host)
  yield* proposeSite(context, { kind: 'vm-move-cancel', ...terms, force, ...onlyIn(site, 0) })
}

/** An intent without a mark would refuse later moves. No offer precedes the mark, so the command need not wait for the mesh. */
function* withdrawIntent(context: Context, { host, id }: SiteVm): Routine {
  const { mesh } = context.agreement
  const intent = mesh.state.moves[id]
  if (intent?.state !== 'intended' || intent.source !== host || mesh.level < TRANSITIONS) return
  const { epoch, m } = intent
  yield* proposeMesh(context, { kind: 'move-cancel', m, vm: id, epoch, why: WHY, ...onlyIn(mesh, 0) })
}

/** The VMs of this site whose host is lost, and whose newest reachable data is their synchronous copy on `standby`. */
export const strandedAt = (context: Context, standby: PeerId): SiteVm[] =>
  heldBy(context.agreement.site.state, standby).copies.filter(
    ({ host, pair }) => pair?.copy !== undefined && isHostLost(context, host),
  )
