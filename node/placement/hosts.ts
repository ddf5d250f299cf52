/** The hosts of a site and a VM, as placement takes them. */
import { demandOf, hostLoads } from '../state/capacity.ts'
import type { SiteState, SiteVm } from '../state/site.ts'
import type { Host, PlaceRequest } from './filters.ts'

export const hostsForPlacement = (state: SiteState): Host[] =>
  hostLoads(state).map((host) => ({ ...host, available: true, why: '' }))

export const requestOf = (vm: { name?: string; spec: string; disks: SiteVm['disks'] }): PlaceRequest => ({
  ...demandOf(vm),
  vm: vm.name ?? '',
  spec: vm.spec,
})
