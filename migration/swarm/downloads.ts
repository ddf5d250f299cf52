/** Manages one peer's running and waiting downloads, one for each image, and the peers that are banned as sources. */
import type { Failure } from '../../protocols/errors.ts'
import type { ChunkId, ImageId, PeerId } from '../../protocols/ids.ts'
import {
  BAN_MS,
  CHUNK_BYTES_MAX,
  DOWNLOAD_BYTES_MAX,
  DOWNLOADS_BYTES_MAX,
  DOWNLOADS_QUEUED_MAX,
} from '../../protocols/limits.ts'
import { failed } from '../../protocols/outcome.ts'
import { batchBytesAmong } from '../block-dedup/batch.ts'
import { CompleteImages } from './complete-images.ts'
import { Download } from './download.ts'
import { nextDownload } from './download-queue.ts'
import type { DownloadRequest } from './download-requests.ts'
import type { SwarmPorts } from './ports.ts'

/**
 * The smallest share of chunk memory that a download gets. With less, a download with the largest chunk size could
 * request no chunk at all.
 */
const SHARE_BYTES_MIN = 1.5 * CHUNK_BYTES_MAX

export class Downloads {
  readonly #ports: SwarmPorts
  readonly #chunkStored: (image: ImageId, index: number, id: ChunkId, isCopy: boolean) => void
  readonly #downloadersOf: (image: ImageId) => PeerId[]
  readonly #downloads = new Map<ImageId, { readonly download: Download; readonly first: DownloadRequest }>()
  /** The waiting requests, oldest first. Each has a callback that receives its cancel handle when its download begins. */
  readonly #waiting = new Map<DownloadRequest, (begun: { cancel(): void }) => void>()
  readonly complete = new CompleteImages()
  /** The time at which each banned peer's ban ends. */
  readonly #banned = new Map<PeerId, number>()

  /**
   * `chunkStored` is called when a chunk can be served to other peers. `downloadersOf` returns the peers that download
   * an image from this peer.
   */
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
    if (this.#downloads.has(request.image)) return this.#join(request)
    const what = `the fetch of image ${request.image}`
    let handle = { cancel: () => this.#refuse(request, { code: 'CANCELLED', what }) }
    this.#waiting.set(request, (begun) => (handle = begun))
    this.#admit()
    if (this.#waiting.size > DOWNLOADS_QUEUED_MAX)
      this.#refuse(request, { code: 'PEER_BUSY', peer: this.#ports.transport.self, what: 'downloads' })
    return { cancel: () => handle.cancel() }
  }

  #admit(): void {
    for (;;) {
      const running = [...this.#downloads.values()].map(({ first }) => first)
      const next = nextDownload(running, this.#waiting.keys())
      if (next === undefined) return
      this.#open(next)
      for (const [request, begun] of this.#waiting)
        if (request.image === next.image && this.#waiting.delete(request)) begun(this.#join(request))
    }
  }

  #open(first: DownloadRequest): void {
    const { image } = first
    const download: Download = new Download(first, this.#ports, {
      complete: this.complete,
      bytesMax: () =>
        Math.min(DOWNLOAD_BYTES_MAX, Math.max(SHARE_BYTES_MIN, DOWNLOADS_BYTES_MAX / this.#downloads.size)),
      batchBytes: () => batchBytesAmong(this.#downloads.size),
      chunkStored: (index, id, isCopy) => this.#chunkStored(image, index, id, isCopy),
      isAnyRead: () => this.#downloads.values().some((each) => each.download.isRead),
      isBanned: (peer) => this.#isBanned(peer),
      ban: (peer) => this.#banned.set(peer, this.#ports.clock.nowMs() + BAN_MS),
      ended: () => {
        if (this.#downloads.get(image)?.download === download) this.#downloads.delete(image)
        if (this.#waiting.size > 0) this.#ports.clock.after(0, () => this.#admit())
      },
    })
    this.#downloads.set(image, { download, first })
  }

  #join(request: DownloadRequest): { cancel(): void } {
    const download = this.#downloads.get(request.image)?.download as Download
    request.onBegin?.()
    const joined = download.join(request)
    for (const peer of this.#downloadersOf(request.image)) download.downloaderChanged(peer, true)
    return joined
  }

  #refuse(request: DownloadRequest, failure: Failure): void {
    if (this.#waiting.delete(request)) this.#ports.clock.after(0, () => request.done(failed(failure)))
  }

  /**
   * Records that a peer has started or stopped downloading an image from this peer. While it downloads, it is also a
   * source of that image.
   */
  downloaderChanged(peer: PeerId, image: ImageId, isActive: boolean): void {
    this.#downloads.get(image)?.download.downloaderChanged(peer, isActive)
  }

  hurry(image: ImageId, indexes: readonly number[]): void {
    this.#downloads.get(image)?.download.hurry(indexes)
  }

  stop(): void {
    for (const request of this.#waiting.keys())
      this.#refuse(request, { code: 'STOPPING', peer: this.#ports.transport.self })
    for (const { download } of this.#downloads.values()) download.stop()
  }

  #isBanned(peer: PeerId): boolean {
    const untilMs = this.#banned.get(peer)
    if (untilMs === undefined) return false
    if (this.#ports.clock.nowMs() < untilMs) return true
    this.#banned.delete(peer)
    return false
  }
}
