/** What the mesh's log keeps of a fleet: which revisions there are, and how far the newest has gone. Their content is in the swarm. */
import { diskImage } from '../../protocols/disk-state.ts'
import { revisionNumber } from '../../protocols/fleets.ts'
import { name } from '../../protocols/ids.ts'
import { FLEETS_MAX, REVISIONS_KEPT, WAVES_MAX } from '../../protocols/limits.ts'
import {
  boolean,
  dictionary,
  integer,
  list,
  type Of,
  oneOf,
  optional,
  record,
} from '../../protocols/shape.ts'

const listedRevision = record({
  number: revisionNumber,
  file: diskImage,
  /** Absent while it is the candidate. */
  end: optional(oneOf('stable', 'withdrawn', 'superseded')),
})
export type ListedRevision = Of<typeof listedRevision>

const meshFleet = record({
  name,
  project: name,
  /** The newest last. The newest stable one is never dropped. */
  revisions: list(listedRevision, REVISIONS_KEPT),
  /** Of the candidate: waves up to this one are open. */
  wave: integer(0, WAVES_MAX),
  isPaused: boolean,
})
export type MeshFleet = Of<typeof meshFleet>
/** By name. */
export const meshFleets = dictionary(meshFleet, FLEETS_MAX)

export const stableOf = ({ revisions }: MeshFleet): ListedRevision | undefined =>
  revisions.findLast(({ end }) => end === 'stable')

export const candidateOf = ({ revisions }: MeshFleet): ListedRevision | undefined =>
  revisions.find(({ end }) => end === undefined)
