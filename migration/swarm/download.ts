/**
 * Drives one download, from the name of an image to all of its chunks on disk.
 *
 *   finding ─manifest held, or fetched and verified─▶ preparing ─missing chunks known─▶ fetching ─▶ syncing ─▶ ended
 *
 * The picker (picker.ts) decides which chunk is requested from which source; this file passes it events and carries out
 * its effects.
 *
 * Invariants: a chunk that this peer holds, from any image, is not fetched; a frame is stored only after it is
 * verified; the requests' `done` is called once, after everything is synced.
 *
 * Long: the phases share what is known of the download.
 */
import { giveBack } from '../../protocols/buffers.ts'
import { failureOf, GodwitError } from '../../protocols/errors.ts'
import type { ChunkId, ImageId, PeerId } from '../../protocols/ids.ts'
import { INDEXES_MAX, PICK_MS, SOURCES_MAX } from '../../protocols/limits.ts'
import { failed, ok, type Outcome } from '../../protocols/outcome.ts'
import type { Hello } from '../../protocols/swarm/messages.ts'
import { BLANK } from '../../storage/images/blank.ts'
import { isSameSize } from '../../storage/images/changes.ts'
import type { Hold } from '../../storage/images/chunks-in-use.ts'
import { isWorthLanding, type Land, type Landing } from '../../storage/images/landing.ts'
import { chunkCount, chunkLength, type Manifest, readableChunkAt } from '../../storage/images/manifest.ts'
import type { Missing } from '../availability/missing-chunks.ts'
import { listingTimeoutMs } from '../block-dedup/bases.ts'
import { BlockFetch } from './block-fetch.ts'
import type { CompleteImages } from './complete-images.ts'
import type { SourceEvent } from './conversation.ts'
import { DownloadReports } from './download-reports.ts'
import { type DownloadRequest, DownloadRequests } from './download-requests.ts'
import { type DownloadState, startDownload } from './download-state.ts'
import { FrameChoice } from './frame-choice.ts'
import { guardedPorts } from './guarded-ports.ts'
import { ManifestSearch } from './manifest-search.ts'
import { type Effect, type Event, step } from './picker.ts'
import type { SwarmPorts } from './ports.ts'
import { prepare } from './preparation.ts'
import { progressOf, type Report } from './progress.ts'
import { isRead, newReadOrder } from './read-order.ts'
import { type SourceChannel, SourceChannels } from './source-channels.ts'
import { SourceDiscovery } from './source-discovery.ts'

/**
 * The most messages of sources that are queued until the missing chunks are known. An honest source sends fewer,
 * because one section of its chunk map covers many chunks.
 */
const EARLY_EVENTS_MAX = 4_096

/**
 * After this time without progress, the connected sources are assumed to lack the remaining chunks. A search of the
 * directory has usually ended by then.
 */
const STALLED_MS = 3_000

const NOTHING_FETCHED = { dedupBytes: 0, compressedBytes: 0, matchedBytes: 0, duplicateBytes: 0, sources: 0 }

type Callbacks = {
  readonly complete: CompleteImages
  /** Returns this download's share of the memory for chunks. */
  bytesMax(): number
  /** Returns the most bytes of blocks that this download may request in one batch. */
  batchBytes(): number
  /** Called for each stored chunk. `isCopy` is true if the chunk came from a peer of this site. */
  chunkStored(index: number, id: ChunkId, isCopy: boolean): void
  /** Returns whether a guest is reading the image of any download of this peer. */
  isAnyRead(): boolean
  isBanned(peer: PeerId): boolean
  ban(peer: PeerId): void
  ended(): void
}

