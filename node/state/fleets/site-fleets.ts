/**
 * The record of a fleet in a site's log, with everything that the site's leader needs while the site is cut off. The
 * leader decides (node/features/fleets/rules/site-steps.ts); the state machine only checks that nothing has changed
 * since.
 */
import { diskState } from '../../../protocols/disk-state.ts'
import { OWNED_FACTS, SAFE_DEFAULTS, SIGNS_OF_LIFE, TRANSITIONS } from '../../../protocols/features.ts'
import { diskRevision, type FleetReport, fleetReport, revisionNumber } from '../../../protocols/fleets.ts'
import { imageId, name, type VmId, vmId } from '../../../protocols/ids.ts'
import {
  CHECK_LENGTH_MAX,
  CHECKS_MAX,
  DISKS_MAX,
  FLEET_COUNT_MAX,
  FLEETS_MAX,
  SPEC_BYTES_MAX,
  SYSTEM_IMAGES_KEPT,
} from '../../../protocols/limits.ts'
import {
  boolean,
  dictionary,
  integer,
  list,
  type Of,
  oneOf,
  optional,
  record,
  since,
  text,
} from '../../../protocols/shape.ts'
import { derived } from '../mesh-index.ts'

const digest = text(64, 0)
const json = text(2 * SPEC_BYTES_MAX)
const timeMs = integer(0, 2 ** 52)

/** An edition is a fleet's revision as it applies to one VM. */
const edition = record({
  revision: revisionNumber,
  digest,
  userDataDigest: digest,
  /** The VM's spec from the revision, without the site's local changes. */
  base: json,
  replace: list(integer(0, DISKS_MAX - 1), DISKS_MAX),
  checks: list(text(CHECK_LENGTH_MAX), 2 * CHECKS_MAX),
  deadlineMs: timeMs,
  bakeMs: timeMs,
})
export type Edition = Of<typeof edition>

export const member = record({
  index: integer(0, FLEET_COUNT_MAX - 1),
  vm: vmId,
  phase: oneOf('creating', 'checking', 'baking', 'done', 'returning', 'stuck', 'released'),
  has: edition,
  /**
   * The rollback target: the last edition (the fleet's revision as it applies to this VM) that was not in doubt, its
   * last spec, and its disks if they were replaced. The snapshot that the disk update `renewal` made has a newer state
   * of those disks.
   */
  before: optional(record({ had: edition, spec: json, disks: diskState, renewal: text(26, 0) })),
  /** The slots and images of the VM's present and past system disks. A disk from any other image is never replaced. */
  systems: list(text(64, 0), SYSTEM_IMAGES_KEPT),
  /**
   * The site's local changes to the VM's spec that the fleet's updates have encountered
   * (node/features/fleets/rules/local-changes.ts).
   */
  noted: json,
  /**
   * Whether the VM was meant to run when the fleet last changed it, and its `askedMs` at that time. A later request of
   * an operator wins.
   */
  power: record({ runs: boolean, askedMs: timeMs }),
  /** Whether the VM is surplus to the fleet's `count`. */
  isSpare: boolean,
  /**
   * The total time for which the VM's checks have failed in the current phase of its update to this revision. A new
   * leader continues the count.
   */
  failingMs: since(TRANSITIONS, optional(timeMs)),
  /**
   * Set when the VM has got other disks, which the leader has yet to compare with the fleet's revision in `has`. `was`
   * is the VM's earlier spec. `got` is the spec that came with the disks, if an operator has changed the VM since.
   */
  replaced: since(
    TRANSITIONS,
    optional(
      record({
        isRestore: boolean,
        was: optional(json),
        got: since(SAFE_DEFAULTS, optional(json)),
        revision: optional(diskRevision),
      }),
    ),
  ),
  /**
   * The id of the VM's last renewal (a fleet's replacement of its system disks). The labels of its system disks must
   * name that renewal (disk-labels.ts).
   */
  renewed: since(OWNED_FACTS, optional(text(26, 0))),
  /**
   * Set by an update that restarts the guest. `expected`: the old guest gave a sign of life, so the new one has to.
   * `unknown`: the old guest gave none. `unseen`: neither did the new one, or the VM is new, so the site cannot tell
   * whether it works.
   */
  sign: since(SIGNS_OF_LIFE, optional(oneOf('expected', 'unknown', 'unseen'))),
})
export type Member = Of<typeof member>

/**
 * A VM's place in a fleet. The VM's grant has a copy, from which a recovered log learns of an update that it has lost.
 */
export const membership = record({ fleet: name, member })
export type Membership = Of<typeof membership>

export const head = record({
  /**
   * The revision that the site is to run. `isProven` means that it is stable. With `isPruned`, the revision has dropped
   * this site, and `terms` are the last settings that the site had.
   */
  target: optional(
    record({
      revision: revisionNumber,
      file: imageId,
      isProven: boolean,
      isPruned: boolean,
      terms: optional(json),
    }),
  ),
  /** The newest stable revision that was the site's target. The site accepts no earlier revision. */
  floor: revisionNumber,
  isHeld: boolean,
  /** The number of the fleet's VMs that are to run at this site. */
  count: integer(0, FLEET_COUNT_MAX),
  failed: optional(record({ revision: revisionNumber, digest, why: text(300, 0) })),
  report: optional(fleetReport),
})
export type Head = Of<typeof head>

export const fleetVersion = integer(0, 2 ** 48)
const siteFleet = record({ name, version: fleetVersion, head, members: list(member, FLEET_COUNT_MAX) })
export type SiteFleet = Of<typeof siteFleet>
/** The site's fleets, by name. */
export const siteFleets = dictionary(siteFleet, FLEETS_MAX)

type WithFleets = { readonly fleets?: Readonly<Record<string, SiteFleet>> | undefined }

/** Returns the site's record of a fleet, or an empty record with version 0 if it has none yet. */
export const fleetAt = ({ fleets = {} }: WithFleets, called: string): SiteFleet =>
  (Object.hasOwn(fleets, called) ? fleets[called] : undefined) ?? {
    name: called,
    version: 0,
    head: { floor: 0, isHeld: false, count: 0 },
    members: [],
  }

export const fleetOfVm = ({ fleets = {} }: WithFleets, id: VmId): SiteFleet | undefined =>
  Object.values(fleets).find(({ members }) =>
    members.some(({ phase, vm }) => vm === id && phase !== 'released'),
  )

/** Returns the fleet's members (its VMs at this site), with `next` in place of the member that has the same index. */
export const withMember = ({ members }: SiteFleet, next: Member | undefined): Member[] =>
  members
    .filter(({ index }) => index !== next?.index)
    .concat(next ?? [])
    .sort((a, b) => a.index - b.index)

/**
 * Returns a VM's place in its fleet. `failingMs` is left out, because it is not worth rewriting the grant, the host's
 * on-disk record of the VM.
 */
export function membershipIn(site: WithFleets, id: VmId): Membership | undefined {
  const fleet = fleetOfVm(site, id)
  const found = fleet?.members.find(({ vm }) => vm === id)
  if (fleet === undefined || found === undefined) return undefined
  const { failingMs: _, ...lasting } = found
  return { fleet: fleet.name, member: member(lasting, 'member') }
}

export const membershipOf = derived((grant: { readonly membership?: string }) =>
  grant.membership === undefined ? undefined : (JSON.parse(grant.membership) as Membership),
)

export const fleetReports = ({ fleets = {} }: WithFleets): FleetReport[] =>
  Object.values(fleets).flatMap((each) => each.head.report ?? [])
