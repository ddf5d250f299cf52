/** What the mesh's log keeps of a fleet: which revisions there are, and how far the newest has gone. Their content is in the swarm. */
import { diskImage } from '../../protocols/disk-state.ts'
import { UNATTENDED } from '../../protocols/features.ts'
import { revisionNumber } from '../../protocols/fleets.ts'
import { imageId, name, peerId } from '../../protocols/ids.ts'
import {
  FLEET_IMAGES_MAX,
  FLEETS_MAX,
  REVISION_HOLDERS,
  REVISIONS_KEPT,
  SITES_MAX,
  STOPPED_BY_MAX,
  WAVES_MAX,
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
import { generation } from './recovery.ts'

export const publishedFields = {
  number: revisionNumber,
  file: diskImage,
  waves: integer(0, WAVES_MAX),
  /** These peers keep the file and the images. */
  keepers: list(peerId, REVISION_HOLDERS),
  images: list(imageId, FLEET_IMAGES_MAX),
  /** By the wall clock of the peer that published it. */
  atMs: integer(0, 2 ** 48),
  restores: optional(revisionNumber),
}

export const someSites = record({
  count: integer(1, SITES_MAX),
  names: list(name, STOPPED_BY_MAX),
  atMs: publishedFields.atMs,
  /** What the first of them has reported. It reports that no more once it has gone back. */
  why: optional(text(300, 0)),
})

const listedRevision = record({
  ...publishedFields,
  /** The sites for which the leader has paused or withdrawn it. Absent if an operator has. */
  stoppedBy: optional(someSites),
  /** Absent while it is the candidate. */
  end: optional(oneOf('stable', 'withdrawn', 'superseded')),
})
export type ListedRevision = Of<typeof listedRevision>

/** A fleet that changes hosts, and has no VMs. A mesh has at most one. */
export const isOfHosts = since(UNATTENDED, optional(boolean))

const meshFleet = record({
  name,
  project: name,
  isOfHosts,
  /** The newest last. The newest stable one is never dropped. */
  revisions: list(listedRevision, REVISIONS_KEPT),
  /** Of the candidate: waves up to this one are open. The first is 1. */
  wave: integer(0, WAVES_MAX),
  isPaused: boolean,
  /** Of the candidate, so far. A step names the count that it has seen. */
  steps: integer(0, 2 ** 32),
  /** Of the mesh's group, when the newest revision was published. */
  generation,
  /** How many sites were silent when an operator last let the rollout go on. */
  acceptedSilent: optional(integer(0, SITES_MAX)),
})
export type MeshFleet = Of<typeof meshFleet>
/** By name. */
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
