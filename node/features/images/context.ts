/**
 * Defines the parts of the peer that this feature can use. The feature may import only the features named here.
 *
 * Other features may import: converted.ts, copy-views.ts, export-image.ts, holder-choice.ts, pull-plan.ts, pull.ts,
 * search.ts, store/deleted-room.ts, store/downloads.ts, store/incomplete-images.ts, store/quota.ts, store/references.ts,
 * store/retention.ts, store/stored-chunks.ts, store/versions.ts.
 */
import type { HandlersOf } from '../../toolkit/context.ts'
import type { Context as OfMesh } from '../mesh/context.ts'
import type { ImageId, PeerId } from '../../../protocols/ids.ts'
import type { Downloads, Pull } from './store/downloads.ts'
import type { Publications } from './store/publications.ts'
import type { Retention } from './store/retention.ts'

export type Context = OfMesh & {
  readonly retention: Retention
  /** Fetches images from peers that hold their chunks. */
  readonly pull: Pull
  /** Fetches one image from the peers that the caller names. */
  readonly download: Downloads['download']
  readonly speeds: Downloads['speeds']
  /** Calls `done` when the block lists of new images are built, or after a timeout. */
  readonly whenIndexed: (done: () => void) => void
  readonly publications: Publications
  /** A cache of how much each peer holds of each image. The least recently queried image comes first. */
  readonly knownAvailability: Map<ImageId, Map<PeerId, Holding>>
}
export type Handlers = HandlersOf<Context>

/** The amount of an image that a peer held when it was last asked. */
export type Holding = {
  readonly held: number
  readonly frameBytes: number
  readonly knows: boolean
  readonly atMs: number
}
