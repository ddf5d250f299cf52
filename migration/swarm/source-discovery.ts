/**
 * Finds further sources of a download: the directory knows which peers provide the image, and peers nearby answer
 * whether they hold chunks of it from other images (availability/digest.ts).
 *
 *   idle ─start─▶ searching, with twice the pause each time ─▶ every FIND_SOURCES_MS, until stop
 *
 * A walk through the DHT costs messages to a dozen peers, and so does publishing this peer as a provider. While known
 * sources hold every missing chunk both are delayed, and the next walk waits as long as the download has taken so far.
 */
import type { ChunkId, ImageId, PeerId } from '../../protocols/ids.ts'
import {
  FIND_SOURCES_MS,
  FIND_SOURCES_MS_MIN,
  FIND_SOURCES_TIMEOUT_MS,
  LISTED_CHUNKS_MAX,
  SOURCES_MAX,
} from '../../protocols/limits.ts'
import { backoff, Tasks } from '../../protocols/tasks.ts'
import { type Manifest, readableChunkAt } from '../../storage/images/manifest.ts'
import { sampleOf } from '../availability/questions.ts'
import { Digest } from '../availability/digest.ts'
import { type DownloadState, HERE, NEEDED } from './download-state.ts'
import { KNOWN_MAX, type SourceChannel, type SourceChannels } from './source-channels.ts'
import type { SwarmPorts } from './ports.ts'

type Callbacks = {
  readonly channels: SourceChannels
  /** Returns the download's state, or undefined before the missing chunks are known and after the download has ended. */
  readonly currentDownload: () =>
    | { readonly manifest: Manifest; readonly download: DownloadState }
    | undefined
  /** Returns the only peers that may be asked, or undefined if any peer may be asked. */
  readonly exclusiveSources: () => ReadonlySet<PeerId> | undefined
  /** Publishes this peer as a provider of the image. */
  readonly provide: () => void
  readonly found: (...peers: readonly PeerId[]) => void
}

export class SourceDiscovery {
  readonly #image: ImageId
  readonly #ports: SwarmPorts
  readonly #callbacks: Callbacks
  readonly #digest: Digest
  /** Peers that download the same image from this peer: they will soon hold what they lack. */
  readonly #downloaders = new Set<PeerId>()
  readonly #startedMs: number
  readonly #tasks: Tasks
  /** The time of the next search for sources of the download, or 0 until `start` is called. */
  #nextMs = 0
  readonly #pauses = backoff(FIND_SOURCES_MS_MIN, FIND_SOURCES_MS)
  #walkAtMs = 0

