/**
 * Fetches chunks of one download by blocks (decision 13): assembles them from blocks of images that this peer holds,
 * and from the missing blocks, which the source sends. For each source:
 *
 *   waiting ──prints-of──▶ printed ──bases searched──▶ planned ──blocks-of──▶ in flight ──▶ assembled
 *                             └── no block is missing ──────────────────────────────────▶ assembled
 *   any failure, and `plain` ──▶ returned to the picker, to be fetched whole
 *
 * Fingerprints of the next chunks are requested while blocks are in flight, and the next batch when the first part of
 * the previous one arrives: the source compresses one batch while it sends another.
 *
 * The CPU load at either end must not change how many bytes are sent, so a source that is slow keeps sending blocks.
 * While it owes an answer:
 *
 *   nothing arrives for SOURCE_SILENT_MS   it is disconnected; other sources take its chunks, or it does when it is back
 *   only heartbeats for BLOCK_ANSWER_MS    its work hangs: whole chunks
 *
 * Invariants: a source gets requests only after it announced `blocks`; an unrequested answer is ignored, or ends its
 * channel. Bounds for each source: PRINTS_CHUNKS_MAX chunks fingerprinted and as many planned, two batches in progress,
 * one of them being read.
 */
import type { Clock } from '../../protocols/clock.ts'
import type { PeerId } from '../../protocols/ids.ts'
import {
  BLOCK_ANSWER_MS,
  LEND_CHUNKS_MIN,
  PICK_MS,
  PRINTS_CHUNKS_MAX,
  SOURCE_SILENT_MS,
} from '../../protocols/limits.ts'
import type { BlockAnswer, BlockRequest } from '../../protocols/swarm/block-messages.ts'
import type { StoredChunk } from '../../storage/images/block-work.ts'
import { readableChunkAt, type Manifest } from '../../storage/images/manifest.ts'
import { decodeSketch, type Sketch } from '../../storage/images/sketch.ts'
import { blocksOf, plannedOf, printBytes, printsIn, windowFrom } from '../block-dedup/block-questions.ts'
import { ChunkAssembly } from '../block-dedup/chunk-assembly.ts'
import { type BasePorts, Bases, afterListing } from '../block-dedup/bases.ts'
import { type Batch, batchesOf, type Planned } from '../block-dedup/batch.ts'
import { Delivery } from '../block-dedup/delivery.ts'
import { literalBytes } from '../block-dedup/delta.ts'
import { type AskedBatch, DeltaPace } from '../block-dedup/delta-pace.ts'
import { type Method, methodOf, LinkRate, RATE_BYTES_MIN } from '../block-dedup/cost-benefit.ts'

type Callbacks = {
  batchBytes(): number
  send(peer: PeerId, request: BlockRequest): void
  /** Sets the most chunks whose missing blocks may be fetched from this source at once. */
  setCapacity(peer: PeerId, chunks: number): void
  /** Delivers an assembled chunk. `wireBytes` were received for it, and the remainder came from local images. */
  assembled(peer: PeerId, index: number, frame: Uint8Array, wireBytes: number): void
  returned(peer: PeerId, indexes: readonly number[], wholeOnly: boolean): void
  /**
   * Reports progress on the source's chunks. A busy peer may need longer for one chunk than the download's stall
   * timeout.
   */
  advanced(peer: PeerId): void
  /** Reports that the source has sent nothing for too long, and may be dead. */
  silent(peer: PeerId): void
  /** Bans a source that broke the protocol. */
  ban(peer: PeerId, why: string): void
}

type BlockSource = {
  readonly peer: PeerId
  readonly assembly: ChunkAssembly
  /** Chunks whose fingerprints are not requested yet. */
  readonly waiting: Set<number>
  /** Chunks whose fingerprints are requested. */
  printing: readonly number[]
  /** The chunks whose blocks are being searched for in similar local images. */
  planning: readonly number[]
  readonly batches: Batch[]
  /** Requested batches that are not read to the end, in the order of the requests. */
  readonly deliveries: { readonly number: number; readonly delivery: Delivery; readonly asked: AskedBatch }[]
  /** Whether the zstd dictionary for the next batch of blocks is being read. */
  isReadingDictionary: boolean
  /** Chunks that are planned or in flight, with the bytes received for each. */
  readonly planned: Map<number, number>
  batchCount: number
  readonly rate: LinkRate
  /** The state that chooses the compression level of the fetched blocks. Only the download of a move has it. */
  readonly pace: DeltaPace | undefined
  assembledCount: number
  failedCount: number
  readonly isNear: boolean
  /** When the source last sent a part of an answer, or last had no request pending. `heardMs` also counts heartbeats. */
  advancedMs: number
  heardMs: number
}

