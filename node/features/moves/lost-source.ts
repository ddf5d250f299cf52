/**
 * Cancels the move of a VM whose host is lost, for a forced failover or deletion.
 *
 * Invariant: the site's mark is cleared only after the mesh's log has committed the cancel. So the destination never takes the VM
 * afterwards, whatever a source that was only cut off still offers.
 */
import { TRANSITIONS } from '../../../protocols/features.ts'
import { type Done, failed, ok } from '../../../protocols/outcome.ts'
import { isUnheard, onlyIn } from '../../state/recovery.ts'
import type { SiteVm } from '../../state/site.ts'
import type { Context } from '../../toolkit/context.ts'
import { isHostLost } from '../vms/list.ts'
import { waitingFor } from '../../toolkit/old/bridge.ts'

const WHY = 'its source is lost'

/** Fails with MOVE_TAKEN if the destination was first. */
export function cancelForLostSourceCb(context: Context, vm: SiteVm, done: Done<unknown>): void {
  const { agreement, config } = context
  const { mesh, site } = agreement
  const { epoch, id, move } = vm
  if (!isHostLost(context, vm.host)) return done(ok(undefined))
  if (move === undefined) withdrawIntent(context, vm)
  // The entry of the failover or the deletion itself ends a move to a host of this site.
  if (move === undefined || site.state.hosts[move.host] !== undefined) return done(ok(undefined))
  const lacking = site.lacks(TRANSITIONS) ?? mesh.lacks(TRANSITIONS)
  if (lacking !== undefined) return done(failed(lacking))
  // Only the source knows in which generation it has offered the VM, so the cancels name none.
  const terms = { m: move.m, vm: id, epoch, why: WHY, host: move.host }
  const unmark = (force = false): void =>
    agreement.proposeSite({ kind: 'vm-move-cancel', ...terms, force, ...onlyIn(site, 0) }, done)
  // The destination was a host of this site, and has been removed. After a recovery it can never report whether it took the VM.
  if (move.to === config.identity.site) return unmark(isUnheard(site.state, move.host))
  agreement.proposeMesh({ kind: 'move-cancel', ...terms, ...onlyIn(mesh, 0) }, (cancelled) =>
    cancelled.ok ? unmark() : done(cancelled),
  )
}

/** An intent without a mark would refuse later moves. No offer precedes the mark, so the command need not wait for the mesh. */
function withdrawIntent({ agreement }: Context, { host, id }: SiteVm): void {
  const { mesh } = agreement
  const intent = mesh.state.moves[id]
  if (intent?.state !== 'intended' || intent.source !== host || mesh.level < TRANSITIONS) return
  const { epoch, m } = intent
  agreement.proposeMesh({ kind: 'move-cancel', m, vm: id, epoch, why: WHY, ...onlyIn(mesh, 0) }, () => {})
}

export const cancelForLostSource = waitingFor(cancelForLostSourceCb)
