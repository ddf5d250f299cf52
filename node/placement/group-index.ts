/** Finds the members of a group without reading the specs of all VMs of a site each time. */
import type { SiteState, SiteVm } from '../state/site.ts'
import { tiesOf } from '../state/ties.ts'
import type { Tie } from '../vm/placement-rules.ts'

type Index = ReadonlyMap<string, SiteVm[]>

const made = new WeakMap<SiteState['vms'], { all: SiteVm[]; specs: string[]; index: Index }>()

/** The log changes its dictionary and its records in place, so they are compared with those of the last index. */
export function vmsByGroup({ vms }: SiteState): Index {
  const [all, last] = [Object.values(vms), made.get(vms)]
  if (
    last?.all.length === all.length &&
    all.every((vm, at) => vm === last.all[at] && vm.spec === last.specs[at])
  )
    return last.index
  const index = byGroup(all)
  made.set(vms, { all, specs: all.map(({ spec }) => spec), index })
  return index
}

/** At least the VMs that stay `together` with a VM of these ties, also by way of each other, and all that share a group with one of them. */
export function vmsAround(site: SiteState, ties: readonly Tie[]): SiteVm[] {
  const [index, bonds, groups] = [vmsByGroup(site), new Set<string>(), new Set<string>()]
  const add = ({ group, kind }: Tie): void => {
    groups.add(group)
    if (kind === 'together') bonds.add(group)
  }
  ties.forEach(add)
  for (const group of bonds) index.get(group)?.flatMap(tiesOf).forEach(add)
  return [...new Set([...groups].flatMap((group) => index.get(group) ?? []))]
}

/** By the `group` of their ties, whatever the kind and the `by`. */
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