export class Download {
  readonly #image: ImageId
  readonly #ports: SwarmPorts
  readonly #callbacks: Callbacks
  readonly #requests: DownloadRequests
  readonly #channels: SourceChannels
  readonly #manifestSearch: ManifestSearch
  readonly #discovery: SourceDiscovery
  readonly #reports: DownloadReports
  /** Protects the chunks of the image from garbage collection until the download ends. */
  readonly #hold: Hold
  #room: { release(): void } | undefined
  #phase: 'finding' | 'preparing' | 'fetching' | 'syncing' | 'ended' = 'finding'
  #manifest: Manifest | undefined
  /** An earlier image of the same disk that this peer holds. */
  #like: Manifest | undefined
  /** Whether the image belongs to a later recovery point of a disk, even if this peer lacks the earlier image. */
  readonly #isLater: boolean
  /** The image resembles no other, so it is fetched in whole chunks, and neither end waits for block lists. */
  readonly #isUnique: boolean
  /**
   * The missing chunks, set only if there is an earlier image and few chunks are missing. With this list, no step has
   * to read the whole image.
   */
  #need: number[] | undefined
  /** The time at which the store was last checked for the chunks that this download does not fetch. */
  #checkedMs = 0
  #state: DownloadState | undefined
  /** The fetcher of blocks, or undefined if this download fetches only whole chunks. */
  #blocks: BlockFetch | undefined
  readonly #land: Land | undefined
  /** The base file that takes the chunks in place of the store. */
  #landing: Landing | undefined
  readonly #form = new FrameChoice()
  /** The sources' reports about their chunks that arrived before this download knew which chunks it lacks. */
  #earlyEvents: { channel: SourceChannel; event: SourceEvent }[] = []
  /** Peers of this site that download the same image. */
  readonly #localDownloaders = new Set<PeerId>()
  /** Peers that sent at least one chunk. */
  readonly #senders = new Set<PeerId>()
  /** The site whose budget has stalled the download; empty while it makes progress. */
  #waitsFor = ''

