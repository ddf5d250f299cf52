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
  /** The download; undefined until the missing chunks are known, and after the end. */
  readonly currentDownload: () =>
    | { readonly manifest: Manifest; readonly download: DownloadState }
    | undefined
  /** The only peers to ask; undefined: any peer. */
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
  /** 0 until `start`. */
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
    // A random delay, so that peers that start together do not all walk at once.
    this.#walkAtMs = nowMs + FIND_SOURCES_MS * (1 + this.#ports.dice())
  }

  tick(nowMs: number): void {
    if (this.isStarted && nowMs >= this.#nextMs) this.#search(nowMs)
  }

  stop(): void {
    this.#tasks.stop()
  }

  /** A peer starts or stops downloading the same image from this peer. */
  downloaderChanged(peer: PeerId, isActive: boolean): void {
    if (!isActive) this.#downloaders.delete(peer)
    else if (this.#downloaders.size < KNOWN_MAX) this.#downloaders.add(peer)
    const channel = this.#callbacks.channels.get(peer)
    if (isActive && channel?.lacksManifest === true) this.#sendList(channel)
  }

  /** Finds out whether a source without the manifest holds missing chunks. */
  askAvailability(channel: SourceChannel): void {
    if (this.#downloaders.has(channel.peer)) this.#sendList(channel)
    else this.#askByIds(channel.peer)
  }

  #search(nowMs: number): void {
    const { channels, currentDownload, exclusiveSources } = this.#callbacks
    this.#nextMs = nowMs + this.#pauses.next()
    // A walk leaves the site.
    const mayWalk = this.#ports.isSpent?.() !== true
    const isDue = nowMs >= this.#walkAtMs || currentDownload() === undefined || this.#countUnavailable() > 0
    if (isDue && mayWalk && exclusiveSources() === undefined) this.#walk(nowMs)
    if (currentDownload() === undefined) return
    // Other peers can fetch what is here already.
    if (isDue && mayWalk) this.#callbacks.provide()
    // A source without the manifest may hold chunks of the image by now, and other peers have not been asked yet.
    for (const channel of channels.open())
      if (channel.lacksManifest && !channel.hasList) this.#askByIds(channel.peer)
    for (const peer of exclusiveSources() ?? this.#ports.neighbours?.() ?? [])
      if (channels.get(peer) === undefined) this.#askByIds(peer)
  }

  #askByIds(peer: PeerId): void {
    if (this.#mayKnowIds(peer)) this.#digest.ask(peer)
  }

  /** With the ids of chunks a peer could make an image of its own out of them, and fetch that. */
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

  /** Number of missing chunks that no known source holds. A super-seeding source holds all, but reports few. */
  #countUnavailable(): number {
    const download = this.#callbacks.currentDownload()?.download
    if (download === undefined || download.sources.some(({ superSeeds }) => superSeeds)) return 0
    const { holders, state } = download
    let unavailable = 0
    for (let index = 0; index < state.length; index++)
      if (state[index] === NEEDED && holders[index] === 0) unavailable++
    return unavailable
  }

  /** Hashes of some missing chunks; only of those that no known source holds, while there are any. */
  #sample(): Uint8Array {
    const current = this.#callbacks.currentDownload()
    if (current === undefined) return new Uint8Array(0)
    const { manifest, download } = current
    const { dice, holders, needed, state } = download
    const unavailable = this.#countUnavailable()
    // Spread over the image where there are more than a list may hold.
    const step = Math.ceil((unavailable > 0 ? unavailable : needed) / LISTED_CHUNKS_MAX)
    const indexes: number[] = []
    let seen = 0
    for (let index = 0; index < state.length; index++)
      if (state[index] === NEEDED && (unavailable === 0 || holders[index] === 0) && seen++ % step === 0)
        indexes.push(index)
    const idAt = (index: number): ChunkId | undefined => readableChunkAt(manifest, index)
    return sampleOf(idAt, indexes, dice).sample
  }

  /** A peer without the manifest holds chunks of the image, or cannot tell: call it, and send it the list. */
  #addHolder(peer: PeerId): void {
    if (this.#callbacks.currentDownload() === undefined) return
    // Other peers can fetch what is here already.
    this.#callbacks.provide()
    this.#callbacks.found(peer)
    const channel = this.#callbacks.channels.get(peer)
    if (channel?.lacksManifest === true) this.#sendList(channel)
  }

  /**
   * Sends the missing chunks to a source without the manifest, once. Includes chunks being verified, as they may be
   * corrupt.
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
