/** Which VMs a fleet has in a site's log, and which revision their disks are of. */
import { fleetOfVm, type Member, type SiteFleet } from './site-fleets.ts'
import type { SiteState, SiteVm } from './site.ts'
import type { DiskRevision } from '../../protocols/fleets.ts'
import type { VmId } from '../../protocols/ids.ts'

export type Placed = { readonly member: Member; readonly vm: SiteVm }

/** The VMs that the fleet has now. */
export const placedIn = ({ vms }: Pick<SiteState, 'vms'>, { members }: SiteFleet): Placed[] =>
  members.flatMap((member) => {
    const vm = vms[member.vm]
    return vm === undefined || vm.deleting || member.phase === 'released' ? [] : [{ member, vm }]
  })

export const UNKNOWN_REVISION: DiskRevision = { number: 0, userDataDigest: '' }

/**
 * A recovered log may lack the rollback of an update, and the earlier disks would then pass the checks in place of the revision. So the
 * disks of each VM on trial count as unknown. A renewal that the log still has is repeated by its host.
 */
export function voidTrials(site: SiteState): void {
  for (const { member, vm } of Object.values(site.fleets ?? {}).flatMap((fleet) => placedIn(site, fleet))) {
    const isOnTrial = member.phase === 'checking' || member.phase === 'baking'
    if (isOnTrial && member.before !== undefined && vm.renewal === undefined)
      member.replaced ??= { isRestore: false, was: vm.spec, revision: UNKNOWN_REVISION }
  }
}

/** For a recovery point of the VM. @param renewed The last renewal that its disks have got. */
export function revisionOfDisks(site: SiteState, vm: VmId, renewed?: string): DiskRevision | undefined {
  const member = fleetOfVm(site, vm)?.members.find((each) => each.vm === vm)
  if (member === undefined || member.replaced !== undefined) return member?.replaced?.revision
  const renewal = site.vms[vm]?.renewal
  const edition = renewal === undefined || renewal.id === renewed ? member.has : member.before?.had
  return edition ? { number: edition.revision, userDataDigest: edition.userDataDigest } : UNKNOWN_REVISION
}

/** The VM's user data in the target of its fleet, unless that has other text or other versions of secrets. */
export function userDataOfFleet(site: SiteState, vm: VmId): string | undefined {
  const fleet = fleetOfVm(site, vm)
  const { spec, userDataDigest } = JSON.parse(fleet?.head.target?.terms ?? '{}') as {
    spec?: { cloudInit?: { userData: string } }
    userDataDigest?: string
  }
  const isSame = fleet?.members.some((each) => each.vm === vm && each.has.userDataDigest === userDataDigest)
  return isSame ? spec?.cloudInit?.userData : undefined
}
