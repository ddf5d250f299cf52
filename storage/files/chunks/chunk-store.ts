/**
 * The chunk store on files: frames in segments, and an index of them (docs/internals/decisions/0006-chunk-store.md).
 *
 * A chunk is stored as soon as the kernel has its frame. Until the next checkpoint only this process knows its
 * location; after a crash the segments are scanned for it. A checkpoint syncs the segments before the index, so the
 * index never names a frame that a power cut could remove.
 *
 * In place of a frame a chunk may have a patch, or a reference into the file of a disk (chunk-chains.ts,
 * ../in-place/in-place.ts).
 */
import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { noteBulk } from '../../../protocols/engine-flags.ts'
import type { ChunkId } from '../../../protocols/ids.ts'
import { failed, must, ok, type Done, type Outcome } from '../../../protocols/outcome.ts'
import { toPromise } from '../../images/answer-promise.ts'
import { isFrameOf } from '../../images/chunk-content.ts'
import type {
  ChunkStore,
  Collected,
  Collection,
  Damaged,
  FrameForm,
  NewBase,
  Packed,
  Scrub,
  Scrubbed,
  StoredPatch,
} from '../../images/chunk-store.ts'
import { type Hold, ChunksInUse } from '../../images/chunks-in-use.ts'
import { openChunkIndex, type ChunkIndex } from './chunk-index.ts'
import { ChunkChains, type Entry, type NewRecord } from './chunk-chains.ts'
import { ChunkDamage, type Salvage } from './chunk-damage.ts'
import { collect, type CollectionPorts } from './garbage-collection.ts'
import { HeldFiles } from '../in-place/held-files.ts'
import { InPlace } from '../in-place/in-place.ts'
import { fileFailure } from '../system/durable.ts'
import { type FrameKeys, NO_KEYS } from './frame-keys.ts'
import { limitRate } from '../system/background-rate.ts'
import { baseOf, fileOf, isSamePlace, type ChunkLocation, type Position } from './segment-frame.ts'
import type { Mount } from '../system/mount.ts'
import { turns } from '../system/turns.ts'
import { SegmentHomes, type StorePools } from './segment-homes.ts'
import { type SegmentsOptions, segmentsIn } from './segments.ts'

export type FileChunkStore = ChunkStore & {
  /**
   * The segments' folder and the frames' encryption keys, for a process that reads frames itself (frame-places.ts).
   * `home` is the folder in which new segments are created.
   */
  readonly segmentFiles: { readonly folder: string; readonly keys: FrameKeys; readonly home: string }
  /** Returns the location of each chunk's frame in the segments, in the order of `ids`. */
  places(ids: readonly ChunkId[]): Promise<(ChunkLocation | undefined)[]>
  readonly chains: Pick<ChunkChains, 'contentOf' | 'entriesOf'>
  readonly files: HeldFiles
  readonly inPlace: InPlace
  readonly salvage: Salvage
  /** Returns whether chunks may be stored as patches on other chunks, or as references into disks' files. */
  mayLink(): boolean
  /**
   * Durably marks the store as containing patches on other chunks and references into disks' files. From then on,
   * releases that lack them refuse the data folder.
   */
  beginLinks(): Promise<void>
  /**
   * Durably marks the store as containing deltas, which hold only the changed blocks of a disk. From then on, releases
   * without deltas refuse the data folder. They would mistake a delta for a disk, and delete the image under it.
   */
  beginDeltas(): Promise<void>
  /** The number of chunks stored by reference to a disk's file that were found damaged since the store was opened. */
  readonly damagedInPlace: number
  /** Waits for running calls and a last checkpoint. Do not call the store afterwards. */
  close(): Promise<void>
}

/**
 * The limit on frames that are not in the index yet. At the limit a checkpoint starts, and at twice the limit writes
 * wait for the checkpoint. So after a crash at most three times this amount is scanned.
 */
const UNINDEXED_BYTES_MAX = 64 * 1024 * 1024
const UNINDEXED_MAX = 4_096
/**
 * The size of the cache of chunks that are known to be missing (2 MiB). A missing chunk that was looked up is usually
 * written next.
 */
