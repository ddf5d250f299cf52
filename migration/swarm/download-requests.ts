/**
 * Combines the requests that share one download: merges their allowed sources and rate limits, and delivers progress
 * and results to each request.
 */
import type { Clock } from '../../protocols/clock.ts'
import type { ImageId, PeerId } from '../../protocols/ids.ts'
import { type Done, failed, ok, type Outcome } from '../../protocols/outcome.ts'
import type { Land } from '../../storage/images/landing.ts'
import type { Manifest } from '../../storage/images/manifest.ts'
import type { Progress, Report } from './progress.ts'

const PROGRESS_MS = 250

export type Result = { readonly manifest: Manifest; readonly report: Report }

/** What a download needs to know about a guest that already runs on its image (read-order.ts). */
export type Reader = {
  /** The chunks that the guest has missed so far. `Swarm.hurry` reports later misses. */
  readonly missed: ReadonlySet<number>
  /** The chunks that an earlier boot has read, in order. */
  readonly recorded: readonly number[]
  /** Called for each chunk that can be read from the store. */
  onStored(index: number): void
}

export type DownloadRequest = {
  readonly image: ImageId
  /**
   * Peers that may hold the image, or chunks of it from other images. The directory of the peers that provide each
   * image is searched for more.
   */
  readonly sources: readonly PeerId[]
  /** Ask only `sources`, unless another request for the same image allows any peer. */
  readonly exclusive?: boolean
  /** The rate limit for the download, over all sources together. */
  readonly bytesPerSecond?: number | undefined
  /**
   * Set if a guest is off until the image has arrived. Time then matters more than bytes, and no traffic budget delays
   * the download.
   */
  readonly isUrgent?: boolean | undefined
  /** The traffic category under which the download's bytes are counted. The default is images. */
  readonly purpose?: 'replicas' | 'moves' | undefined
  /** The lane of the queue in which the download waits (download-queue.ts). The default is the lane of moves and pulls. */
  readonly lane?: 'first-copy' | 'replica' | 'backup' | undefined
  /** If set, the download fetches only the manifest, and does not publish this peer as a provider. */
  readonly only?: 'manifest'
  /**
   * An earlier image of the same disk, as for a recovery point. If this peer holds that image, only the differences are
   * fetched. The new image is not published in the directory. Only the first request of a download can name an earlier
   * image. Pass the blank image if there is no earlier image, as for a delta: the download then fetches whole chunks.
   */
  readonly like?: ImageId | undefined
  /** Set if a guest already runs on the image. Chunks are then fetched whole, in the order in which it needs them. */
  readonly reader?: Reader | undefined
  /**
   * Set if the image is to be the base of a disk, and comes from this site. Its chunks are then written into that base,
   * if most of them are missing. Only the first request of a download can ask for that.
   */
  readonly land?: Land | undefined
  /** Returns whether a peer belongs to this site. Such peers are preferred as sources. */
  readonly isSameSite: (peer: PeerId) => boolean
  /** Called when the download leaves the queue and begins. */
  readonly onBegin?: () => void
  /** Called up to four times a second while something changes, and at the end. */
  readonly onProgress: (progress: Progress) => void
  /**
   * Called with the name of the site whose traffic budget stalls the download, and with an empty string when the
   * download resumes.
   */
  readonly onWait?: ((site: string) => void) | undefined
  /** Called once, never before `download` returns. Fails with CANCELLED, NO_SOURCE, BUDGET_SPENT, or an error of the disk. */
  readonly done: Done<Result>
}

export class DownloadRequests {
  readonly #clock: Clock
  readonly #requests = new Set<DownloadRequest>()
  #isSameSite: (peer: PeerId) => boolean = () => false
  #exclusiveSources: Set<PeerId> | undefined
  #reportedMs = 0
  #reported = ''
  #isReporting = false

  constructor(clock: Clock) {
    this.#clock = clock
  }

  get isEmpty(): boolean {
    return this.#requests.size === 0
  }

  /** Whether a callback of a request is running, or has thrown. */
  get isReporting(): boolean {
    return this.#isReporting
  }

  /** The only peers that may be asked, or undefined if any peer may be asked. */
  get exclusiveSources(): ReadonlySet<PeerId> | undefined {
    return this.#exclusiveSources
  }

  /** The highest rate limit among the requests, so that no request slows down another. */
  get bytesPerSecond(): number {
    return Math.max(...[...this.#requests].map(({ bytesPerSecond = Infinity }) => bytesPerSecond))
  }

  get isUrgent(): boolean {
    return [...this.#requests].some(({ isUrgent }) => isUrgent)
  }

  get reader(): Reader | undefined {
    return this.#requests.values().find(({ reader }) => reader)?.reader
  }

  /** The traffic category of the oldest request. */
  get purpose(): DownloadRequest['purpose'] {
    return [...this.#requests][0]?.purpose
  }

  isSameSite(peer: PeerId): boolean {
    return this.#isSameSite(peer)
  }

  allows(peer: PeerId): boolean {
    return this.#exclusiveSources?.has(peer) !== false
  }

  add(request: DownloadRequest): void {
    const isExclusive = request.exclusive === true
    if (this.isEmpty) {
      this.#isSameSite = request.isSameSite
      if (isExclusive) this.#exclusiveSources = new Set(request.sources)
    } else if (!isExclusive) this.#exclusiveSources = undefined
    else for (const peer of request.sources) this.#exclusiveSources?.add(peer)
    this.#requests.add(request)
  }

  /** Ends a request with CANCELLED. Returns false if the request had ended already. */
  cancel(request: DownloadRequest): boolean {
    if (!this.#requests.delete(request)) return false
    const what = `the fetch of image ${request.image}`
    this.#clock.after(0, () => request.done(failed({ code: 'CANCELLED', what })))
    return true
  }

  /** Ends the requests that want no more than the manifest. */
  answerManifestRequests(result: Result): void {
    for (const request of this.#requests) {
      if (request.only !== 'manifest') continue
      this.#requests.delete(request)
      this.#clock.after(0, () => request.done(ok(result)))
    }
  }

  /** Reports changed progress to all requests, at most every PROGRESS_MS. `progress` is called only if a report is due. */
  reportProgress(nowMs: number, progress: () => Progress): void {
    if (nowMs - this.#reportedMs < PROGRESS_MS) return
    this.#reportedMs = nowMs
    const current = progress()
    const text = JSON.stringify(current)
    if (text === this.#reported) return
    this.#reported = text
    this.#report(({ onProgress }) => onProgress(current))
  }

  reportWait(site: string): void {
    this.#report(({ onWait }) => onWait?.(site))
  }

  #report(tell: (request: DownloadRequest) => void): void {
    this.#isReporting = true
    for (const request of this.#requests) tell(request)
    this.#isReporting = false
  }

  /** Ends all requests with one outcome. */
  finish(outcome: Outcome<Result>): void {
    const requests = [...this.#requests]
    this.#requests.clear()
    for (const { done } of requests) this.#clock.after(0, () => done(outcome))
  }
}