  constructor(image: ImageId, ports: SwarmPorts, callbacks: Callbacks) {
    this.#tasks = new Tasks(ports.clock)
    this.#image = image
    this.#ports = ports
    this.#callbacks = callbacks
    this.#startedMs = ports.clock.nowMs()
    this.#digest = new Digest({
      transport: ports.transport,
      clock: ports.clock,
      tasks: this.#tasks,
      sample: () => this.#sample(),
      worth: (peer) => this.#addHolder(peer),
    })
  }

  get isStarted(): boolean {
    return this.#nextMs > 0
  }

  start(nowMs: number): void {
    // The named sources may suffice, and each of them reports other downloaders: that is cheaper than a walk through
    // the DHT.
    if (!this.#callbacks.channels.hasPeers) return this.#search(nowMs)
    this.#nextMs = nowMs + FIND_SOURCES_MS_MIN
    // A random delay, so that peers that start together do not all walk the DHT at once.
    this.#walkAtMs = nowMs + FIND_SOURCES_MS * (1 + this.#ports.dice())
  }

  tick(nowMs: number): void {
    if (this.isStarted && nowMs >= this.#nextMs) this.#search(nowMs)
  }

  stop(): void {
    this.#tasks.stop()
  }

  /** Records that a peer has started or stopped downloading the same image from this peer. */
  downloaderChanged(peer: PeerId, isActive: boolean): void {
    if (!isActive) this.#downloaders.delete(peer)
    else if (this.#downloaders.size < KNOWN_MAX) this.#downloaders.add(peer)
    const channel = this.#callbacks.channels.get(peer)
    if (isActive && channel?.lacksManifest === true) this.#sendList(channel)
  }

  /** Finds out whether a download source that lacks the image's manifest holds any of the chunks that are missing here. */
  askAvailability(channel: SourceChannel): void {
    if (this.#downloaders.has(channel.peer)) this.#sendList(channel)
    else this.#askByIds(channel.peer)
  }

  #search(nowMs: number): void {
    const { channels, currentDownload, exclusiveSources } = this.#callbacks
    this.#nextMs = nowMs + this.#pauses.next()
    // A DHT walk sends traffic to other sites, so it is skipped while this site's budget is used up.
    const mayWalk = this.#ports.isSpent?.() !== true
    const isDue = nowMs >= this.#walkAtMs || currentDownload() === undefined || this.#countUnavailable() > 0
    if (isDue && mayWalk && exclusiveSources() === undefined) this.#walk(nowMs)
    if (currentDownload() === undefined) return
    // Publishes this peer as a provider, so that other peers can fetch the chunks that it already has.
    if (isDue && mayWalk) this.#callbacks.provide()
    // Peers are asked by chunk id, because a source without the manifest may hold chunks of the image by now, and other
    // peers have not been asked yet.
    for (const channel of channels.open())
      if (channel.lacksManifest && !channel.hasList) this.#askByIds(channel.peer)
    for (const peer of exclusiveSources() ?? this.#ports.neighbours?.() ?? [])
      if (channels.get(peer) === undefined) this.#askByIds(peer)
  }

  #askByIds(peer: PeerId): void {
    if (this.#mayKnowIds(peer)) this.#digest.ask(peer)
  }

  /**
   * Returns whether the peer may learn the image's chunk ids. With the ids, an unauthorised peer could compose an image
   * of its own from those chunks and fetch it.
   */
  #mayKnowIds(peer: PeerId): boolean {
    return this.#ports.mayRead?.(peer, this.#image) !== false
  }

  #walk(nowMs: number): void {
    this.#walkAtMs = nowMs + Math.max(FIND_SOURCES_MS, nowMs - this.#startedMs)
    this.#ports.directory.find(this.#image, SOURCES_MAX, FIND_SOURCES_TIMEOUT_MS, (outcome) => {
      if (this.#tasks.isStopped || !outcome.ok) return
      this.#callbacks.found(...outcome.value)
    })
  }

  /**
   * Counts the missing chunks that no known source holds. A super-seeding source holds all chunks, although it
   * announces few.
   */
  #countUnavailable(): number {
    const download = this.#callbacks.currentDownload()?.download
    if (download === undefined || download.sources.some(({ superSeeds }) => superSeeds)) return 0
    const { holders, state } = download
    let unavailable = 0
    for (let index = 0; index < state.length; index++)
      if (state[index] === NEEDED && holders[index] === 0) unavailable++
    return unavailable
  }

  /**
   * Returns the hashes of a sample of the missing chunks. While some chunks have no known source, it samples only those
   * chunks.
   */
  #sample(): Uint8Array {
    const current = this.#callbacks.currentDownload()
    if (current === undefined) return new Uint8Array(0)
    const { manifest, download } = current
    const { dice, holders, needed, state } = download
    const unavailable = this.#countUnavailable()
    // If more than LISTED_CHUNKS_MAX chunks are missing, the candidates for the sample of missing chunks are spread
    // evenly over the image.
    const step = Math.ceil((unavailable > 0 ? unavailable : needed) / LISTED_CHUNKS_MAX)
    const indexes: number[] = []
    let seen = 0
    for (let index = 0; index < state.length; index++)
      if (state[index] === NEEDED && (unavailable === 0 || holders[index] === 0) && seen++ % step === 0)
        indexes.push(index)
    const idAt = (index: number): ChunkId | undefined => readableChunkAt(manifest, index)
    return sampleOf(idAt, indexes, dice).sample
  }

  /** Dials a peer that lacks the manifest but may hold chunks of the image, and sends it the list of missing chunks. */
  #addHolder(peer: PeerId): void {
    if (this.#callbacks.currentDownload() === undefined) return
    // Publishes this peer as a provider, so that other peers can fetch the chunks that it already has.
    this.#callbacks.provide()
    this.#callbacks.found(peer)
    const channel = this.#callbacks.channels.get(peer)
    if (channel?.lacksManifest === true) this.#sendList(channel)
  }

  /**
   * Sends the ids of the missing chunks to a source without the manifest, once. Includes chunks being verified, as they
   * may be corrupt.
   */
  #sendList(channel: SourceChannel): void {
    const current = this.#callbacks.currentDownload()
    if (current === undefined || channel.hasList || !this.#mayKnowIds(channel.peer)) return
    const { manifest, download } = current
    const { state } = download
    const indexes: number[] = []
    const hashes: Buffer[] = []
    for (let index = 0; index < state.length && indexes.length < LISTED_CHUNKS_MAX; index++) {
      const id = state[index] === HERE ? undefined : readableChunkAt(manifest, index)
      if (id === undefined) continue
      indexes.push(index)
      hashes.push(Buffer.from(id, 'hex'))
    }
    if (indexes.length === 0) return
    channel.hasList = true
    channel.helloMs = this.#ports.clock.nowMs()
    channel.conversation?.list(indexes, Buffer.concat(hashes))
  }
}