const ABSENT_MAX = 16_384
/** The memory that the look-up of one chunk allocates, roughly. */
const LOOKUP_BYTES = 1_024
/**
 * The number of received frames that are verified at once. That is half of libuv's threads, so that Raft's fsync never
 * queues behind them.
 */
const CHECKING_MAX = 2

export type ChunkStoreOptions = Partial<Pick<SegmentsOptions, 'segmentBytesMax' | 'keys' | 'datasync'>> & {
  readonly pools?: StorePools
  /** Writes only whole frames, as the first releases did. Tests make the folders of those releases with it. */
  readonly isUnlinked?: boolean
}

/**
 * Opens the chunk store. Fails with DATA_LOCKED, DATA_NEWER, DATA_CORRUPT, STORE_KEY, DISK_FULL or IO if the folder
 * cannot be opened.
 */
export async function openChunkStore(
  folder: string,
  options: ChunkStoreOptions = {},
): Promise<Outcome<FileChunkStore>> {
  const index = await openChunkIndex(join(folder, 'index'))
  if (!index.ok) return index
  try {
    if (options.keys?.writing !== undefined) await index.value.allow('encrypted')
    const unindexed = new Map<ChunkId, ChunkLocation>()
    let store: SegmentedChunkStore | undefined
    const homes = await SegmentHomes.find(join(folder, 'segments'), options.pools)
    const segments = await segmentsIn(homes, {
      ...options,
      from: index.value.checkpoint,
      found: (id, place) => unindexed.set(id, place),
      lost: (past, why) => store?.lose(past, why),
    })
    const { isUnlinked = false, keys = NO_KEYS } = options
    store = new SegmentedChunkStore({ folder, homes, isUnlinked, keys }, segments, index.value, unindexed)
    if (!homes.mount.isAway) await store.ready()
    return ok(store)
  } catch (error) {
    await index.value.close()
    return failed(fileFailure(error, folder))
  }
}

type Segments = Awaited<ReturnType<typeof segmentsIn>>

class SegmentedChunkStore implements FileChunkStore {
  readonly segmentFiles: FileChunkStore['segmentFiles']
  readonly files = new HeldFiles()
  readonly chains: ChunkChains
  readonly inPlace: InPlace
  readonly salvage: ChunkDamage
  damagedInPlace = 0
  readonly #parts: CollectionPorts
  readonly #isUnlinked: boolean
  readonly #folder: string
  readonly #segments: Segments
  readonly #mount: Mount
  #isReady = false
  readonly #index: ChunkIndex
  readonly #unindexed: Map<ChunkId, ChunkLocation>
  #unindexedBytes = 0
  /** The chunks that are known to be missing, so that writing them needs no look-up. */
  readonly #absent = new Set<ChunkId>()
  #checkpoints = 0
  #isCheckpointing = false
  /** The writes in progress, keyed by chunk. */
  readonly #writing = new Map<ChunkId, Promise<Outcome<void>>>()
  /** The writes in `#writing` that replace the record of a stored chunk. */
  readonly #replacing = new Map<ChunkId, Promise<unknown>>()
  readonly #running = new Set<Promise<unknown>>()
  /** The queue that runs changes of the index one after another. */
  readonly #enqueue = turns()
  #closing: Promise<void> | undefined
  readonly #inUse = new ChunksInUse()
  /** Set when the disk has lost chunks, until a `sync` that was given no `Hold` has reported the loss. */
  #unreportedLoss: { readonly why: unknown } | undefined
  /** The chunks that garbage collection is removing. A look-up of such a chunk waits until the removal is done. */
  #forgetting: { readonly ids: ReadonlySet<ChunkId>; readonly done: Promise<void> } | undefined
  #checking = 0
  readonly #checkQueue: (() => void)[] = []

