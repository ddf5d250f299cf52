/** The running downloads of one peer, one for each image, and the peers that are banned as sources. */
import type { ChunkId, ImageId, PeerId } from '../../protocols/ids.ts'
import { BAN_MS, DOWNLOADS_MAX } from '../../protocols/limits.ts'
import { failed } from '../../protocols/outcome.ts'
import { CompleteImages } from './complete-images.ts'
import { Download } from './download.ts'
import type { DownloadRequest } from './download-requests.ts'
import type { SwarmPorts } from './ports.ts'

export class Downloads {
  readonly #ports: SwarmPorts
  readonly #chunkStored: (image: ImageId, index: number, id: ChunkId, isCopy: boolean) => void
  readonly #downloadersOf: (image: ImageId) => PeerId[]
  readonly #downloads = new Map<ImageId, Download>()
  readonly complete = new CompleteImages()
  /** With the end of the ban. */
  readonly #banned = new Map<PeerId, number>()

  /** `chunkStored`: a chunk can be served now. `downloadersOf`: peers that download an image from this peer. */
  constructor(
    ports: SwarmPorts,
    chunkStored: (image: ImageId, index: number, id: ChunkId, isCopy: boolean) => void,
    downloadersOf: (image: ImageId) => PeerId[],
  ) {
    this.#ports = ports
    this.#chunkStored = chunkStored
    this.#downloadersOf = downloadersOf
  }

  start(request: DownloadRequest): { cancel(): void } {
    const { image } = request
    let download = this.#downloads.get(image)
    if (download === undefined) {
      if (this.#downloads.size >= DOWNLOADS_MAX) {
        const peer = this.#ports.transport.self
        this.#ports.clock.after(0, () => request.done(failed({ code: 'PEER_BUSY', peer, what: 'downloads' })))
        return { cancel: () => {} }
      }
      const fresh: Download = new Download(request, this.#ports, {
        complete: this.complete,
        chunkStored: (index, id, isCopy) => this.#chunkStored(image, index, id, isCopy),
        isBanned: (peer) => this.#isBanned(peer),
        ban: (peer) => this.#banned.set(peer, this.#ports.clock.nowMs() + BAN_MS),
        ended: () => {
          if (this.#downloads.get(image) === fresh) this.#downloads.delete(image)
        },
      })
      download = fresh
      this.#downloads.set(image, fresh)
    }
    const joined = download.join(request)
    for (const peer of this.#downloadersOf(image)) download.downloaderChanged(peer, true)
    return joined
  }

  /** A peer starts or stops downloading an image from this peer: meanwhile it is a source of that image as well. */
  downloaderChanged(peer: PeerId, image: ImageId, isActive: boolean): void {
    this.#downloads.get(image)?.downloaderChanged(peer, isActive)
  }

  stop(): void {
    for (const download of this.#downloads.values()) download.stop()
  }

  #isBanned(peer: PeerId): boolean {
    const untilMs = this.#banned.get(peer)
    if (untilMs === undefined) return false
    if (this.#ports.clock.nowMs() < untilMs) return true
    this.#banned.delete(peer)
    return false
  }
}
