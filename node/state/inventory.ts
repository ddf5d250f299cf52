/**
 * Lists the VMs, copies and volumes that each host holds according to its site's log. node/features/hosts/ adds what
 * only the host knows, and node/placement/start-needs.ts has what a start needs. State machines read this file, so a
 * change of a result needs a feature level.
 */
import { compareEpochs } from '../../protocols/epoch.ts'
import type { PeerId } from '../../protocols/ids.ts'
import { pairOf, standbyOf } from './pair-status.ts'
import { generationOf } from './recovery.ts'
import type { SiteState, SiteVm } from './site.ts'
import { volumesOn } from './volumes.ts'

type Held = {
  /** The VMs whose disks are on the host. */
  readonly vms: readonly SiteVm[]
  /** The VMs that are moving to the host from within the site. */
  readonly arriving: readonly SiteVm[]
  /** The VMs whose synchronous copy is on the host. */
  readonly copies: readonly SiteVm[]
  /** The unattached volumes whose images the host stores. */
  readonly volumes: readonly string[]
  /**
   * The volumes whose data is still in the host's disks or synchronous copy of a VM that was taken over or deleted by
   * force.
   */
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
      each.lostWith && [each.host, each.standby].includes(host) ? each.name : [],
    ),
  }
}

/** Returns the names of the VMs that are on a host, are moving to it, or have their synchronous copy there. */
export function vmsNeeding(site: SiteState, host: PeerId): string[] {
  const { arriving, copies, vms } = heldBy(site, host)
  const reserved = Object.values(site.reservations).filter(
    (each) => each.host === host && each.lapsed !== true,
  )
  return [...new Set([...vms, ...arriving, ...copies, ...reserved].map(({ name }) => name))]
}

/**
 * Names the standby as a source for the volumes that were lost with a VM's forced deletion. A copy that is behind, or
 * that predates a recovery of the log, is not used, because it would silently give old data.
 */
export function leaveVolumesToStandby(site: SiteState, vm: SiteVm): void {
  const { generation, standby, state } = pairOf(vm) ?? {}
  if (standby === undefined || state === 'behind' || generation !== generationOf(site)) return
  for (const each of site.volumes ?? [])
    if (each.lostWith?.vm === vm.id && compareEpochs(each.lostWith.epoch, vm.epoch) === 0)
      each.standby = standby
}
