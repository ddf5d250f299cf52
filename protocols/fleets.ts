/** The report that a site sends to the mesh about each of its fleets. */
import { OWNED_FACTS, UNATTENDED } from './features.ts'
import { name } from './ids.ts'
import { FLEET_COUNT_MAX } from './limits.ts'
import { boolean, clipped, integer, known, type Of, optional, record, since, text } from './shape.ts'

/** The number of a fleet's revision, where 0 means no revision. */
export const revisionNumber = integer(0, 2 ** 32)

/**
 * The fleet revision and user data with which a VM's disks were set up. The VM's spec records the images and the
 * hardware.
 */
export const diskRevision = record({ number: revisionNumber, userDataDigest: text(64, 0) })
export type DiskRevision = Of<typeof diskRevision>

/** The states of a site's progress towards the revision that it should run. */
export const SITE_STATES = {
  blocked: 'it cannot go on, for the reason shown: no room, no quota, no signature, a name that is taken',
  fetching: 'it downloads the images',
  waiting: 'it waits for its hours',
  updating: 'a VM is being replaced, or has not passed its checks yet',
  baking: 'the checks have passed, and have to hold',
  current: 'it runs the revision, and the checks have held',
  failed: 'the checks have failed, and the site goes back to the revision before, if there was one',
  stuck: 'the checks fail with the revision before, too',
  held: 'an operator has held its updates',
  stopped: 'its VMs are stopped; they boot the revision at their next start',
  left: 'its VMs were deleted or released there',
  pruned: 'its row was pruned, and its VMs are stopped or released',
} as const
export type SiteFleetState = keyof typeof SITE_STATES

const count = integer(0, FLEET_COUNT_MAX)

export const fleetReport = record({
  name,
  /** The oldest revision that one of the fleet's VMs at the site has. */
  revision: revisionNumber,
  /** The revision that `state` is about. */
  target: revisionNumber,
  state: known<SiteFleetState>('blocked', ...(Object.keys(SITE_STATES) as SiteFleetState[])),
  why: optional(clipped(300)),
  /** The code of `why` (causes.ts). It is plain text, because all versions have to store the same report. */
  code: since(OWNED_FACTS, optional(text(32))),
  /** The number of VMs that should currently run. */
  running: count,
  /**
   * `changes` counts the spec keys that were changed at the site. `conflicts` counts how many of them the fleet's files
   * have changed since.
   */
  changes: optional(integer(0, 2 ** 16)),
  conflicts: optional(integer(0, 2 ** 16)),
  /** For a fleet of hosts, the feature level of the site's group, below which no host of the site can go back. */
  level: since(UNATTENDED, optional(integer(0, 2 ** 16))),
  /** For a fleet of hosts, whether some host still has to make its trial revision permanent or roll back. */
  isUnkept: since(UNATTENDED, optional(boolean)),
})
export type FleetReport = Of<typeof fleetReport>
