/** Sums the memory that this host has promised, from which the common limit of its containers follows. */
import type { PeerId, VmId } from '../../protocols/ids.ts'
import type { HeldMemory } from '../drivers/driver.ts'
import { demandOf, reserveOf } from '../state/capacity.ts'
import { reservedAt } from '../state/pair-status.ts'
import type { SiteState } from '../state/site.ts'
import type { Vms } from './vms.ts'

/**
 * The site's log knows the standbys and the VMs that are on their way. The grants count too, because the log may be
 * behind after a boot, and a running guest may be larger than its next start.
 */
export function heldMemoryOf(
  self: PeerId,
  site: SiteState,
  vms: Pick<Vms, 'grants' | 'startedSpec'>,
): HeldMemory {
  const own = new Map<VmId, number>()
  const shared = new Map<VmId, number>()
  const count = (id: VmId, vm: { readonly spec: string }): void => {
    const all = reserveOf(vm) === undefined ? own : shared
    all.set(id, Math.max(all.get(id) ?? 0, demandOf(vm).memoryMiB))
  }
  for (const vm of Object.values(site.vms))
    if ([vm.host, vm.move?.host, reservedAt(vm)].includes(self)) count(vm.id, vm)
  for (const each of Object.values(site.reservations))
    if (each.host === self && !each.lapsed) count(each.vm, each)
  for (const grant of vms.grants()) {
    count(grant.vm, grant)
    const spec = vms.startedSpec(grant.vm)
    if (spec !== undefined && spec !== grant.spec) count(grant.vm, { spec })
  }
  const sum = (all: Map<VmId, number>): number => all.values().reduce((total, each) => total + each, 0)
  return { ownMiB: sum(own), reservedMiB: sum(shared), sharers: shared.size }
}
