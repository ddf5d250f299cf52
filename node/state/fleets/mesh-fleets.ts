/**
 * The record of a fleet in the mesh's state: its revisions, and the progress of the newest revision's rollout. The
 * content of the revisions is distributed like images.
 */
import { diskImage } from '../../../protocols/disk-state.ts'
import { UNATTENDED } from '../../../protocols/features.ts'
import { revisionNumber } from '../../../protocols/fleets.ts'
import { imageId, name, peerId } from '../../../protocols/ids.ts'
import {
  FLEET_IMAGES_MAX,
  FLEETS_MAX,
  REVISION_HOLDERS,
  REVISIONS_KEPT,
  SITES_MAX,
  STOPPED_BY_MAX,
  WAVES_MAX,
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
import { generation } from '../recovery.ts'

export const publishedFields = {
  number: revisionNumber,
  file: diskImage,
  waves: integer(0, WAVES_MAX),
  /** The peers that store the revision's file and images. */
  keepers: list(peerId, REVISION_HOLDERS),
  images: list(imageId, FLEET_IMAGES_MAX),
  /** The time of publication, by the wall clock of the publishing peer. */
  atMs: integer(0, 2 ** 48),
  restores: optional(revisionNumber),
}

export const someSites = record({
  count: integer(1, SITES_MAX),
  names: list(name, STOPPED_BY_MAX),
  atMs: publishedFields.atMs,
  /**
   * The failure that the first of the sites that stopped the rollout has reported. It is stored because the site stops
   * reporting it after its rollback.
   */
  why: optional(text(300, 0)),
})

const listedRevision = record({
  ...publishedFields,
  /** The sites because of which the leader has paused or withdrawn the revision. Absent if an operator has done so. */
  stoppedBy: optional(someSites),
  /** How the revision's rollout has ended; absent while the revision is still being rolled out. */
  end: optional(oneOf('stable', 'withdrawn', 'superseded')),
})
export type ListedRevision = Of<typeof listedRevision>

/** Marks a fleet that updates hosts, and has no VMs. A mesh has at most one such fleet. */
export const isOfHosts = since(UNATTENDED, optional(boolean))

const meshFleet = record({
  name,
  project: name,
  isOfHosts,
  /** The fleet's revisions, the newest last. The newest stable revision is never dropped. */
  revisions: list(listedRevision, REVISIONS_KEPT),
  /** The last wave of sites that is open in the rollout of the fleet's candidate revision. Waves are counted from 1. */
  wave: integer(0, WAVES_MAX),
  isPaused: boolean,
  /**
   * The number of steps so far in the rollout of the fleet's candidate revision. Each step names the count that it has
   * seen, as a compare-and-set.
   */
  steps: integer(0, 2 ** 32),
  /** The generation of the mesh's group when the newest revision was published. */
  generation,
  /** The number of sites that were silent when an operator last resumed the rollout. */
  acceptedSilent: optional(integer(0, SITES_MAX)),
})
export type MeshFleet = Of<typeof meshFleet>
/** The mesh's fleets, by name. */
export const meshFleets = dictionary(meshFleet, FLEETS_MAX)

type WithFleets = { readonly fleets?: Readonly<Record<string, MeshFleet>> | undefined }

export const fleetsOf = ({ fleets = {} }: WithFleets): MeshFleet[] => Object.values(fleets)

export const fleetNamed = ({ fleets = {} }: WithFleets, fleet: string): MeshFleet | undefined =>
  Object.hasOwn(fleets, fleet) ? fleets[fleet] : undefined

export const hostFleetOf = (state: WithFleets): MeshFleet | undefined =>
  fleetsOf(state).find((fleet) => fleet.isOfHosts)

export const newestNumber = (fleet: MeshFleet | undefined): number => fleet?.revisions.at(-1)?.number ?? 0

export const stableOf = ({ revisions }: MeshFleet): ListedRevision | undefined =>
  revisions.findLast(({ end }) => end === 'stable')

export const candidateOf = ({ revisions }: MeshFleet): ListedRevision | undefined =>
  revisions.find(({ end }) => end === undefined)
