/** What this feature sees of its peer. It may import only the features that it names here. */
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
  /** Fetches one image from peers that are named. */
  readonly download: Downloads['download']
  readonly speeds: Downloads['speeds']
  /** `done` when new images have their block lists, or that takes too long. */
  readonly whenIndexed: (done: () => void) => void
  readonly publications: Publications
  /** By image; the one that was asked about longest ago comes first. */
  readonly knownAvailability: Map<ImageId, Map<PeerId, Holding>>
}
export type Handlers = HandlersOf<Context>

/** What a peer held of an image when it was last asked. */
export type Holding = {
  readonly held: number
  readonly frameBytes: number
  readonly knows: boolean
  readonly atMs: number
}
