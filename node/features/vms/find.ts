/** Answers a peer that looks for a VM and its twins at this site (node/toolkit/resolver.ts). */
import type { VmId } from '../../../protocols/ids.ts'
import { VM_ID } from '../../rpc/operations/row.ts'
import { generationOf, silentIn } from '../../state/recovery.ts'
import type { SiteVm } from '../../state/site.ts'
import { find, nameOfPeer } from '../../toolkit/lookup.ts'
import { isClaimed } from '../../toolkit/machine-claims.ts'
import { catchUpBriefly } from '../../toolkit/resolver.ts'
import { isSameMachine } from '../../vm/twins.ts'
import type { Context, Handlers } from './context.ts'
import { isLostAtHost } from './list.ts'
import { twinsHere } from './twin-boots.ts'

export const VM_SEARCH = {
  *'vm.find'(context, { params: { name: typed } }) {
    const { siteName: site } = context.config.identity
    const isCurrent = yield* catchUpBriefly(context, 'site')
    const { state } = context.agreement.site
    const vms = Object.values(state.vms).map((vm) => ({ ...vm, site }))
    const told = (vm: SiteVm) => {
      const { host, id, name, wanted } = vm
      return { host, id, name, site, isActive: wanted === 'running' && !isLostAtHost(context, vm) }
    }
    const found = find('vm', typed, vms, site)
    const machine = VM_ID.test(typed) && {
      twins: vms.filter(({ id }) => isSameMachine(id, typed)).map(told),
      deleted: (state.tombstones ?? []).map(({ vm }) => vm).filter((id) => isSameMachine(id, typed)),
      ...unheardHost(context, typed),
    }
    return { ...(found.ok && { vm: told(found.value) }), ...machine, isStale: !isCurrent }
  },

  'vm.claimed': (context, { params: { name } }) => ({
    isClaimed: isClaimed(context, name),
    twins: twinsHere(context, name),
  }),
} satisfies Handlers

/**
 * Returns a host that has not reported its VMs since a recovery of the site's log. The VM may run there, because the
 * recovered log may have lost the entry that restored it. No host is named if the VM was deleted after the recovery,
 * because the operator has then declared it gone.
 */
function unheardHost(context: Context, vm: VmId): { unheard: string } | undefined {
  const { mesh, site } = context.agreement
  const host = silentIn(site.state).find((id) => mesh.state.peers[id] !== undefined)
  const isGivenUp = site.state.tombstones?.some(
    ({ epoch, vm: id }) => isSameMachine(id, vm) && epoch[2] === generationOf(site.state),
  )
  return host === undefined || isGivenUp === true ? undefined : { unheard: nameOfPeer(context, host) }
}
