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
  /** For fetching and sending chunks by blocks (decision 13); without it they are sent whole. */
  readonly blocks?: Blocks
  /** Reserves disk space for the missing content of an image before it is fetched; released when the download ends. */
  readonly reserveRoom?: (image: ImageId, contentBytes: number, done: Done<{ release(): void }>) => void
  /** Bases of this host's disks: their chunks are served, and not fetched. */
  readonly bases?: Bases
  /** Gets a bug that has ended one download. Without it the exception passes. */
  readonly reportBug?: (error: unknown) => void
  /** Called when an image is complete. */
  readonly imageStored?: (image: ImageId) => void
  /** A super-seeding source shows each chunk to one peer of a site, and those exchange it. */
  readonly siteOf?: (peer: PeerId) => string | undefined
  /** Whether a peer is in another site, which is metered: it is asked only for what no other peer has. */
  readonly isMetered?: (peer: PeerId) => boolean
  /** The name of the site for whose budget a download from this peer has to wait. */
  readonly spentOn?: (peer: PeerId) => string | undefined
  /** Whether this site's own budget is used up. */
  readonly isSpent?: () => boolean
  /** False while this site's budget has nothing left for that peer. */
  readonly mayServe?: (peer: PeerId) => boolean
  /** Whether a peer may have an image; without one, chunks of which it names only the ids. */
  readonly mayRead?: (peer: PeerId, image?: ImageId) => boolean
  /** Peers to ask for chunks of images that they never saw: those of this site, and the nearest others. */
  readonly neighbours?: () => readonly PeerId[]
}
