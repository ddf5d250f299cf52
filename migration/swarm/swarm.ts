/**
 * The swarm of one peer: downloads images from all peers that hold their chunks, and serves the chunks that this peer
 * holds.
 *
 *   const swarm = openSwarm({ transport, directory, chunks, manifests, clock, dice })
 *   const pull = swarm.download({ image, sources, isSameSite, onProgress, done })     pull.cancel()
 *   swarm.stop()
 *
 * `openSwarm` starts serving: it registers the swarm's and the availability protocols with the transport. Everything runs
 * on ports, so the simulator runs the same code on virtual time.
 */
import type { ImageId } from '../../protocols/ids.ts'
import { withBases } from '../../storage/images/bases.ts'
import { answerAvailability } from '../availability/answers.ts'
import type { DownloadRequest } from './download-requests.ts'
import { Downloads } from './downloads.ts'
import type { SwarmPorts } from './ports.ts'
import { Server } from './server.ts'

export type Swarm = {
  /** Downloads an image. Requests for the same image share one download. */
  download(request: DownloadRequest): { cancel(): void }
  /** Fetches these chunks of a download with a `reader` before all others. */
  hurry(image: ImageId, indexes: readonly number[]): void
  /** Reports that the store has lost chunks of the image, so that it stops counting as complete. */
  damaged(image: ImageId): void
  /** Ends all downloads and closes all channels. */
  stop(): void
}

export function openSwarm(ports: SwarmPorts): Swarm {
  const chunks = ports.bases === undefined ? ports.chunks : withBases(ports.chunks, ports.bases)
  answerAvailability({ ...ports, chunks })
  const server: Server = new Server({ ...ports, chunks }, (peer, image, isActive) =>
    downloads.downloaderChanged(peer, image, isActive),
  )
  const downloads = new Downloads(
    ports,
    (...chunk) => server.chunkStored(...chunk),
    (image) => server.downloadersOf(image),
  )
  return {
    download: (request) => downloads.start(request),
    hurry: (image, indexes) => downloads.hurry(image, indexes),
    damaged: (image) => downloads.complete.forget(image),
    stop() {
      downloads.stop()
      server.stop()
    },
  }
}
