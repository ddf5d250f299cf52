/**
 * What each host holds according to its site's log. node/api/inventory/ adds what only the host knows, and
 * node/placement/start-needs.ts has what a start needs. State machines read `vmsNeeding`, so a change of its result needs a feature level.
 */
import type { PeerId } from '../../protocols/ids.ts'
import { standbyOf } from './pairs.ts'
import type { SiteState, SiteVm } from './site.ts'
import { volumesOn } from './volumes.ts'

type Held = {
  /** The VMs whose disks it has. */
  readonly vms: readonly SiteVm[]
  /** The VMs that move to it inside the site. */
  readonly arriving: readonly SiteVm[]
  /** The VMs whose synchronous copy it has. */
  readonly copies: readonly SiteVm[]
  /** The free volumes whose images it keeps. */
  readonly volumes: readonly string[]
  /** The volumes that are still among the disks of a VM which was taken from it by force. */
  readonly lostVolumes: readonly string[]
}

export function heldBy(site: SiteState, host: PeerId): Held {
  const all = Object.values(site.vms)
  return {
    vms: all.filter((vm) => vm.host === host),
    arriving: all.filter((vm) => vm.move?.host === host),
    copies: all.filter((vm) => standbyOf(vm) === host),
    volumes: volumesOn(site, host),
    lostVolumes: (site.volumes ?? []).flatMap((each) =>
      each.host === host && each.lostWith ? each.name : [],
    ),
  }
}

/** Names of the VMs that are on a host, on their way to it, or have their synchronous copy there. */
export function vmsNeeding(site: SiteState, host: PeerId): string[] {
  const { arriving, copies, vms } = heldBy(site, host)
  const reserved = Object.values(site.reservations).filter(
    (each) => each.host === host && each.lapsed !== true,
  )
  return [...new Set([...vms, ...arriving, ...copies, ...reserved].map(({ name }) => name))]
}
