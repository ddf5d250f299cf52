/** What the swarm needs from its peer: the network, the disk, time, and a few facts about the mesh. */
import type { Clock, Dice } from '../../protocols/clock.ts'
import type { Directory } from '../../protocols/directory.ts'
import type { ImageId, PeerId } from '../../protocols/ids.ts'
import type { Done } from '../../protocols/outcome.ts'
import type { Transport } from '../../protocols/transport.ts'
import type { Bases } from '../../storage/images/bases.ts'
import type { ChunkStore, ManifestStore } from '../../storage/images/chunk-store.ts'
import type { Blocks } from '../block-dedup/bases.ts'

export type SwarmPorts = {
  readonly transport: Transport
  readonly directory: Directory
  readonly chunks: ChunkStore
  readonly manifests: ManifestStore
  readonly clock: Clock
  readonly dice: Dice
  /** The ports for fetching and sending chunks by blocks (decision 13). Without them, chunks are sent whole. */
  readonly blocks?: Blocks
  /** Reserves disk space for the missing content of an image before it is fetched; released when the download ends. */
  readonly reserveRoom?: (image: ImageId, contentBytes: number, done: Done<{ release(): void }>) => void
  /** The base files of this host's disks. Their chunks are served to other peers, and need not be fetched. */
  readonly bases?: Bases
  /** Receives an unexpected exception that has ended one download. Without this callback, the exception propagates. */
  readonly reportBug?: (error: unknown) => void
  /** Called when an image is complete. */
  readonly imageStored?: (image: ImageId) => void
  /**
   * Returns a peer's site. A super-seeding source shows each chunk to one peer of a site, and that site's peers
   * exchange the chunk.
   */
  readonly siteOf?: (peer: PeerId) => string | undefined
  /**
   * Returns whether a peer is at another site that is metered. Such a peer is asked only for chunks that no other peer
   * has.
   */
  readonly isMetered?: (peer: PeerId) => boolean
  /** Returns the name of the site whose used-up traffic budget blocks downloads from `peer`, if there is such a site. */
  readonly spentOn?: (peer: PeerId) => string | undefined
  /** Returns whether this site's own traffic budget is used up. */
  readonly isSpent?: () => boolean
  /** Returns false while this site's traffic budget allows no more uploads to the peer. */
  readonly mayServe?: (peer: PeerId) => boolean
  /**
   * Returns whether a peer may read an image. Without `image`, returns whether the peer may request chunks by their ids
   * alone.
   */
  readonly mayRead?: (peer: PeerId, image?: ImageId) => boolean
  /**
   * Returns the peers to ask for chunks even though they do not know the image: the peers of this site, and the nearest
   * other peers.
   */
  readonly neighbours?: () => readonly PeerId[]
}
