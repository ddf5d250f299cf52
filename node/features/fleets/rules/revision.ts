/** A revision of a fleet: its template and table at one `apply`. It never changes. And what it means for one site, its *terms*. */
import type { ImageId } from '../../../../protocols/ids.ts'
import type { NewSpec } from '../../../vm/spec.ts'
import type { ContainerImage } from '../../../../storage/images/container-settings.ts'

/** Minutes from midnight. */
type Hours = { readonly from: number; readonly until: number }

export type FleetImage = {
  readonly image: ImageId
  readonly bytes: number
  readonly dataBytes: number
  readonly container?: ContainerImage
}

export type SiteRow = {
  /** The cells of its row, by column. */
  readonly values: Readonly<Record<string, string>>
  /** Absent: its terms are those of the stable revision, so it has nothing to prove. */
  readonly wave?: number
  /** Its secrets, which only its hosts can open. */
  readonly sealed?: string
}

export type Revision = {
  readonly mesh: string
  readonly fleet: string
  readonly project: string
  readonly number: number
  /** The fleet's document, with its placeholders, and without `sites`. */
  readonly template: Readonly<Record<string, unknown>>
  /** By the names that the template has for them. */
  readonly images: Readonly<Record<string, FleetImage>>
  /** By the name of the site. */
  readonly sites: Readonly<Record<string, SiteRow>>
  /** Sites that are to stop their VMs. Later revisions repeat them, for a site that is away. */
  readonly pruned: Readonly<Record<string, Pick<SiteRow, 'wave'>>>
  readonly waves: number
  /** A count, or a share of the opened sites. Absent: 0. */
  readonly maxFailed?: string
  /** Of a rollback: the revision whose content it has. */
  readonly restores?: number
  /** Of a fleet of hosts: when it was signed, and later than the revisions before it. */
  readonly madeMs?: number
}

export type Terms = {
  /** Of all that makes the VM: spec, images, user data, and the versions of its secrets. Sealing them again does not change it. */
  readonly digest: string
  /** Of the user data and the versions of its secrets alone. */
  readonly userDataDigest: string
  /** It has the fleet's name and project, ids for images, and the sealed secrets in its user data. A disk's slot is its position. */
  readonly spec: NewSpec
  readonly images: readonly FleetImage[]
  /** The slots of its system disks. */
  readonly replace: readonly number[]
  /** Keys of a stored spec. */
  readonly locked: readonly string[]
  /** Within `hours` the load decides, or without `cpu` it is `max`. Outside them it is `min`. `cpu`: a share of 1. */
  readonly count: {
    readonly min: number
    readonly max: number
    readonly cpu?: number
    readonly hours?: Hours
  }
  /** Absent: that of the site's hosts. */
  readonly timeZone?: string
  readonly window?: Hours
  /** As in `vm move --check`; `mesh`: the site reaches the mesh's leader. */
  readonly checks: readonly string[]
  readonly deadlineMs: number
  readonly bakeMs: number
}
