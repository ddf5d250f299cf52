/** Makes the input of placement from a site's state. Every way to place a VM uses these, so a filter sees the same in each. */
import type { VmId } from '../../protocols/ids.ts'
import { demandOf, hostLoads } from '../state/capacity.ts'
import type { SiteState, SiteVm } from '../state/site.ts'
import type { Host, Logs, PlacedVm, PlaceRequest } from './filters.ts'
import { specOf } from '../vm/stored-spec.ts'

export const logsOf = ({
  mesh,
  site,
}: { readonly [Log in keyof Logs]: { readonly state: Logs[Log] } }): Logs => ({
  mesh: mesh.state,
  site: site.state,
})

/** @param vm The VM to place, if it exists. It is in no host's `vms`, and a reservation for an older move takes no room. */
export function hostsOf({ mesh, site }: Logs, vm: VmId = ''): Host[] {
  const { [vm]: _, ...reservations } = site.reservations
  const state = { ...site, reservations }
  const others = placedVms(state).filter(({ id }) => id !== vm)
  const placed = Map.groupBy(others, ({ host }) => host)
  const logs = { mesh, site: state }
  return hostLoads(state, vm).map((host) => ({
    ...host,
    logs,
    vms: placed.get(host.id) ?? [],
    available: true,
    why: '',
  }))
}

/** The site's VMs, and once more those that are on their way to one of its hosts. */
export function placedVms({ reservations, vms }: SiteState): PlacedVm[] {
  const all = Object.values(vms)
  return [
    ...all,
    ...all.flatMap((vm) => (vm.move === undefined ? [] : [{ ...vm, host: vm.move.host }])),
    ...Object.values(reservations).flatMap(({ vm: id, lapsed, ...rest }) =>
      lapsed === true ? [] : [{ ...rest, id, wanted: 'running' as const }],
    ),
  ]
}

/** `bytes`: the size of all disks, of a VM whose `disks` are not known here. */
export function requestOf(vm: {
  id?: VmId
  name: string
  spec: string
  disks?: SiteVm['disks']
  bytes?: number
}): PlaceRequest {
  const demand = demandOf(vm)
  return {
    ...demand,
    diskBytes: Math.max(demand.diskBytes, vm.bytes ?? 0),
    vm: vm.name,
    spec: vm.spec,
    id: vm.id,
    rules: specOf(vm).placement,
  }
}
