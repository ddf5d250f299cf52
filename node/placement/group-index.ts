/** Finds the members of a placement group without reading the specs of all VMs of a site each time. */
import type { SiteState, SiteVm } from '../state/site.ts'
import { tiesOf } from '../state/ties.ts'
import type { Tie } from '../vm/placement-rules.ts'

type Index = ReadonlyMap<string, SiteVm[]>

const made = new WeakMap<SiteState['vms'], { all: SiteVm[]; specs: string[]; index: Index }>()

/**
 * Returns the site's VMs by placement group, from a cache. The state machine changes its records in place, so the cache
 * is validated by comparing each record and spec.
 */
export function vmsByGroup({ vms }: SiteState): Index {
  const all = Object.values(vms)
  const last = made.get(vms)
  if (
    last?.all.length === all.length &&
    all.every((vm, at) => vm === last.all[at] && vm.spec === last.specs[at])
  )
    return last.index
  const index = byGroup(all)
  made.set(vms, { all, specs: all.map(({ spec }) => spec), index })
  return index
}

/**
 * Returns at least the VMs that `together` binds, directly or transitively, to a VM with the `apart` and `together`
 * rules in `ties`, and all VMs that share a placement group with any of them.
 */
export function vmsAround(site: SiteState, ties: readonly Tie[]): SiteVm[] {
  const index = vmsByGroup(site)
  const bonds = new Set<string>()
  const groups = new Set<string>()
  const add = ({ group, kind }: Tie): void => {
    groups.add(group)
    if (kind === 'together') bonds.add(group)
  }
  ties.forEach(add)
  for (const group of bonds) index.get(group)?.flatMap(tiesOf).forEach(add)
  return [...new Set([...groups].flatMap((group) => index.get(group) ?? []))]
}

/** Groups VMs by the `group` of their `apart` and `together` rules, regardless of each rule's `kind` and `by`. */
export function byGroup<Vm extends { readonly spec: string }>(vms: readonly Vm[]): Map<string, Vm[]> {
  const groups = new Map<string, Vm[]>()
  for (const vm of vms)
    for (const { group } of tiesOf(vm)) {
      const members = groups.get(group)
      if (members === undefined) groups.set(group, [vm])
      else if (members.at(-1) !== vm) members.push(vm)
    }
  return groups
}
