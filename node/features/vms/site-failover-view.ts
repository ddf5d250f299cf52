/** Corrects what the last report of a silent site says about the failover of a VM to another site. */
import type { VmView } from '../../rpc/views.ts'
import { homeOf } from '../../state/mesh.ts'
import { armedIn } from '../../state/site-leases.ts'
import type { Context } from './context.ts'

/**
 * Shows a VM as not armed if the mesh's log has disarmed it since a stale report of its site. An operator would
 * otherwise wait for a takeover that never comes.
 * @param site The id of the site that has reported the VM.
 */
export function withArmingByLog({ agreement: { mesh } }: Context, site: string, vm: VmView): VmView {
  if (!vm.stale || vm.siteFailover?.state !== 'armed' || mesh.freshness().stale) return vm
  // A takeover ends the arming too, but then the report has come true.
  if (armedIn(mesh.state, vm.id) !== undefined || homeOf(mesh.state, vm.id).site !== site) return vm
  const why = 'it was disarmed after the last report of its site'
  return { ...vm, siteFailover: { state: 'unarmed', at: vm.siteFailover.at, why } }
}
