/**
 * Defines a revision of a fleet, which is the immutable template and table of sites from one `apply`. `RenderedRevision` is a
 * revision rendered for one site.
 */
import type { ImageId } from '../../../../protocols/ids.ts'
import type { NewSpec } from '../../../vm/spec/spec.ts'
import type { ContainerImage } from '../../../../storage/images/container-settings.ts'

/** A daily time range, in minutes from midnight. */
type Hours = { readonly from: number; readonly until: number }

export type FleetImage = {
  readonly image: ImageId
  readonly bytes: number
  readonly dataBytes: number
  readonly container?: ContainerImage
}

export type SiteRow = {
  /** The cells of the site's row, keyed by column. */
  readonly values: Readonly<Record<string, string>>
  /**
   * The site's wave in the rollout. It is absent if the site's settings equal those of the stable revision, so that the
   * site has nothing to test.
   */
  readonly wave?: number
  /** The site's secrets, encrypted so that only its hosts can read them. */
  readonly sealed?: string
}

export type Revision = {
  readonly mesh: string
  readonly fleet: string
  readonly project: string
  readonly number: number
  /** The fleet's document, with its placeholders, and without `sites`. */
  readonly template: Readonly<Record<string, unknown>>
  /** The images, keyed by the names that the template uses for them. */
  readonly images: Readonly<Record<string, FleetImage>>
  /** The rows of the fleet's table of sites, keyed by site name. */
  readonly sites: Readonly<Record<string, SiteRow>>
  /** The sites that must stop their VMs. Later revisions repeat these sites, in case one of them is offline. */
  readonly pruned: Readonly<Record<string, Pick<SiteRow, 'wave'>>>
  readonly waves: number
  /** The number of sites that may fail, or their share of the sites in open waves. The default is 0. */
  readonly maxFailed?: string
  /** In a rollback, the number of the revision whose content this revision repeats. */
  readonly restores?: number
  /**
   * In a fleet of hosts, the time at which the revision was signed. It is later than the times of all earlier
   * revisions.
   */
  readonly madeMs?: number
}

export type RenderedRevision = {
  /**
   * The hash of everything that defines the VM: spec, images, user data, and the versions of its secrets. Encrypting
   * the secrets again does not change the hash.
   */
  readonly digest: string
  /** The hash of only the user data and the versions of its secrets. */
  readonly userDataDigest: string
  /**
   * The VM's spec, with the fleet's name and project, image ids in place of names, and the sealed secrets in its user
   * data. A disk's slot is its position in the list.
   */
  readonly spec: NewSpec
  readonly images: readonly FleetImage[]
  /** The slots of the system disks, which an update replaces. */
  readonly replace: readonly number[]
  /** The keys of the VM's spec that the fleet forbids changing at the site, named as in a stored spec. */
  readonly locked: readonly string[]
  /**
   * The number of VMs that should run. Outside `hours` it is `min`. Within `hours` the load decides if `cpu` is set,
   * and otherwise the number is `max`. `cpu` is the load threshold, from 0 to 1.
   */
  readonly count: {
    readonly min: number
    readonly max: number
    readonly cpu?: number
    readonly hours?: Hours
  }
  /** The site's time zone. The default is the time zone of the site's hosts. */
  readonly timeZone?: string
  readonly window?: Hours
  /**
   * The checks of an update, written as for `vm move --check`. The check `mesh` passes if the site reaches the mesh's
   * leader.
   */
  readonly checks: readonly string[]
  readonly deadlineMs: number
  readonly bakeMs: number
}