  constructor(
    {
      folder,
      homes,
      isUnlinked,
      keys,
    }: {
      readonly folder: string
      readonly homes: SegmentHomes
      readonly isUnlinked: boolean
      readonly keys: FrameKeys
    },
    segments: Segments,
    index: ChunkIndex,
    unindexed: Map<ChunkId, ChunkLocation>,
  ) {
    this.#folder = folder
    this.#isUnlinked = isUnlinked
    this.#mount = homes.mount
    this.segmentFiles = { folder: homes.folder, keys, home: homes.home }
    this.#segments = segments
    this.#index = index
    this.#unindexed = unindexed
    const reading = {
      segments,
      files: this.files,
      inUse: this.#inUse,
      places: (ids: readonly ChunkId[]) => this.places(ids),
      placeOf: (id: ChunkId) => this.#whilePresent(() => this.#placeOf(id)),
    }
    this.chains = new ChunkChains(reading)
    const parts: Omit<CollectionPorts, 'damage'> = {
      ...reading,
      index,
      chains: this.chains,
      checkpoint: () => this.#whilePresent(() => this.#checkpoint()),
      sync: (hold) => toPromise((done) => this.sync(done, hold)),
      replace: (id, decide) => this.#whilePresent(() => this.#replace(id, decide)),
      forget: (entries) => this.#forget(entries),
      isStopped: () => this.#closing !== undefined,
    }
    this.salvage = new ChunkDamage({
      ...parts,
      index,
      saveDamage: (id, damage) => this.#enqueue(() => index.saveDamage(id, damage)),
      drop: (id, place) => this.#removeDamaged(id, place),
      put: (packed) => toPromise((done) => this.put([packed], done)),
    })
    this.#parts = { ...parts, damage: this.salvage }
    this.inPlace = new InPlace(this.#parts)
  }

  /** Waits for the scan of the segments, and accounts for the unindexed frames that it found. */
  async ready(): Promise<void> {
    await this.#segments.ready()
    // The format version for patches and references is set again, because the index that recorded it may have been
    // lost.
    if (this.#unindexed.values().some(({ link }) => link !== undefined)) await this.beginLinks()
    if (!this.#isReady)
      for (const { frameBytes } of this.#unindexed.values()) this.#unindexedBytes += frameBytes
    this.#isReady = true
  }

  /** Runs `work` once the store is ready. Fails with IO while a pool with segments is unavailable. */
  #whilePresent<T>(work: () => Promise<T>): Promise<T> {
    return this.#mount.guard(() => (this.#isReady ? work() : this.ready().then(work)))
  }

  mayLink(): boolean {
    return !this.#isUnlinked
  }

  async beginLinks(): Promise<void> {
    if (!this.#index.mayHave('linked')) await this.#enqueue(() => this.#index.allow('linked'))
  }

  async beginDeltas(): Promise<void> {
    if (!this.#index.mayHave('deltas')) await this.#enqueue(() => this.#index.allow('deltas'))
  }

  has(ids: readonly ChunkId[], done: Done<boolean[]>): void {
    this.#answer(done, async () => {
      noteBulk(ids.length * LOOKUP_BYTES)
      const checkpoints = this.#checkpoints
      const held = await this.chains.areWhole(ids)
      // The absence of chunks is cached only if no checkpoint of the chunk index ran meanwhile. Only then are all
      // chunks written since the look-up still in `#unindexed`.
      if (checkpoints === this.#checkpoints) this.#rememberAbsent(ids.filter((_, at) => held[at] !== true))
      return ok(held)
    })
  }

  sizes(ids: readonly ChunkId[], done: Done<number[]>, of: 'frames' | 'records' = 'frames'): void {
    this.#answer(done, async () => {
      const places = await this.places(ids)
      const patches = of === 'frames' ? ids.filter((_, at) => baseOf(places[at]) !== undefined) : []
      const whole = await this.chains.areWhole(patches)
      const broken = new Set(patches.filter((_, at) => !whole[at]))
      const sizeOf = (place: ChunkLocation): number => {
        const file = fileOf(place)
        if (file !== undefined && !this.files.has(file)) return 0
        return of === 'records' && file === undefined ? place.frameBytes : this.#segments.frameBytes(place)
      }
      return ok(ids.map((id, at) => (places[at] === undefined || broken.has(id) ? 0 : sizeOf(places[at]))))
    })
  }

  places(ids: readonly ChunkId[]): Promise<(ChunkLocation | undefined)[]> {
    return this.#whilePresent(() => this.#places(ids))
  }

  async #places(ids: readonly ChunkId[]): Promise<(ChunkLocation | undefined)[]> {
    if (ids.some((id) => this.#forgetting?.ids.has(id) === true)) await this.#forgetting?.done
    if (this.#replacing.size > 0) await Promise.all(ids.flatMap((id) => this.#replacing.get(id) ?? []))
    // `#unindexed` is read before the index, so a chunk that a checkpoint moves meanwhile is found in one of the two.
    const here = ids.map((id) => this.#unindexed.get(id))
    const others = ids.filter((_, i) => here[i] === undefined)
    const indexed = others.length === 0 ? await nothingLookedUp() : await this.#index.places(others)
    let at = 0
    return here.map((unindexed) => unindexed ?? this.#unlessLost(indexed[at++]))
  }

  bytes(): number {
    let bytes = this.files.orphanBytes
    for (const size of this.#segments.sizes().values()) bytes += size
    return bytes
  }

  read(id: ChunkId, done: Done<Uint8Array>, form: FrameForm = 'compressed'): void {
    this.#answer(done, async () => {
      const frame = await this.#frameOf(id, form)
      if (frame === 'missing') return failed({ code: 'CHUNK_MISSING', image: `with chunk ${id}`, chunks: 1 })
      if (frame === 'damaged') return failed({ code: 'CHUNK_CORRUPT', chunk: id, from: 'the disk' })
      return ok(frame)
    })
  }

  content(id: ChunkId, done: Done<Uint8Array | undefined>): void {
    this.#answer(done, async () => ok(await this.chains.contentOf(id)))
  }

  baseOf(like: ChunkId, done: Done<NewBase | undefined>): void {
    // A read error only means that there is no base chunk to patch against, because the base may be on a failing disk.
    this.#answer(done, async () =>
      ok(this.mayLink() ? await this.chains.baseOf(like).catch(() => undefined) : undefined),
    )
  }

  patches(pairs: readonly (readonly [ChunkId, ChunkId])[], done: Done<(StoredPatch | undefined)[]>): void {
    this.#answer(done, async () =>
      ok(await Promise.all(pairs.map(([id, base]) => this.chains.patchSince(id, base)))),
    )
  }

  write(id: ChunkId, frame: Uint8Array, chunkBytes: number, done: Done<void>, like?: ChunkId): void {
    this.#inUse.markUsed(id)
    this.#answer(done, () => this.#writeOnce({ id, frame, chunkBytes, like }, false))
  }

  put(packed: readonly Packed[], done: Done<void>): void {
    for (const { id } of packed) this.#inUse.markUsed(id)
    this.#answer(done, async () => {
      const outcomes = await Promise.all(packed.map((each) => this.#writeOnce(each, true)))
      return outcomes.find((outcome) => !outcome.ok) ?? ok(undefined)
    })
  }

  sync(done: Done<void>, hold?: Hold): void {
    const before = [...this.#writing.values()]
    this.#answer(done, async () => {
      await Promise.all(before)
      await this.#checkpoint().finally(() => this.#throwLoss(hold))
      return ok(undefined)
    })
  }

  /** Throws if chunks were lost and this caller has not been told yet. */
  #throwLoss(hold: Hold | undefined): void {
    const loss = hold === undefined ? this.#unreportedLoss : this.#inUse.lossOf(hold)
    if (hold === undefined) this.#unreportedLoss = undefined
    if (loss !== undefined) throw loss.why
  }

  /**
   * Forgets the frames from `past` on, and records the loss. The last segment was truncated there, because later frames
   * could not be synced.
   */
  lose(past: Position, why: unknown): void {
    for (const [id, place] of this.#unindexed) {
      if (isBefore(place, past)) continue
      this.#unindexed.delete(id)
      this.#unindexedBytes -= place.frameBytes
    }
    this.#unreportedLoss = { why }
    this.#inUse.reportLoss(why)
  }

  hold(): Hold {
    return this.#inUse.hold()
  }

  collect(collection: Collection, done: Done<Collected>): void {
    this.#answer(done, async () => {
      // Listing the damage first rebuilds the patches on damaged chunks, which needs records that garbage collection
      // may remove.
      await this.salvage.list().catch(() => {})
      return collect(this.#parts, collection)
    })
  }

