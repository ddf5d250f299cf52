/**
 * Makes the input of placement from a site's state. Every code path that places a VM uses these functions, so a filter
 * always sees the same input.
 */
import type { PeerId, VmId } from '../../protocols/ids.ts'
import { demandOf, hostLoads } from '../state/capacity.ts'
import type { SiteState, SiteVm } from '../state/site.ts'
import type { Host, Logs, PlacedVm, PlaceRequest } from './filters.ts'
import { specOf } from '../vm/spec/stored-spec.ts'
import { withExcess } from './memory-use.ts'

export const logsOf = ({
  mesh,
  site,
}: { readonly [Log in keyof Logs]: { readonly state: Logs[Log] } }): Logs => ({
  mesh: mesh.state,
  site: site.state,
})

/**
 * Returns the site's hosts as placement sees them.
 *
 * @param vm The VM to place, if it exists. It is in no host's `vms`, and its reservation for an older move takes no
 * capacity.
 */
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

/** Recomputes the hosts for another state of their site, keeping their availability. */
function within(hosts: readonly Host[], site: SiteState, vm: VmId): Host[] {
  const mesh = hosts[0]?.logs?.mesh
  const then = new Map(mesh && hostsOf({ mesh, site }, vm).map((host) => [host.id, host]))
  return hosts.map((host) => {
    const next = then.get(host.id)
    return next ? withExcess({ ...host, ...next, available: host.available, why: host.why }) : host
  })
}

/** A VM that is assumed to be on `host`. `bytes` is the size of all its disks, as for `requestOf`. */
export type Supposed = {
  readonly id: VmId
  readonly name: string
  readonly spec: string
  readonly host: PeerId
  readonly bytes?: number
  readonly wanted?: SiteVm['wanted']
}

/**
 * Returns the hosts as they would be if the VMs in `placed` were on their given hosts, and the VM `absent` were on
 * none.
 */
export function supposing(hosts: readonly Host[], placed: readonly Supposed[], absent: VmId): Host[] {
  const site = hosts[0]?.logs?.site
  return site === undefined ? [...hosts] : within(hosts, supposedIn(site, placed, absent), absent)
}

/** Returns the state of a site on which `supposing` bases its hosts. */
export function supposedIn(site: SiteState, placed: readonly Supposed[], absent: VmId = ''): SiteState {
  const vms = {} as SiteState['vms']
  const reservations = { ...site.reservations }
  for (const vm of Object.values(site.vms)) if (vm.id !== absent) vms[vm.id] = vm
  for (const { bytes = 0, host, id, name, spec, wanted = 'running' } of placed) {
    const disks = vms[id]?.disks ?? [{ image: '', bytes }]
    vms[id] = {
      id,
      name,
      spec,
      host,
      disks,
      wanted,
      epoch: [0, 0, 0, 0],
      kill: false,
      deleting: false,
    }
    delete reservations[id]
  }
  return { ...site, vms, reservations }
}

/**
 * Returns the site's VMs with their hosts. A VM that is moving to a host of the site gets an entry for that destination
 * too.
 */
export function placedVms({ reservations, vms }: SiteState): PlacedVm[] {
  const all = Object.values(vms)
  return [
    ...all,
    ...all.filter(({ move }) => move !== undefined).map((vm) => ({ ...vm, host: vm.move?.host ?? vm.host })),
    ...Object.values(reservations).flatMap(({ vm: id, lapsed, ...rest }) =>
      lapsed === true ? [] : [{ ...rest, id, wanted: 'running' as const }],
    ),
  ]
}

/** Makes the placement request for a VM. `bytes` is the size of all disks, for a VM whose `disks` are not known here. */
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
    devices: specOf(vm).devices,
    rules: specOf(vm).placement,
  }
}
