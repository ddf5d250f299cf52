/**
 * What a site's log keeps of a fleet: all that its leader needs while the site is cut off. The leader decides (node/features/fleets/rules/site-steps.ts);
 * the state machine only checks that nothing has changed since.
 */
import { diskState } from '../../protocols/disk-state.ts'
import { TRANSITIONS } from '../../protocols/features.ts'
import { diskRevision, type FleetReport, fleetReport, revisionNumber } from '../../protocols/fleets.ts'
import { imageId, name, type VmId, vmId } from '../../protocols/ids.ts'
import {
  CHECK_LENGTH_MAX,
  CHECKS_MAX,
  DISKS_MAX,
  FLEET_COUNT_MAX,
  FLEETS_MAX,
  SPEC_BYTES_MAX,
  SYSTEM_IMAGES_KEPT,
} from '../../protocols/limits.ts'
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
} from '../../protocols/shape.ts'

const digest = text(64, 0)
const json = text(2 * SPEC_BYTES_MAX)
const timeMs = integer(0, 2 ** 52)

/** What a revision has made of one VM. */
const edition = record({
  revision: revisionNumber,
  digest,
  userDataDigest: digest,
  /** Its spec without the changes of the site. */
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
  /** The way back: the last edition that was not in doubt, with its last spec, and its disks if they were replaced. The snapshot of `renewal` has newer ones. */
  before: optional(record({ had: edition, spec: json, disks: diskState, renewal: text(26, 0) })),
  /** Slot and image of its system disks, present and past. No disk of another image is replaced. */
  systems: list(text(64, 0), SYSTEM_IMAGES_KEPT),
  /** The changes of the site that updates have met (node/features/fleets/rules/local-changes.ts). */
  noted: json,
  /** Whether it was to run when the fleet last touched it, and the VM's `askedMs` then. What an operator has asked since wins. */
  power: record({ runs: boolean, askedMs: timeMs }),
  /** The count does not need it. */
  isSpare: boolean,
  /** For how long its checks have failed in this phase of this edition. A new leader counts on from here. */
  failingMs: since(TRANSITIONS, optional(timeMs)),
  /** Its VM has got other disks, which the leader has yet to compare with `has`. `was`: its spec before. */
  replaced: since(
    TRANSITIONS,
    optional(record({ isRestore: boolean, was: optional(json), revision: optional(diskRevision) })),
  ),
})
export type Member = Of<typeof member>

export const head = record({
  /** `isProven`: it is stable. `isPruned`: `terms` are the last that the site had. */
  target: optional(
    record({
      revision: revisionNumber,
      file: imageId,
      isProven: boolean,
      isPruned: boolean,
      terms: optional(json),
    }),
  ),
  /** The newest stable revision that was its target. It takes no earlier one. */
  floor: revisionNumber,
  isHeld: boolean,
  /** So many VMs are to run. */
  count: integer(0, FLEET_COUNT_MAX),
  failed: optional(record({ revision: revisionNumber, digest, why: text(300, 0) })),
  report: optional(fleetReport),
})
export type Head = Of<typeof head>

export const fleetVersion = integer(0, 2 ** 48)
const siteFleet = record({ name, version: fleetVersion, head, members: list(member, FLEET_COUNT_MAX) })
export type SiteFleet = Of<typeof siteFleet>
/** By name. */
export const siteFleets = dictionary(siteFleet, FLEETS_MAX)

type WithFleets = { readonly fleets?: Readonly<Record<string, SiteFleet>> | undefined }

/** One that the site does not have yet has version 0. */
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

export const fleetReports = ({ fleets = {} }: WithFleets): FleetReport[] =>
  Object.values(fleets).flatMap((each) => each.head.report ?? [])
