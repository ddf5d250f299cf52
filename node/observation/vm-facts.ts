/** Derives the facts that lists show of a VM besides its record, and the totals of a site. */
import { type PeerId, ulidOfVm, type VmId } from '../../protocols/ids.ts'
import { timeOfUlid } from '../base/ulid.ts'
import type { SiteState } from '../state/site.ts'
import { reservedAt } from '../state/pair-status.ts'
import { agreedSpec } from '../state/vm-spec.ts'

type Stored = { readonly spec: string }

/** Returns the creation time in the VM's ULID, which comes from the clock of the peer that created the VM. */
export const createdAt = (vm: VmId): string => timeOfUlid(ulidOfVm(vm))

/**
 * Returns a site's CPUs and memory. The committed memory is what VMs, moves and reservations take up on its hosts, as
 * placement counts it (state/site.ts).
 */
export function totalsOf({ hosts, reservations, vms }: SiteState): {
  cpus: number
  memoryMiB: number
  memoryCommittedMiB: number
} {
  const all = Object.values(hosts)
  const committed = (vm: Stored, host: PeerId): number =>
    hosts[host] === undefined ? 0 : agreedSpec(vm).memoryMiB
  const sum = (each: readonly number[]): number => each.reduce((total, one) => total + one, 0)
  return {
    cpus: sum(all.map(({ cpus }) => cpus)),
    memoryMiB: sum(all.map(({ memoryMiB }) => memoryMiB)),
    memoryCommittedMiB:
      sum(
        Object.values(vms).map((vm) =>
          [vm.host, vm.move?.host, reservedAt(vm)].reduce(
            (all, host) => all + (host ? committed(vm, host) : 0),
            0,
          ),
        ),
      ) +
      sum(Object.values(reservations).map((each) => (each.lapsed === true ? 0 : committed(each, each.host)))),
  }
}

export function countBy<T>(all: readonly T[]): Map<T, number> {
  const counts = new Map<T, number>()
  for (const each of all) counts.set(each, (counts.get(each) ?? 0) + 1)
  return counts
}