  constructor(
    { image, land, like }: Pick<DownloadRequest, 'image' | 'land' | 'like'>,
    shared: SwarmPorts,
    callbacks: Callbacks,
  ) {
    const ports = guardedPorts(shared, (callback) => this.#guard(callback))
    this.#image = image
    this.#land = land
    this.#isLater = like !== undefined
    this.#isUnique = like === BLANK.image
    this.#ports = ports
    this.#callbacks = callbacks
    this.#requests = new DownloadRequests(shared.clock)
    this.#hold = ports.chunks.hold()
    const isBarred = (peer: PeerId): boolean => callbacks.isBanned(peer) || this.#spentOn(peer) !== undefined
    this.#channels = new SourceChannels(ports, isBarred, {
      opened: this.#guard((channel) => this.#greet(channel)),
      received: this.#guard((channel, event) => this.#receive(channel, event)),
    })
    this.#reports = new DownloadReports(ports.clock, this.#channels)
    this.#manifestSearch = new ManifestSearch(image, this.#channels, ports.manifests, {
      askManifest: (channel, terms) => this.#hello(channel, terms),
      found: this.#guard((manifest) => this.#prepare(manifest)),
      bad: (channel, why) => this.#ban(channel, why),
      failed: (failure) => this.#finish(failed(failure)),
    })
    this.#discovery = new SourceDiscovery(image, ports, {
      channels: this.#channels,
      currentDownload: () => this.#current(),
      exclusiveSources: () => this.#requests.exclusiveSources,
      provide: () => this.#provide(),
      found: (...peers) => this.addSources(...peers),
    })
    if (like === undefined) this.#findManifest()
    else
      ports.manifests.get(like, (outcome) => {
        if (outcome.ok) this.#like = outcome.value
        this.#findManifest()
      })
    this.#scheduleTick()
  }

  #findManifest(): void {
    this.#ports.manifests.get(this.#image, (outcome) => {
      if (this.#phase === 'ended') return
      // The image stops counting as complete. It may have been deleted and its chunks collected, or this download may
      // be repairing it.
      this.#callbacks.complete.forget(this.#image)
      if (outcome.ok) this.#prepare(outcome.value)
      // Whatever kept the manifest from being read locally, other peers may have it.
      else this.#manifestSearch.resume(this.#like, () => this.#callSources())
    })
  }

  join(request: DownloadRequest): { cancel(): void } {
    const isFirstReader = request.reader !== undefined && this.#requests.reader === undefined
    this.#requests.add(request)
    if (isFirstReader) this.#followReader()
    this.#channels.limit(this.#requests.bytesPerSecond)
    // Metered sources are used at once if a guest is waiting, or if only the named peers can help.
    if (request.isUrgent || request.reader || request.exclusive || request.like)
      this.#channels.callsMetered = true
    this.addSources(...request.sources)
    if (this.#manifest !== undefined) this.#answerManifestRequests(this.#manifest)
    return {
      cancel: () => {
        const isCancelled = this.#requests.cancel(request)
        if (isCancelled && this.#requests.isEmpty) this.#end()
      },
    }
  }

  /**
   * Lets a guest's reads decide the order of the chunks. Open channels are opened again, because their sources may
   * super-seed, and so hide chunks that the guest needs.
   */
  #followReader(): void {
    for (const channel of this.#channels.open()) this.#lose(channel)
    this.#blocks?.close()
    this.#blocks = undefined
    this.#beginOrder()
  }

  #beginOrder(): void {
    const { reader } = this.#requests
    if (reader === undefined || this.#state === undefined) return
    this.#state.order = newReadOrder(reader.recorded)
    this.hurry([...reader.missed])
  }

  /** Fetches these chunks before all others, because a guest waits for them. */
  hurry(indexes: readonly number[]): void {
    this.#step({ kind: 'missed', indexes })
  }

  /** Whether a guest is reading this image. */
  get isRead(): boolean {
    const order = this.#state?.order
    return order !== undefined && isRead(order, this.#ports.clock.nowMs())
  }

  /** Adds peers that hold chunks of the image, or soon will. */
  addSources(...peers: readonly PeerId[]): void {
    for (const peer of peers)
      if (this.#requests.allows(peer)) this.#channels.add(peer, this.#requests.isSameSite(peer))
    if (this.#phase === 'fetching' || this.#discovery.isStarted)
      this.#channels.connect(this.#ports.clock.nowMs())
  }

  /**
   * Records that a peer has started or stopped downloading the same image from this peer. While it downloads, it is
   * also a source.
   */
  downloaderChanged(peer: PeerId, isActive: boolean): void {
    if (!this.#requests.allows(peer)) return
    if (isActive) this.addSources(peer)
    this.#discovery.downloaderChanged(peer, isActive)
    if (!this.#requests.isSameSite(peer)) return
    if (!isActive) this.#localDownloaders.delete(peer)
    else if (this.#localDownloaders.size < SOURCES_MAX) this.#localDownloaders.add(peer)
    this.#step({ kind: 'local-downloader', peer, isActive })
  }

  stop(): void {
    const { self } = this.#ports.transport
    this.#finish(failed({ code: 'STOPPING', peer: self }))
  }

  // Time -----------------------------------------------------------------------------------------------------------

  #scheduleTick(): void {
    this.#ports.clock.after(PICK_MS, () => {
      if (this.#phase === 'ended') return
      this.#tick(this.#ports.clock.nowMs())
      this.#scheduleTick()
    })
  }

  #tick(nowMs: number): void {
    // No peer is dialled until it is known that this host lacks part of the image.
    const isCalling = this.#discovery.isStarted && (this.#phase === 'finding' || this.#phase === 'fetching')
    if (isCalling) {
      const isStalled = nowMs - (this.#state?.progressMs ?? this.#manifestSearch.lastDataMs) >= STALLED_MS
      if (isStalled) this.#channels.callsMetered = true
      this.#heedBudgets(isStalled)
      this.#makeRoom(nowMs)
      this.#channels.connect(nowMs)
      this.#discovery.tick(nowMs)
    }
    if (this.#phase === 'finding' && isCalling && !this.#manifestSearch.tick(nowMs)) return this.#starve(1)
    if (this.#state !== undefined) this.#state.bytesMax = this.#callbacks.bytesMax()
    if (this.#state?.order !== undefined) this.#state.order.isOtherRead = this.#callbacks.isAnyRead()
    const receivingFrom = this.#receivingFrom()
    if (this.#phase === 'fetching') this.#blocks?.tick(nowMs, receivingFrom)
    this.#step({ kind: 'tick', receivingFrom })
    this.#reportProgress(nowMs)
  }

  /**
   * Disconnects the sources behind a used-up traffic budget. The download continues, because other sources may have all
   * missing chunks.
   */
  #heedBudgets(isStalled: boolean): void {
    let site = this.#waitsFor
    for (const channel of this.#channels.all()) {
      const spent = this.#spentOn(channel.peer)
      if (spent !== undefined && channel.conversation !== undefined) this.#lose(channel)
      site = spent ?? site
    }
    if (!isStalled) site = ''
    if (site !== this.#waitsFor) this.#requests.reportWait(site)
    this.#waitsFor = site
  }

  #spentOn(peer: PeerId): string | undefined {
    const site = this.#ports.spentOn?.(peer)
    return site === undefined || this.#requests.isUrgent ? undefined : site
  }

  #starve(missing: number): void {
    const site = this.#waitsFor
    this.#finish(
      failed(
        site === '' ? { code: 'NO_SOURCE', image: this.#image, missing } : { code: 'BUDGET_SPENT', site },
      ),
    )
  }

  /** Returns the sources that sent a part of a chunk since the last tick. */
  #receivingFrom(): Set<PeerId> {
    const channels = this.#channels.open().filter(({ conversation }) => conversation?.isReceiving() === true)
    return new Set(channels.map(({ peer }) => peer))
  }

  /** Disconnects sources that have nothing to send if other peers wait for a connection slot. */
  #makeRoom(nowMs: number): void {
    const isIdle = (peer: PeerId): boolean => {
      if (this.#state === undefined) return this.#channels.get(peer)?.lacksManifest === true
      const source = this.#state.sources.find((each) => each.peer === peer)
      return source === undefined || (source.isExhausted && source.requests.size === 0)
    }
    this.#channels.makeRoom(nowMs, (peer) => {
      if (!isIdle(peer)) return false
      this.#step({ kind: 'lost', peer })
      return true
    })
  }

  #callSources(): void {
    if (this.#phase === 'ended') return
    const nowMs = this.#ports.clock.nowMs()
    this.#manifestSearch.start(nowMs)
    this.#channels.connect(nowMs)
    this.#discovery.start(nowMs)
  }

  // The missing chunks ---------------------------------------------------------------------------------------------

  #prepare(manifest: Manifest): void {
    this.#phase = 'preparing'
    this.#manifest = manifest
    this.#answerManifestRequests(manifest)
    if (this.#requests.isEmpty) return this.#end()
    const isStopped = (): boolean => this.#phase === 'ended'
    const reserved = (room: { release(): void }): void => {
      if (isStopped()) room.release()
      else this.#room = room
    }
    prepare(
      { manifest, complete: this.#completeLike(manifest) },
      this.#ports,
      { isStopped, reserved },
      this.#guard((outcome) => {
        if (outcome.ok) this.#openLanding(manifest, outcome.value)
        else this.#finish(outcome)
      }),
    )
  }

  /**
   * Returns the earlier image that the download is compared with, if it is known to be complete. The manifests of both
   * images are stored at this moment, so garbage collection cannot have deleted the chunks that they share.
   */
  #completeLike(manifest: Manifest): Manifest | undefined {
    const like = this.#like
    const nowMs = this.#ports.clock.nowMs()
    const isUsable = like !== undefined && isSameSize(like, manifest) && this.#ports.manifests.has(like.image)
    const checkedMs = isUsable ? this.#callbacks.complete.checkedMs(like.image, nowMs) : undefined
    this.#checkedMs = checkedMs ?? nowMs
    return checkedMs === undefined ? undefined : like
  }

  #answerManifestRequests(manifest: Manifest): void {
    this.#requests.answerManifestRequests({ manifest, report: this.#report(manifest, NOTHING_FETCHED) })
  }

  #openLanding(manifest: Manifest, missing: Missing): void {
    if (this.#land === undefined || !isWorthLanding(manifest, missing.count))
      return this.#fetch(manifest, missing)
    const opened = (landing: Landing | undefined): void => {
      this.#landing = landing
      if (this.#phase !== 'ended') this.#fetch(manifest, missing)
    }
    this.#land(manifest, this.#guard(opened))
  }

  #fetch(manifest: Manifest, missing: Missing): void {
    const { clock, dice, transport } = this.#ports
    this.#state = startDownload(manifest, missing, dice, clock.nowMs(), transport.self)
    if (missing.count === 0) return this.#sync()
    this.#phase = 'fetching'
    if (this.#earlier() !== undefined && missing.count <= INDEXES_MAX) this.#need = [...missing]
    this.#blocks = this.#openBlocks(manifest)
    this.#beginOrder()
    for (const channel of this.#channels.open()) {
      if (channel.lacksManifest) this.#discovery.askAvailability(channel)
      // A source that was asked for the manifest's differences sends its map of held chunks only on request.
      else if (channel.helloMs === 0 || this.#like !== undefined) this.#greet(channel)
    }
    for (const peer of this.#localDownloaders) this.#step({ kind: 'local-downloader', peer, isActive: true })
    for (const { channel, event } of this.#earlyEvents.splice(0)) this.#receive(channel, event)
    this.#callSources()
  }

  /** Returns the earlier image if it has the same chunk size, so that its chunks line up with the new image's. */
  #earlier(): Manifest | undefined {
    return this.#like?.chunkBytes === this.#manifest?.chunkBytes ? this.#like : undefined
  }

  #current(): { readonly manifest: Manifest; readonly download: DownloadState } | undefined {
    if (this.#phase !== 'fetching') return undefined
    return { manifest: this.#manifest as Manifest, download: this.#state as DownloadState }
  }

  // Sources --------------------------------------------------------------------------------------------------------

  #greet(channel: SourceChannel): void {
    const nowMs = this.#ports.clock.nowMs()
    if (this.#manifest === undefined) return this.#manifestSearch.connected(channel, nowMs)
    // `#fetch` greets the source later, once the missing chunks are known.
    if (this.#like !== undefined && this.#phase === 'preparing') return
    channel.helloMs = nowMs
    this.#hello(channel, this.#need && { need: this.#need })
  }

  #hello(channel: SourceChannel, terms?: Pick<Hello, 'group' | 'changes' | 'need'>): void {
    const { purpose, reader } = this.#requests
    channel.conversation?.hello(this.#image, this.#ports.blocks !== undefined && reader === undefined, {
      ...terms,
      // A source super-seeds only to a peer that reports its gains.
      ...(reader && { gains: false }),
      ...(purpose && { purpose }),
    })
  }

  #receive(channel: SourceChannel, event: SourceEvent): void {
    const { peer } = channel
    if (this.#phase === 'ended' || (channel.conversation === undefined && event.kind !== 'closed')) return
    switch (event.kind) {
      case 'tree':
      case 'leaves':
      case 'slices':
      case 'group':
      case 'group-part':
        if (this.#phase === 'finding') this.#manifestSearch.receive(channel, event, this.#ports.clock.nowMs())
        return
      case 'unknown':
        channel.lacksManifest = true
        channel.isAskedForManifest = false
        if (this.#phase === 'fetching') this.#discovery.askAvailability(channel)
        return
      case 'peers':
        return this.addSources(...event.peers)
      case 'bad':
        this.#ports.transport.blame(peer, `swarm: ${event.why}`)
        return this.#lose(channel)
      case 'closed':
        return this.#lose(channel)
      case 'have':
      case 'have-more':
        return this.#receiveAvailability(channel, event)
      case 'blocks':
        if (event.message.kind === 'blocks') channel.sendsBlocks = true
        return this.#blocks?.receive(peer, event.message)
      case 'lack':
        return this.#step({ ...event, peer })
      case 'piece':
        return this.#step({ kind: 'piece', peer, index: event.index, bytes: event.frame.length }, event.frame)
    }
  }

  #receiveAvailability(
    channel: SourceChannel,
    event: Extract<SourceEvent, { kind: 'have' | 'have-more' }>,
  ): void {
    const { peer } = channel
    if (this.#phase === 'finding' || this.#phase === 'preparing') {
      if (this.#earlyEvents.length >= EARLY_EVENTS_MAX) return this.#ban(channel, 'too many early messages')
      this.#earlyEvents.push({ channel, event })
      return
    }
    if (event.kind === 'have' && event.total !== chunkCount(this.#manifest as Manifest))
      return this.#ban(channel, 'a map of another image')
    this.#addSource(channel)
    if (event.kind === 'have-more') return this.#step({ ...event, peer })
    this.#step({ ...event, peer, superSeeds: event.gains })
    const state = this.#current()?.download
    if (state === undefined) return
    if (event.gains) this.#reports.addSuperSeeder(channel, state)
    else this.#reports.sourceReported(state)
  }

  #addSource(channel: SourceChannel): void {
    if (channel.isSource) return
    channel.isSource = true
    const { peer, isSameSite, sendsBlocks, helloMs } = channel
    const rttMs = Math.max(1, this.#ports.clock.nowMs() - helloMs)
    this.#step({ kind: 'source', peer, isSameSite, rttMs, isMetered: this.#ports.isMetered?.(peer) === true })
    // Inside a site the CPU is slower than the link, so chunks are sent as they are stored. A later recovery point is
    // the exception, because it differs in only a few blocks of each chunk.
    if (sendsBlocks && (!isSameSite || this.#earlier() !== undefined)) this.#blocks?.join(peer, isSameSite)
  }

  #lose(channel: SourceChannel): void {
    this.#channels.disconnect(channel)
    this.#manifestSearch.lost(channel)
    this.#earlyEvents = this.#earlyEvents.filter((early) => early.channel !== channel)
    this.#blocks?.lost(channel.peer)
    if (this.#phase === 'fetching') this.#step({ kind: 'lost', peer: channel.peer })
  }

  #ban(channel: SourceChannel, why: string): void {
    this.#ports.transport.blame(channel.peer, `swarm: ${why}`)
    this.#callbacks.ban(channel.peer)
    this.#lose(channel)
  }

  #openBlocks(manifest: Manifest): BlockFetch | undefined {
    const { blocks } = this.#ports
    if (blocks === undefined || this.#isUnique || this.#requests.reader) return undefined
    return new BlockFetch(
      manifest,
      {
        patienceMs: listingTimeoutMs(this.#state?.meter.dedupBytes ?? 0, this.#requests.isUrgent),
        earlier: this.#earlier(),
        isMove: this.#requests.purpose === 'moves',
      },
      { ...this.#ports, ...blocks },
      {
        batchBytes: () => this.#callbacks.batchBytes(),
        send: (peer, request) => this.#channels.get(peer)?.conversation?.ask(request),
        setCapacity: (peer, chunks) => this.#step({ kind: 'block-capacity', peer, chunks }),
        assembled: (peer, index, frame, wireBytes) =>
          this.#step({ kind: 'assembled', peer, index, bytes: frame.length }, frame, wireBytes),
        returned: (peer, indexes, wholeOnly) => this.#step({ kind: 'returned', peer, indexes, wholeOnly }),
        advanced: (peer) => this.#step({ kind: 'advanced', peer }),
        silent: (peer) => {
          const channel = this.#channels.get(peer)
          if (channel !== undefined) this.#lose(channel)
        },
        ban: (peer, why) => {
          const channel = this.#channels.get(peer)
          if (channel !== undefined) this.#ban(channel, why)
        },
      },
    )
  }

  // The picker's effects -------------------------------------------------------------------------------------------

  /**
   * Passes an event to the picker and carries out its effects. `frame` is the event's chunk. `wireBytes` is the traffic
   * for that chunk, if it was assembled from blocks.
   */
  #step(event: Event, frame?: Uint8Array, wireBytes?: number): void {
    if (this.#phase !== 'fetching') return
    const effects = step(this.#state as DownloadState, event, this.#ports.clock.nowMs())
    for (const effect of effects) this.#perform(effect, frame, wireBytes)
  }

  #perform(effect: Effect, frame: Uint8Array | undefined, wireBytes: number | undefined): void {
    if (this.#phase !== 'fetching') return
    switch (effect.kind) {
      case 'want': {
        const channel = this.#channels.get(effect.peer)
        // The store would keep a raw chunk as it is, so only a landing gets such chunks.
        const isRaw = this.#form.isRaw && this.#landing?.isOpen === true && channel?.isSameSite === true
        return channel?.conversation?.want(
          effect.indexes,
          isRaw && this.#requests.bytesPerSecond === Infinity,
        )
      }
      case 'cancel':
        return this.#channels.get(effect.peer)?.conversation?.cancel(effect.indexes)
      case 'fetch-blocks':
        return this.#blocks?.fetch(effect.peer, effect.indexes)
      case 'write':
        return this.#write(effect.peer, effect.index, frame as Uint8Array, wireBytes)
      case 'ban':
      case 'drop': {
        if (effect.kind === 'ban') {
          this.#callbacks.ban(effect.peer)
          this.#ports.transport.blame(effect.peer, `swarm: chunk ${effect.index} is not what its name says`)
        }
        const channel = this.#channels.get(effect.peer)
        return channel === undefined ? undefined : this.#lose(channel)
      }
      case 'complete':
        return this.#sync()
      case 'starved':
        return this.#starve(effect.missing)
    }
  }

  #write(peer: PeerId, index: number, frame: Uint8Array, wireBytes: number | undefined): void {
    const manifest = this.#manifest as Manifest
    const id = readableChunkAt(manifest, index)
    if (id === undefined) {
      giveBack(frame)
      const what = `the manifest of image ${this.#image}`
      return this.#finish(failed({ code: 'DATA_CORRUPT', what, why: 'the disk has changed it' }))
    }
    const bytes = frame.length
    const written = (outcome: Outcome<void>): void => {
      giveBack(frame)
      if (this.#phase !== 'fetching') return
      if (outcome.ok) {
        this.#senders.add(peer)
        const channel = this.#channels.get(peer)
        if (channel !== undefined) this.#channels.resetBackoff(channel)
        this.#callbacks.chunkStored(index, id, channel?.isSameSite === true)
        this.#reports.chunkGained(index)
        this.#requests.reader?.onStored(index)
        this.#step({ kind: 'stored', index, bytes, ...(wireBytes !== undefined && { wireBytes }) })
      } else if (outcome.failure.code === 'CHUNK_CORRUPT') this.#step({ kind: 'corrupt', peer, index, bytes })
      else this.#finish(outcome)
    }
    const chunkBytes = chunkLength(manifest, index)
    if (this.#landing?.isOpen === true) {
      this.#form.received(this.#ports.clock.nowMs(), bytes, chunkBytes)
      return this.#landing.write(index, id, [frame], this.#guard(written))
    }
    const earlier = this.#earlier()
    const like = earlier && index < chunkCount(earlier) ? readableChunkAt(earlier, index) : undefined
    // An assembled chunk was hashed and packed by this process, so the store need not verify it again.
    if (wireBytes !== undefined) this.#ports.chunks.put([{ id, frame, chunkBytes, like }], written)
    else this.#ports.chunks.write(id, frame, chunkBytes, written, like)
  }

  // The end --------------------------------------------------------------------------------------------------------

  #sync(): void {
    this.#phase = 'syncing'
    this.#blocks?.close()
    this.#reports.flush()
    this.#channels.close()
    this.#ports.chunks.sync((outcome) => {
      if (this.#phase === 'ended') return
      if (!outcome.ok) return this.#finish(outcome)
      this.#callbacks.complete.add(this.#image, this.#checkedMs)
      this.#provide()
      // A landing makes the image's block list itself.
      if (!this.#isLater && this.#landing?.isOpen !== true) this.#ports.imageStored?.(this.#image)
      const manifest = this.#manifest as Manifest
      const { dedupBytes, compressedBytes, duplicateBytes } = (this.#state as DownloadState).meter
      const matchedBytes = this.#blocks?.matchedBytes ?? 0
      const sources = this.#senders.size
      const fetched = { dedupBytes, compressedBytes, matchedBytes, duplicateBytes, sources }
      this.#finish(ok({ manifest, report: this.#report(manifest, fetched) }))
    }, this.#hold)
  }

  /**
   * Publishes this peer in the directory as a provider of the image. Later recovery points are not published: a peer
   * may hold thousands, and other peers find them through the points' records.
   */
  #provide(): void {
    if (!this.#isLater) this.#ports.directory.provide(this.#image)
  }

  #report(manifest: Manifest, fetched: typeof NOTHING_FETCHED): Report {
    const wireBytes = this.#channels.wireBytes()
    return { logicalBytes: manifest.bytes, ...fetched, wireBytes, links: this.#channels.byPeer() }
  }

  /**
   * Wraps a callback so that a bug in it fails only this download. That is safe, because the download's state is
   * dropped, and only verified chunks are stored.
   */
  #guard<A extends unknown[]>(callback: (...args: A) => unknown): (...args: A) => unknown {
    return (...args) => {
      try {
        return callback(...args)
      } catch (error) {
        const { reportBug } = this.#ports
        // A GodwitError is rethrown, so that the sender of the frame is blamed. Errors in the cleanup or in a
        // requester's callback, such as a move's, are rethrown too, because their half-changed state cannot be dropped
        // here.
        const passes = error instanceof GodwitError || this.#phase === 'ended' || this.#requests.isReporting
        if (passes || reportBug === undefined) throw error
        reportBug(error)
        return this.#finish(failed(failureOf(error)))
      }
    }
  }

  #finish(outcome: Outcome<{ manifest: Manifest; report: Report }>): void {
    if (this.#phase === 'ended') return
    if (this.#waitsFor !== '') this.#requests.reportWait('')
    if (outcome.ok) this.#reportProgress(Infinity)
    this.#requests.finish(outcome)
    this.#end()
  }

  #end(): void {
    if (this.#phase === 'ended') return
    this.#phase = 'ended'
    this.#blocks?.close()
    this.#hold.release()
    this.#room?.release()
    this.#discovery.stop()
    this.#manifestSearch.stop()
    this.#channels.close()
    this.#callbacks.ended()
  }

  #reportProgress(nowMs: number): void {
    const state = this.#state
    if (state === undefined) return
    this.#requests.reportProgress(nowMs, () => ({
      ...progressOf(state.meter),
      wireBytes: this.#channels.wireBytes(),
      sources: state.sources.length,
    }))
  }
}
