/** Finds a fleet's VMs in a site's state, and the revision that their disks belong to. */
import { fleetOfVm, type Member, type SiteFleet } from './site-fleets.ts'
import type { SiteState, SiteVm } from './site.ts'
import type { DiskRevision } from '../../protocols/fleets.ts'
import type { VmId } from '../../protocols/ids.ts'

export type Placed = { readonly member: Member; readonly vm: SiteVm }

/** Returns the fleet's current VMs, without deleted or released VMs. */
export const placedIn = ({ vms }: Pick<SiteState, 'vms'>, { members }: SiteFleet): Placed[] =>
  members.flatMap((member) => {
    const vm = vms[member.vm]
    return vm === undefined || vm.deleting || member.phase === 'released' ? [] : [{ member, vm }]
  })

export const UNKNOWN_REVISION: DiskRevision = { number: 0, userDataDigest: '' }

/**
 * Marks the revision of the disks as unknown for each VM that is being checked after an update. A recovered log may
 * lack the rollback of that update, and the earlier disks would then pass the checks in place of the revision. A disk
 * update that the log still has is repeated by the VM's host.
 */
export function voidTrials(site: SiteState): void {
  for (const { member, vm } of Object.values(site.fleets ?? {}).flatMap((fleet) => placedIn(site, fleet))) {
    const isOnTrial = member.phase === 'checking' || member.phase === 'baking'
    if (isOnTrial && member.before !== undefined && vm.renewal === undefined)
      member.replaced ??= { isRestore: false, was: vm.spec, revision: UNKNOWN_REVISION }
  }
}

/**
 * Returns the revision of a VM's disks, to be stored in a recovery point.
 *
 * @param renewed The id of the last disk update that was applied to the disks.
 */
export function revisionOfDisks(site: SiteState, vm: VmId, renewed?: string): DiskRevision | undefined {
  const member = fleetOfVm(site, vm)?.members.find((each) => each.vm === vm)
  if (member === undefined || member.replaced !== undefined) return member?.replaced?.revision
  const renewal = site.vms[vm]?.renewal
  const edition = renewal === undefined || renewal.id === renewed ? member.has : member.before?.had
  return edition ? { number: edition.revision, userDataDigest: edition.userDataDigest } : UNKNOWN_REVISION
}

/**
 * Returns the user data of the fleet's target revision, if it has the same text and the same versions of secrets as the
 * VM's.
 */
export function userDataOfFleet(site: SiteState, vm: VmId): string | undefined {
  const fleet = fleetOfVm(site, vm)
  const { spec, userDataDigest } = JSON.parse(fleet?.head.target?.terms ?? '{}') as {
    spec?: { cloudInit?: { userData: string } }
    userDataDigest?: string
  }
  const isSame = fleet?.members.some((each) => each.vm === vm && each.has.userDataDigest === userDataDigest)
  return isSame ? spec?.cloudInit?.userData : undefined
}