  damaged(done: Done<Damaged>): void {
    this.#answer(done, async () =>
      ok({ chunks: await this.salvage.list(), lastFoundMs: this.salvage.lastFoundMs }),
    )
  }

  scrub({ bytesMax, bytesPerSecondMax }: Scrub, done: Done<Scrubbed>): void {
    this.#answer(done, async () => {
      const damaged: ChunkId[] = []
      const paced = limitRate(bytesPerSecondMax, () => this.#closing !== undefined)
      let past = await this.#index.scrubbed()
      let chunks = 0
      let bytes = 0
      // A scrub walks the index, so a checkpoint first adds all unindexed chunks to it.
      if (past === '') await this.#checkpoint(() => this.#unindexed.size > 0)
      let wrapped = false
      while (bytes < bytesMax && !wrapped && this.#closing === undefined) {
        const [next] = await this.#index.page(past, 1)
        past = next?.[0] ?? ''
        wrapped = next === undefined
        if (next === undefined) continue
        const frame = await this.#frameOf(past, 'none')
        // A patch (a chunk stored as its differences from a base chunk) whose chain of bases is broken is reported but
        // kept, because it is usable again once its base is repaired.
        const isBroken =
          frame === 'missing' &&
          baseOf(next[1]) !== undefined &&
          (await this.#placeOf(past)) !== undefined &&
          !(await this.chains.entriesOf(past, 'also absent')) &&
          !(await this.salvage.noteBadBase(past, next[1]))
        if (frame === 'damaged' || isBroken) damaged.push(past)
        const { chunkBytes, frameBytes, link } = next[1]
        const readBytes = link !== undefined && frame !== 'missing' ? chunkBytes : frameBytes
        chunks++
        bytes += readBytes
        await paced(readBytes)
      }
      if (wrapped) await this.salvage.readAgain()
      await this.#enqueue(() => this.#index.setScrubbed(past))
      return ok({ chunks, bytes, damaged, wrapped })
    })
  }

  close(): Promise<void> {
    return (this.#closing ??= this.#close())
  }

  async #close(): Promise<void> {
    await Promise.all(this.#running)
    // The last checkpoint may fail on a full disk. The next process then scans the segments instead.
    await this.#whilePresent(() => this.#checkpoint()).catch(() => {})
    const closed = this.#segments.close()
    await (this.#mount.isAway ? void closed.catch(() => {}) : closed)
    await this.#index.close()
  }

  /**
   * Writes a chunk unless it is already stored. If several callers write the chunk at once, the first valid frame is
   * stored.
   */
  async #writeOnce(packed: Packed, isTrusted: boolean): Promise<Outcome<void>> {
    const { id } = packed
    for (let other = this.#writing.get(id); other !== undefined; other = this.#writing.get(id)) {
      const isReplaced = this.#replacing.has(id)
      if ((await other).ok && !isReplaced) return ok(undefined)
    }
    const own = this.#outcome(() => this.#writeNew(packed, isTrusted))
    this.#writing.set(id, own)
    const outcome = await own
    this.#writing.delete(id)
    return outcome
  }

  async #writeNew({ id, frame, chunkBytes, like, link }: Packed, isTrusted: boolean): Promise<Outcome<void>> {
    const isPatch = this.#index.mayHave('linked') && (like ?? link) !== undefined
    // The cache of missing chunks is not trusted for a chunk that is stored as a patch on another, because a chunk with
    // a broken chain of patches counts as missing but still has a record.
    const place = this.#absent.delete(id) && !isPatch ? undefined : await this.#placeOf(id)
    if (place !== undefined && (place.link === undefined || (await this.chains.areWhole([id]))[0]))
      return ok(undefined)
    if (!isTrusted && !(await this.#isSound(id, frame, chunkBytes)))
      return failed({ code: 'CHUNK_CORRUPT', chunk: id, from: 'its source' })
    const record = { frame, chunkBytes, ...(link && { link }) }
    const isPatched = like !== undefined && place === undefined && this.mayLink()
    // The chunk is stored whole if encoding it as a patch on a similar chunk fails, because that base chunk may be on a
    // failing disk.
    await this.#append(
      id,
      isPatched ? await this.chains.recordOfNew(record, like).catch(() => record) : record,
    )
    return ok(undefined)
  }

  async #replace(
    id: ChunkId,
    decide: (place: ChunkLocation | undefined) => NewRecord | undefined,
  ): Promise<void> {
    while (this.#writing.has(id)) await this.#writing.get(id)
    const own = this.#outcome(async () => {
      const record = decide(await this.#storedPlaceOf(id))
      this.#absent.delete(id)
      return ok(record && (await this.#append(id, record)))
    })
    for (const running of [this.#writing, this.#replacing]) running.set(id, own)
    const outcome = await own
    for (const running of [this.#writing, this.#replacing]) running.delete(id)
    must(outcome)
  }

  async #append(id: ChunkId, { frame, chunkBytes, link }: NewRecord): Promise<void> {
    if (link !== undefined) await this.beginLinks()
    const place = await this.#segments.append(id, frame, chunkBytes, link)
    this.#unindexedBytes += place.frameBytes - (this.#unindexed.get(id)?.frameBytes ?? 0)
    this.#unindexed.set(id, place)
    if (this.#isUnindexedFull(2)) await this.#checkpoint(() => this.#isUnindexedFull(2))
    else if (this.#isUnindexedFull()) this.#startCheckpoint()
  }

  /**
   * Reads a chunk's frame. A damaged chunk is removed from the store and listed as damaged before this resolves. If the
   * chunk could be rebuilt, it is read once more.
   */
  async #frameOf(
    id: ChunkId,
    form: FrameForm | 'none' = 'compressed',
    isRebuilt = false,
  ): Promise<Uint8Array | 'missing' | 'damaged'> {
    for (let place = await this.#placeOf(id); place !== undefined;) {
      const frame =
        place.link === undefined ? await this.#segments.read(id, place) : await this.chains.read(id, form)
      if (frame instanceof Uint8Array || frame === 'missing') return frame
      const now = await this.#placeOf(id)
      if (!isSamePlace(now, place)) {
        // The chunk was removed or copied between the look-up and the read.
        place = now
        continue
      }
      // If the chunk is stored as a patch, the damage may be in a base chunk further down its chain of patches. The
      // patch is then kept, because it is usable again once that base is repaired.
      const base = baseOf(place)
      const isBaseBad = base !== undefined && !((await this.#frameOf(base)) instanceof Uint8Array)
      if (fileOf(place) !== undefined) this.damagedInPlace++
      const isWhole = await (isBaseBad
        ? this.salvage.noteBadBase(id, place)
        : this.salvage.noteBadRecord(id, place))
      return isWhole && !isRebuilt ? this.#frameOf(id, form, true) : 'damaged'
    }
    return 'missing'
  }

  #rememberAbsent(ids: readonly ChunkId[]): void {
    if (this.#absent.size + ids.length > ABSENT_MAX) this.#absent.clear()
    for (const id of ids.slice(0, ABSENT_MAX))
      if (!this.#unindexed.has(id) && !this.#writing.has(id)) this.#absent.add(id)
  }

  async #isSound(id: ChunkId, frame: Uint8Array, chunkBytes: number): Promise<boolean> {
    if (this.#checking < CHECKING_MAX) this.#checking++
    else await new Promise<void>((resolve) => this.#checkQueue.push(resolve))
    try {
      return await isFrameOf(id, frame, chunkBytes)
    } finally {
      // The next caller in the queue takes over this verification slot.
      const next = this.#checkQueue.shift()
      if (next === undefined) this.#checking--
      else next()
    }
  }

  async #placeOf(id: ChunkId): Promise<ChunkLocation | undefined> {
    if (this.#replacing.has(id)) await this.#replacing.get(id)
    return this.#storedPlaceOf(id)
  }

  async #storedPlaceOf(id: ChunkId): Promise<ChunkLocation | undefined> {
    if (this.#forgetting?.ids.has(id) === true) await this.#forgetting.done
    return this.#unindexed.get(id) ?? this.#unlessLost(await this.#index.get(id))
  }

  /**
   * Returns a chunk's location, or `undefined` if its segment file is empty because its storage pool was given up
   * (segment-homes.ts). A reference into a disk's file survives that, because the index holds the whole reference.
   */
  #unlessLost(place: ChunkLocation | undefined): ChunkLocation | undefined {
    const isLost =
      place !== undefined && fileOf(place) === undefined && this.#segments.sizes().get(place.segment) === 0
    return isLost ? undefined : place
  }

  #isUnindexedFull(times = 1): boolean {
    return (
      this.#unindexedBytes >= times * UNINDEXED_BYTES_MAX || this.#unindexed.size >= times * UNINDEXED_MAX
    )
  }

  /**
   * Starts a checkpoint in the background. Writes continue meanwhile, so the disk syncs some frames while others
   * arrive.
   */
  #startCheckpoint(): void {
    if (this.#isCheckpointing) return
    this.#isCheckpointing = true
    const over = (): void => {
      this.#isCheckpointing = false
    }
    // A failure is ignored here. The next write starts another checkpoint, and callers that wait for it get the error.
    this.#checkpoint(() => this.#isUnindexedFull()).then(over, over)
  }

  #checkpoint(isWanted: () => boolean = () => true): Promise<void> {
    return this.#enqueue(async () => {
      if (!isWanted()) return
      // The locations of unindexed chunks are copied before the sync, because a chunk may meanwhile get a newer record
      // that this sync does not cover.
      const before = [...this.#unindexed]
      const end = await this.#segments.sync()
      this.#checkpoints++
      const places = new Map([...before, ...this.#unindexed].filter(([, place]) => isBefore(place, end)))
      await this.#index.add(places, end)
      for (const [id, place] of places) {
        if (this.#unindexed.get(id) !== place) continue
        this.#unindexed.delete(id)
        this.#unindexedBytes -= place.frameBytes
      }
    })
  }

  /** Removes a chunk that changed on disk, so that it can be fetched and written again. */
  #removeDamaged(id: ChunkId, bad: ChunkLocation): Promise<void> {
    return this.#enqueue(async () => {
      if (isSamePlace(this.#unindexed.get(id), bad)) {
        this.#unindexed.delete(id)
        this.#unindexedBytes -= bad.frameBytes
      }
      if (isSamePlace(await this.#index.get(id), bad)) await this.#index.drop([id], false)
    })
  }

  /**
   * Removes chunks from the index. From this call on, look-ups of these chunks wait for the removal. The caller must
   * have decided that they are unused in the same turn of the event loop.
   */
  async #forget(entries: readonly Entry[]): Promise<void> {
    const ids = entries.map(([id]) => id)
    const done = this.#enqueue(async () => {
      const places = await Promise.all(ids.map((id) => this.#index.get(id)))
      const there = entries.filter(([, place], at) => isSamePlace(places[at], place))
      await this.#index.drop(
        there.map(([id]) => id),
        true,
      )
    })
    // Waiting callers look the chunk up again, so a failure need not reach them.
    this.#forgetting = { ids: new Set(ids), done: done.catch(() => {}) }
    try {
      await done
    } finally {
      this.#forgetting = undefined
    }
  }

  #answer<T>(done: Done<T>, run: () => Promise<Outcome<T>>): void {
    const outcome = this.#outcome(() => this.#whilePresent(run))
    this.#running.add(outcome)
    const settle = async (): Promise<void> => {
      const ended = await outcome
      this.#running.delete(outcome)
      done(ended)
    }
    void settle()
  }

  async #outcome<T>(run: () => Promise<Outcome<T>>): Promise<Outcome<T>> {
    try {
      return await run()
    } catch (error) {
      return failed(fileFailure(error, this.#folder))
    }
  }
}

const isBefore = (a: Position, b: Position): boolean =>
  a.segment < b.segment || (a.segment === b.segment && a.offset < b.offset)

/**
 * Returns an empty result after yielding to the event loop. Otherwise a caller that asks for one batch of chunks after
 * another would starve all other work.
 */
const nothingLookedUp = (): Promise<never[]> => setImmediate([])
