/**
 * Cancels the move of a VM whose host is lost, for a forced failover or deletion.
 *
 * Invariant: the site's log clears the VM's `move` field only after the mesh's log has committed the cancel. So the
 * destination never takes the VM afterwards, whatever a source that was only cut off still offers.
 */
import { type Routine, spawn } from '../../base/routine.ts'
import { isUnheard, onlyIn } from '../../state/recovery.ts'
import type { SiteVm } from '../../state/site.ts'
import { proposeMesh, proposeSite } from '../../toolkit/logs.ts'
import { isHostLost } from '../../toolkit/lookup.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { heldBy } from '../../state/inventory.ts'
import type { Context } from './context.ts'

const WHY = 'its source is lost'

/** Cancels a VM's move if its host is lost. Fails with MOVE_TAKEN if the destination has already taken the VM. */
export function* cancelForLostSource(context: Context, vm: SiteVm): Routine {
  const { agreement, config } = context
  const { mesh, site } = agreement
  const { epoch, id, move } = vm
  if (!isHostLost(context, vm.host)) return
  if (move === undefined) yield* spawn(withdrawIntent(context, vm))
  // A move to a host of this site needs no log entry that cancels it, because the log entry of the failover or deletion
  // ends it.
  if (move === undefined || site.state.hosts[move.host] !== undefined) return
  // Only the move's source knows in which generation of the log it has offered the VM to the destination, so the log
  // entries that cancel the move name no generation.
  const terms = { m: move.m, vm: id, epoch, why: WHY, host: move.host }
  const isInSite = move.to === config.identity.site
  if (!isInSite) yield* proposeMesh(context, { kind: 'move-cancel', ...terms, ...onlyIn(mesh, 0) })
  // If the move's destination is in this site, it must have been removed. After a recovery of the site's log it can
  // never report whether it became the VM's owner, so the move is cancelled by force.
  const force = isInSite && isUnheard(site.state, move.host)
  yield* proposeSite(context, { kind: 'vm-move-cancel', ...terms, force, ...onlyIn(site, 0) })
}

/**
 * Cancels a move that is in the mesh's log but not yet in the site's log, because it would block later moves. The
 * source makes no offer before the site's log has the move, so the caller need not wait for this cancel.
 */
function* withdrawIntent(context: Context, { host, id }: SiteVm): Routine {
  const { mesh } = context.agreement
  const intent = mesh.state.moves[id]
  if (intent?.state !== 'intended' || intent.source !== host) return
  const { epoch, m } = intent
  yield* proposeMesh(context, { kind: 'move-cancel', m, vm: id, epoch, why: WHY, ...onlyIn(mesh, 0) })
}

/**
 * Returns the VMs of this site whose host is lost, and whose newest reachable data is their synchronous copy on
 * `standby`.
 */
export const strandedAt = (context: Context, standby: PeerId): SiteVm[] =>
  heldBy(context.agreement.site.state, standby).copies.filter(
    ({ host, pair }) => pair?.copy !== undefined && isHostLost(context, host),
  )
