/** Finds a fleet's VMs in a site's state, and their user data. */
import { fleetOfVm, type Member, type SiteFleet } from './site-fleets.ts'
import { derived } from '../mesh-index.ts'
import type { SiteImage, SiteState, SiteVm } from '../site.ts'
import type { VmId } from '../../../protocols/ids.ts'

export type Placed = { readonly member: Member; readonly vm: SiteVm }

/** Returns the fleet's current VMs, without deleted or released VMs. */
export const placedIn = ({ vms }: Pick<SiteState, 'vms'>, { members }: SiteFleet): Placed[] =>
  members.flatMap((member) => {
    const vm = vms[member.vm]
    return vm === undefined || vm.deleting || member.phase === 'released' ? [] : [{ member, vm }]
  })

/**
 * Returns the user data of the fleet's target revision, if it has the same text and the same versions of secrets as the
 * VM's.
 */
export function userDataOfFleet(site: SiteState, vm: VmId): string | undefined {
  const fleet = fleetOfVm(site, vm)
  const { spec, userDataDigest } = termsOf(fleet?.head.target)
  const isSame = fleet?.members.some((each) => each.vm === vm && each.has.userDataDigest === userDataDigest)
  return isSame ? spec?.cloudInit?.userData : undefined
}

/** Returns the user data of a fleet's target revision, with its sealed secrets. */
export const userDataOfTarget = (fleet: SiteFleet): string =>
  termsOf(fleet.head.target).spec?.cloudInit?.userData ?? ''

const termsOf = (target: SiteFleet['head']['target']) =>
  JSON.parse(target?.terms ?? '{}') as {
    images?: SiteImage[]
    spec?: { cloudInit?: { userData: string } }
    userDataDigest?: string
  }

/** Returns the images of the revision that a fleet's VMs are to run at this site. A fleet of hosts has none. */
export const imagesOfFleet = derived(
  (target: NonNullable<SiteFleet['head']['target']>): Omit<SiteImage, 'name'>[] => {
    const { images = [], spec } = termsOf(target)
    return spec === undefined ? [] : images
  },
)