type BlockFetchOptions = {
  /** How long each end of a download may take to make the missing lists of its images' block fingerprints. */
  readonly patienceMs: number
  /**
   * An earlier image of the disk, if this peer has one. Blocks are then copied only from that image, and neither the
   * source nor this peer needs a stored list of block fingerprints.
   */
  readonly earlier: Manifest | undefined
  readonly isMove: boolean
}

export class BlockFetch {
  readonly #manifest: Manifest
  readonly #ports: BasePorts & { readonly clock: Clock }
  readonly #callbacks: Callbacks
  readonly #bases: Bases
  readonly #sources = new Map<PeerId, BlockSource>()
  /**
   * The state of the search for similar local images. It uses a sketch (a sample of the image's block fingerprints)
   * from one source, or else the first fingerprints that arrive.
   */
  #search: 'listing' | 'none' | 'asked' | 'unsketched' | 'searching' | 'found' | 'nothing' = 'listing'
  /** The fingerprints that arrived before the search for similar images ended. */
  readonly #printsWaiting: {
    readonly source: BlockSource
    readonly indexes: readonly number[]
    readonly prints: Uint8Array[]
  }[] = []
  #sketchFrom: BlockSource | undefined
  readonly #patienceMs: number
  readonly #isMove: boolean
  /** The time of the last tick, and how long the event loop was stalled before that tick. */
  #tick: { readonly atMs: number; readonly lateMs: number }
  /** Bytes of blocks that this peer held already. */
  matchedBytes = 0
  #closed = false

  constructor(
    manifest: Manifest,
    { patienceMs, earlier, isMove }: BlockFetchOptions,
    ports: BasePorts & { readonly clock: Clock },
    callbacks: Callbacks,
  ) {
    this.#manifest = manifest
    this.#ports = ports
    this.#callbacks = callbacks
    this.#bases = new Bases(ports, manifest)
    this.#patienceMs = patienceMs
    this.#isMove = isMove
    this.#tick = { atMs: ports.clock.nowMs(), lateMs: 0 }
    if (earlier !== undefined) {
      this.#bases.useEarlier(earlier)
      this.#search = 'found'
      return
    }
    const listed = (): void => {
      if (this.#closed) return
      this.#search = Bases.haveLists(ports, manifest.image) ? 'none' : 'nothing'
      if (this.#search === 'none') this.#requestSketch()
      else this.#stopAll()
    }
    afterListing(ports, ports.clock, listed, patienceMs)
  }

  /**
   * Adds a source that can send single blocks of chunks.
   * @param isNear Whether the source is at the same site, where a compression dictionary would cost more time than it
   * saves.
   */
  join(peer: PeerId, isNear = false): void {
    if (this.#search === 'nothing' || this.#sources.has(peer)) return
    const rate = new LinkRate()
    const source: BlockSource = {
      peer,
      assembly: new ChunkAssembly({
        bases: this.#bases,
        work: this.#ports.work,
        idAt: (index) => readableChunkAt(this.#manifest, index),
        assembled: (chunk, frame) => this.#assembled(source, chunk, frame),
        failed: (chunk, wrong) => this.#assemblyFailed(source, chunk, wrong),
        hasRoom: () => source.deliveries.forEach(({ delivery }) => delivery.pump()),
      }),
      waiting: new Set(),
      printing: [],
      planning: [],
      batches: [],
      deliveries: [],
      isReadingDictionary: false,
      planned: new Map(),
      batchCount: 0,
      rate,
      pace: this.#isMove ? new DeltaPace(rate) : undefined,
      assembledCount: 0,
      failedCount: 0,
      isNear,
      advancedMs: this.#nowMs(),
      heardMs: this.#nowMs(),
    }
    this.#sources.set(peer, source)
    if (this.#search === 'none') this.#requestSketch()
    // A new source is first assigned few chunks, because a small first batch arrives soon and shows the link's rate.
    this.#callbacks.setCapacity(peer, LEND_CHUNKS_MIN)
  }

  fetch(peer: PeerId, indexes: readonly number[]): void {
    const source = this.#sources.get(peer)
    if (source === undefined) return this.#callbacks.returned(peer, indexes, false)
    for (const index of indexes) source.waiting.add(index)
    this.#requestPrints(source)
  }

  /** Removes a source that has disconnected. The picker is told separately, and reassigns the source's chunks. */
  lost(peer: PeerId): void {
    const source = this.#sources.get(peer)
    if (source !== undefined) this.#remove(source)
  }

  /**
   * Checks each source for timeouts.
   * @param receivingFrom The sources that are in the middle of sending a long message.
   */
  tick(nowMs: number, receivingFrom: ReadonlySet<PeerId>): void {
    const lateMs = Math.max(0, nowMs - this.#tick.atMs - PICK_MS)
    this.#tick = { atMs: nowMs, lateMs }
    for (const source of this.#sources.values()) {
      // Time in which this process was stalled does not count towards the source's timeouts, because nothing could be
      // received.
      source.heardMs = Math.min(nowMs, source.heardMs + lateMs)
      source.advancedMs = Math.min(nowMs, source.advancedMs + lateMs)
      if (!this.#owes(source) || receivingFrom.has(source.peer)) this.#advance(source)
      else if (nowMs - source.advancedMs > BLOCK_ANSWER_MS) this.#stop(source)
      else if (nowMs - source.heardMs > SOURCE_SILENT_MS) this.#callbacks.silent(source.peer)
    }
  }

  #owes(source: BlockSource): boolean {
    const isAsked = this.#search === 'asked' && this.#sketchFrom === source
    return (
      isAsked || source.printing.length > 0 || source.deliveries.some(({ delivery }) => !delivery.isWhole)
    )
  }

  receive(peer: PeerId, message: BlockAnswer): void {
    const source = this.#sources.get(peer)
    // Answers to earlier requests may still arrive after the source was stopped.
    if (source === undefined) return
    switch (message.kind) {
      case 'blocks':
        source.heardMs = this.#nowMs()
        return this.#callbacks.advanced(peer)
      case 'sketch':
        return this.#receiveSketch(source, message.data)
      case 'prints':
        return this.#receivePrints(source, message.indexes, message.data)
      case 'plain':
        return this.#receivePlain(source, message.indexes)
      case 'delta':
        return this.#receiveDelta(source, message)
    }
  }

  close(): void {
    this.#closed = true
    for (const { peer } of this.#sources.values()) this.lost(peer)
  }

  // Similar images -------------------------------------------------------------------------------------------------

  #requestSketch(): void {
    const [source] = this.#sources.values()
    this.#search = source === undefined ? 'none' : 'asked'
    this.#sketchFrom = source
    if (source !== undefined)
      this.#callbacks.send(source.peer, { kind: 'sketch-of', patienceMs: this.#patienceMs })
  }

  #receiveSketch(source: BlockSource, data: Uint8Array): void {
    if (this.#search !== 'asked') return
    this.#advance(source)
    let target: Sketch | undefined
    try {
      target = data.length === 0 ? undefined : decodeSketch(data)
    } catch {
      return this.#ban(source, 'an invalid sketch')
    }
    if (target !== undefined) return this.#findBases(target)
    // The source has no block list of the image.
    this.#search = 'unsketched'
    if (this.#printsWaiting.length > 0) this.#findBases()
  }

  /**
   * Searches for similar local images by the sketch (a sample of the image's block fingerprints) or, without a sketch,
   * by the fingerprints received so far.
   */
  #findBases(sketch?: Sketch): void {
    this.#search = 'searching'
    const done = (found: boolean): void => {
      if (this.#closed) return
      this.#search = found ? 'found' : 'nothing'
      const waiting = this.#printsWaiting.splice(0)
      if (found) for (const each of waiting) this.#plan(each.source, each.indexes, each.prints)
      else this.#stopAll()
    }
    if (sketch !== undefined) this.#bases.find(sketch, done)
    else
      this.#bases.findByPrints(
        this.#printsWaiting.flatMap(({ prints }) => prints),
        done,
      )
  }

  // Fingerprints ---------------------------------------------------------------------------------------------------

  #requestPrints(source: BlockSource): void {
    if (source.printing.length > 0 || source.planning.length > 0 || source.waiting.size === 0) return
    const indexes = windowFrom(
      this.#manifest,
      [...source.waiting].sort((a, b) => a - b),
    )
    for (const index of indexes) source.waiting.delete(index)
    source.printing = indexes
    this.#callbacks.send(source.peer, { kind: 'prints-of', indexes })
  }

  #receivePrints(source: BlockSource, indexes: readonly number[], data: Uint8Array): void {
    const prints = printsIn(this.#manifest, source.printing, indexes, data)
    if (prints === undefined) return this.#ban(source, 'fingerprints that were not asked for')
    this.#advance(source)
    const left = source.printing.filter((index) => !indexes.includes(index))
    // The source lacks the chunks whose fingerprints it left out. A `plain` message may have reported them already.
    source.printing = []
    if (left.length > 0) this.#callbacks.returned(source.peer, left, true)
    source.planning = indexes
    if (this.#search === 'found') return this.#plan(source, indexes, prints)
    this.#printsWaiting.push({ source, indexes, prints })
    if (this.#search === 'unsketched') this.#findBases()
  }

  #plan(source: BlockSource, indexes: readonly number[], prints: readonly Uint8Array[]): void {
    if (!this.#has(source)) return
    this.#bases.plan(indexes, prints, (plans) => {
      if (!this.#has(source)) return
      source.planning = []
      this.#addPlanned(source, plannedOf(this.#manifest, indexes, plans))
    })
  }

  #addPlanned(source: BlockSource, chunks: readonly Planned[]): void {
    for (const { index } of chunks) source.planned.set(index, printBytes(this.#manifest, [index]))
    if (this.#method(source).kind === 'frames') return this.#stop(source)
    for (const chunk of chunks)
      if (literalBytes(chunk.plan.lacking, chunk.chunkBytes) === 0)
        source.assembly.add(chunk, new Uint8Array())
    source.batches.push(...batchesOf(chunks, this.#callbacks.batchBytes()))
    this.#requestBatch(source)
    this.#requestPrints(source)
  }

  // Blocks ---------------------------------------------------------------------------------------------------------

  /** Requests the next batch of missing blocks, once the source has compressed the previous one. */
  #requestBatch(source: BlockSource): void {
    const { isReadingDictionary, batches, deliveries } = source
    if (isReadingDictionary || batches.length === 0 || deliveries.length > 1) return
    if (deliveries.some(({ delivery }) => delivery.receivedBytes === 0)) return
    const method = this.#method(source)
    if (method.kind === 'frames') return this.#stop(source)
    const batch = batches.shift() as Batch
    const level = source.pace?.level ?? method.level
    source.isReadingDictionary = true
    const request = (dictionary: StoredChunk[]): void => {
      if (!this.#has(source)) return
      source.isReadingDictionary = false
      const number = source.batchCount++
      const delivery: Delivery = new Delivery(batch, dictionary, {
        work: this.#ports.work,
        assembling: source.assembly,
        read: () => this.#batchRead(source, number),
        failed: (code) =>
          code === 'FRAME_INVALID' ? this.#ban(source, 'an invalid delta') : this.#stop(source),
      })
      const asked = { atMs: this.#nowMs(), level, literalBytes: batch.literalBytes }
      deliveries.push({ number, delivery, asked })
      this.#callbacks.send(source.peer, blocksOf(batch, dictionary, { number, level }))
    }
    if (source.isNear) request([])
    else this.#bases.dictionary(batch, level, request)
  }

  #receiveDelta(source: BlockSource, message: Extract<BlockAnswer, { kind: 'delta' }>): void {
    const current = source.deliveries.find(({ delivery }) => !delivery.isWhole)
    if (current?.number !== message.batch) return this.#ban(source, 'a delta that was not asked for')
    const { batch } = current.delivery
    const sinceTickMs = this.#nowMs() - this.#tick.atMs
    const stalledMs = sinceTickMs > PICK_MS ? sinceTickMs - PICK_MS : this.#tick.lateMs
    if (message.at === 0) source.pace?.answered(current.asked, message.total, this.#nowMs())
    source.rate.addPart(message.at === 0, message.data.length, this.#nowMs(), stalledMs)
    if (message.at === 0) {
      for (const { index, chunkBytes, plan } of batch.chunks) {
        const part = literalBytes(plan.lacking, chunkBytes) / batch.literalBytes
        source.planned.set(index, (source.planned.get(index) ?? 0) + Math.round(part * message.total))
      }
    }
    if (!current.delivery.addPart(message.at, message.total, message.withDictionary, message.data))
      return this.#ban(source, 'a delta out of order')
    this.#advance(source)
    if (message.at === 0) this.#requestBatch(source)
  }

  #batchRead(source: BlockSource, number: number): void {
    const at = source.deliveries.findIndex((each) => each.number === number)
    if (at >= 0) source.deliveries.splice(at, 1)
    if (this.#has(source)) this.#requestBatch(source)
  }

  // Chunks ---------------------------------------------------------------------------------------------------------

  #assembled(source: BlockSource, { index, chunkBytes, plan }: Planned, frame: Uint8Array): void {
    if (!this.#has(source)) return
    const wireBytes = source.planned.get(index) ?? 0
    this.matchedBytes += chunkBytes - literalBytes(plan.lacking, chunkBytes)
    source.planned.delete(index)
    this.#callbacks.assembled(source.peer, index, frame, wireBytes)
    // Once the first chunks show that the source can send blocks, it is assigned many more chunks.
    if (++source.assembledCount === LEND_CHUNKS_MIN / 2 && this.#has(source))
      this.#callbacks.setCapacity(source.peer, 2 * PRINTS_CHUNKS_MAX)
  }

  /**
   * Returns a chunk that could not be assembled from blocks to the chunk picker, to be fetched whole. The source is
   * banned only for a wrong chunk that contains no block copied from a local image.
   */
  #assemblyFailed(source: BlockSource, { index, plan }: Planned, wrong: boolean): void {
    if (!this.#has(source)) return
    if (wrong && plan.copies.length === 0)
      return this.#ban(source, `chunk ${index} is not what its name says`)
    source.planned.delete(index)
    this.#callbacks.returned(source.peer, [index], true)
    // Many failures mean that the source's fingerprints or a local image that supplies blocks are damaged. Each failed
    // chunk is transferred twice, so the source switches to whole chunks.
    if (++source.failedCount > Math.max(LEND_CHUNKS_MIN / 2, source.assembledCount)) this.#stop(source)
  }

  #receivePlain(source: BlockSource, indexes: readonly number[]): void {
    const refused = source.deliveries.filter(({ delivery }) =>
      delivery.batch.chunks.some(({ index }) => indexes.includes(index)),
    )
    const plain = new Set([
      ...source.printing.filter((index) => indexes.includes(index)),
      ...refused.flatMap(({ delivery }) => delivery.batch.chunks.map(({ index }) => index)),
    ])
    if (plain.size > 0) this.#advance(source)
    for (const each of refused) {
      each.delivery.close()
      source.deliveries.splice(source.deliveries.indexOf(each), 1)
    }
    source.printing = source.printing.filter((index) => !plain.has(index))
    for (const index of plain) source.planned.delete(index)
    this.#callbacks.returned(source.peer, [...plain], true)
    if (!this.#has(source)) return
    this.#requestBatch(source)
    this.#requestPrints(source)
  }

  // The end --------------------------------------------------------------------------------------------------------

  #has(source: BlockSource): boolean {
    return !this.#closed && this.#sources.get(source.peer) === source
  }

  #advance(source: BlockSource): void {
    source.advancedMs = source.heardMs = this.#nowMs()
    this.#callbacks.advanced(source.peer)
  }

  #method({ rate }: BlockSource): Method {
    return methodOf(rate.bytesPerS(RATE_BYTES_MIN))
  }

  #stopAll(): void {
    this.#printsWaiting.length = 0
    for (const source of this.#sources.values()) this.#stop(source)
  }

  /** Stops fetching by blocks from the source, which then sends whole chunks. */
  #stop(source: BlockSource): void {
    if (!this.#has(source)) return
    this.#remove(source)
    this.#callbacks.setCapacity(source.peer, 0)
    const indexes = [...source.waiting, ...source.printing, ...source.planning, ...source.planned.keys()]
    this.#callbacks.returned(source.peer, indexes, false)
  }

  #remove(source: BlockSource): void {
    this.#sources.delete(source.peer)
    for (const { delivery } of source.deliveries) delivery.close()
    if (this.#search === 'asked' && this.#sketchFrom === source && !this.#closed) this.#requestSketch()
  }

  #ban(source: BlockSource, why: string): void {
    this.#stop(source)
    this.#callbacks.ban(source.peer, why)
  }

  #nowMs(): number {
    return this.#ports.clock.nowMs()
  }
}
