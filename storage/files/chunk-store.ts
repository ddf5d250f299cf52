/**
 * The chunk store on files: frames in segments, and an index of them (docs/internals/decisions/0006-chunk-store.md).
 *
 * A chunk is stored as soon as the kernel has its frame. Until the next checkpoint only this process knows its place;
 * after a crash the segments are scanned for it. A checkpoint syncs the segments before the index, so the index never
 * names a frame that a power cut could remove.
 */
import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { free } from '../../protocols/buffers.ts'
import type { ChunkId } from '../../protocols/ids.ts'
import { failed, ok, type Done, type Outcome } from '../../protocols/outcome.ts'
import { isRawChunk, unpack } from '../images/chunk-content.ts'
import type { ChunkStore, Collected, Collection, Packed, Scrub, Scrubbed } from '../images/chunk-store.ts'
import { type Hold, ChunksInUse } from '../images/chunks-in-use.ts'
import { openChunkIndex, type ChunkIndex } from './chunk-index.ts'
import { collect } from './garbage-collection.ts'
import { fileFailure } from './durable.ts'
import { type FrameKeys, NO_KEYS } from './frame-keys.ts'
import { limitRate } from './background-rate.ts'
import type { Place, Position } from './segment-frame.ts'
import { type SegmentsOptions, openSegments, type Segments } from './segments.ts'

export type FileChunkStore = ChunkStore & {
  /** Folder of the segments, and the keys of their frames: for a process that reads frames itself (frame-places.ts). */
  readonly segmentFiles: { readonly folder: string; readonly keys: FrameKeys }
  /** Where frames are in the segments, in the order of `ids`. */
  places(ids: readonly ChunkId[]): Promise<(Place | undefined)[]>
  /** Waits for running calls and a last checkpoint. Do not call the store afterwards. */
  close(): Promise<void>
}

/**
 * Frames that are not in the index yet. Beyond this a checkpoint starts, and beyond twice this writes wait for it. So
 * after a crash at most three times this is scanned.
 */
const UNINDEXED_BYTES_MAX = 64 * 1024 * 1024
const UNINDEXED_MAX = 4_096
/** Chunks known to be missing: a missing chunk that was looked up is usually written next. 2 MiB. */
const ABSENT_MAX = 16_384
/** Frames unpacked at once: half of libuv's threads, so that one is always free for Raft's fsync. */
const UNPACKING_MAX = 2

export type ChunkStoreOptions = Partial<Pick<SegmentsOptions, 'segmentBytesMax' | 'keys' | 'datasync'>>

/** DATA_LOCKED, DATA_NEWER, DATA_CORRUPT, STORE_KEY, DISK_FULL or IO when the folder cannot be opened. */
export async function openChunkStore(
  folder: string,
  options: ChunkStoreOptions = {},
): Promise<Outcome<FileChunkStore>> {
  const index = await openChunkIndex(join(folder, 'index'))
  if (!index.ok) return index
  try {
    // An older version would take encrypted frames for damaged ones and forget them, so it must not open the folder.
    if (options.keys?.writing !== undefined) await index.value.markEncrypted()
    const unindexed = new Map<ChunkId, Place>()
    let store: SegmentedChunkStore | undefined
    const segments = await openSegments(join(folder, 'segments'), {
      ...options,
      from: index.value.checkpoint,
      found: (id, place) => unindexed.set(id, place),
      lost: (past, why) => store?.lose(past, why),
    })
    const { keys = NO_KEYS } = options
    return ok((store = new SegmentedChunkStore({ folder, keys }, segments, index.value, unindexed)))
  } catch (error) {
    await index.value.close()
    return failed(fileFailure(error, folder))
  }
}

class SegmentedChunkStore implements FileChunkStore {
  readonly segmentFiles: FileChunkStore['segmentFiles']
  readonly #folder: string
  readonly #segments: Segments
  readonly #index: ChunkIndex
  readonly #unindexed: Map<ChunkId, Place>
  #unindexedBytes = 0
  /** Known to be missing, so writing them needs no look-up. */
  readonly #absent = new Set<ChunkId>()
  #checkpoints = 0
  #isCheckpointing = false
  /** Running writes, by chunk. */
  readonly #writing = new Map<ChunkId, Promise<Outcome<void>>>()
  readonly #running = new Set<Promise<unknown>>()
  /** Changes of the index, one after the other. */
  #indexQueue: Promise<unknown> = Promise.resolve()
  #closing: Promise<void> | undefined
  readonly #inUse = new ChunksInUse()
  /** The disk has lost chunks, and no sync without a hold has reported it yet. */
  #unreportedLoss: { readonly why: unknown } | undefined
  /** Chunks that a collection is removing: callers who look one up wait until it is done. */
  #forgetting: { readonly ids: ReadonlySet<ChunkId>; readonly done: Promise<void> } | undefined
  #unpacking = 0
  readonly #unpackQueue: (() => void)[] = []

  constructor(
    { folder, keys }: { readonly folder: string; readonly keys: FrameKeys },
    segments: Segments,
    index: ChunkIndex,
    unindexed: Map<ChunkId, Place>,
  ) {
    this.#folder = folder
    this.segmentFiles = { folder: join(folder, 'segments'), keys }
    this.#segments = segments
    this.#index = index
    this.#unindexed = unindexed
    for (const { frameBytes } of unindexed.values()) this.#unindexedBytes += frameBytes
  }

  has(ids: readonly ChunkId[], done: Done<boolean[]>): void {
    for (const id of ids) this.#inUse.markUsed(id)
    this.#answer(done, async () => {
      if (ids.some((id) => this.#forgetting?.ids.has(id) === true)) await this.#forgetting?.done
      // A chunk that a checkpoint moves meanwhile is found in one place or the other.
      const here = ids.map((id) => this.#unindexed.has(id))
      const others = ids.filter((_, i) => here[i] !== true)
      const checkpoints = this.#checkpoints
      const indexed = others.length === 0 ? await nothingLookedUp() : await this.#index.has(others)
      // Without a checkpoint in between, all later writes are still in `unindexed`.
      if (checkpoints === this.#checkpoints)
        this.#rememberAbsent(others.filter((_, i) => indexed[i] !== true))
      let at = 0
      return ok(here.map((held) => held || indexed[at++] === true))
    })
  }

  sizes(ids: readonly ChunkId[], done: Done<number[]>): void {
    this.#answer(done, async () => {
      const places = await this.places(ids)
      return ok(places.map((place) => (place === undefined ? 0 : this.#segments.frameBytes(place))))
    })
  }

  async places(ids: readonly ChunkId[]): Promise<(Place | undefined)[]> {
    if (ids.some((id) => this.#forgetting?.ids.has(id) === true)) await this.#forgetting?.done
    const here = ids.map((id) => this.#unindexed.get(id))
    const others = ids.filter((_, i) => here[i] === undefined)
    const indexed = others.length === 0 ? await nothingLookedUp() : await this.#index.places(others)
    let at = 0
    return here.map((unindexed) => unindexed ?? indexed[at++])
  }

  bytes(): number {
    let bytes = 0
    for (const size of this.#segments.sizes().values()) bytes += size
    return bytes
  }

  read(id: ChunkId, done: Done<Uint8Array>): void {
    this.#answer(done, async () => {
      const frame = await this.#frameOf(id)
      if (frame === 'missing') return failed({ code: 'CHUNK_MISSING', image: `with chunk ${id}`, chunks: 1 })
      if (frame === 'damaged') return failed({ code: 'CHUNK_CORRUPT', chunk: id, from: 'the disk' })
      return ok(frame)
    })
  }

  write(id: ChunkId, frame: Uint8Array, chunkBytes: number, done: Done<void>): void {
    this.#inUse.markUsed(id)
    this.#answer(done, () => this.#writeOnce({ id, frame, chunkBytes }, false))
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

  /** The last segment was cut at this position, because later frames could not be synced. */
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
    this.#answer(done, () =>
      collect(
        {
          segments: this.#segments,
          index: this.#index,
          inUse: this.#inUse,
          checkpoint: () => this.#checkpoint(),
          append: (id, frame, chunkBytes) => this.#append(id, frame, chunkBytes),
          forget: (ids, segment) => this.#forget(ids, segment),
          isStopped: () => this.#closing !== undefined,
        },
        collection,
      ),
    )
  }

  scrub({ bytesMax, bytesPerSecondMax }: Scrub, done: Done<Scrubbed>): void {
    this.#answer(done, async () => {
      const damaged: ChunkId[] = []
      const paced = limitRate(bytesPerSecondMax, () => this.#closing !== undefined)
      let past = await this.#index.scrubbed()
      let [chunks, bytes] = [0, 0]
      // A scrub reads the index, so it must contain every chunk at the start.
      if (past === '') await this.#checkpoint(() => this.#unindexed.size > 0)
      let wrapped = false
      while (bytes < bytesMax && !wrapped && this.#closing === undefined) {
        const [next] = await this.#index.page(past, 1)
        past = next?.[0] ?? ''
        wrapped = next === undefined
        if (next === undefined) continue
        if ((await this.#frameOf(past)) === 'damaged') damaged.push(past)
        chunks++
        bytes += next[1].frameBytes
        await paced(next[1].frameBytes)
      }
      await this.#enqueue(() => this.#index.setScrubbed(past))
      return ok({ chunks, bytes, damaged, wrapped })
    })
  }

  close(): Promise<void> {
    return (this.#closing ??= this.#close())
  }

  async #close(): Promise<void> {
    await Promise.all(this.#running)
    // If the disk is full, the next process scans the segments instead.
    await this.#checkpoint().catch(() => {})
    await this.#segments.close()
    await this.#index.close()
  }

  /** If several callers write a chunk at once, the first sound frame is stored. */
  async #writeOnce(packed: Packed, isTrusted: boolean): Promise<Outcome<void>> {
    const { id } = packed
    for (let other = this.#writing.get(id); other !== undefined; other = this.#writing.get(id))
      if ((await other).ok) return ok(undefined)
    const own = this.#outcome(() => this.#writeNew(packed, isTrusted))
    this.#writing.set(id, own)
    const outcome = await own
    this.#writing.delete(id)
    return outcome
  }

  async #writeNew({ id, frame, chunkBytes }: Packed, isTrusted: boolean): Promise<Outcome<void>> {
    if (!this.#absent.delete(id) && (await this.#placeOf(id)) !== undefined) return ok(undefined)
    if (!isTrusted && !(await this.#isSound(id, frame, chunkBytes)))
      return failed({ code: 'CHUNK_CORRUPT', chunk: id, from: 'its source' })
    await this.#append(id, frame, chunkBytes)
    return ok(undefined)
  }

  async #append(id: ChunkId, frame: Uint8Array, chunkBytes: number): Promise<void> {
    const place = await this.#segments.append(id, frame, chunkBytes)
    this.#unindexedBytes += place.frameBytes - (this.#unindexed.get(id)?.frameBytes ?? 0)
    this.#unindexed.set(id, place)
    if (this.#isUnindexedFull(2)) await this.#checkpoint(() => this.#isUnindexedFull(2))
    else if (this.#isUnindexedFull()) this.#startCheckpoint()
  }

  /** A damaged chunk is removed from the store before this resolves. */
  async #frameOf(id: ChunkId): Promise<Uint8Array | 'missing' | 'damaged'> {
    for (let place = await this.#placeOf(id); place !== undefined;) {
      const frame = await this.#segments.read(id, place)
      if (frame !== undefined) return frame
      const now = await this.#placeOf(id)
      if (now === undefined || !isSame(now, place)) {
        // The chunk was removed or copied between the look-up and the read.
        place = now
        continue
      }
      await this.#removeDamaged(id, place)
      return 'damaged'
    }
    return 'missing'
  }

  #rememberAbsent(ids: readonly ChunkId[]): void {
    if (this.#absent.size + ids.length > ABSENT_MAX) this.#absent.clear()
    for (const id of ids.slice(0, ABSENT_MAX))
      if (!this.#unindexed.has(id) && !this.#writing.has(id)) this.#absent.add(id)
  }

  async #isSound(id: ChunkId, frame: Uint8Array, chunkBytes: number): Promise<boolean> {
    const raw = isRawChunk(id, frame, chunkBytes)
    if (raw !== undefined) return raw
    if (this.#unpacking < UNPACKING_MAX) this.#unpacking++
    else await new Promise<void>((resolve) => this.#unpackQueue.push(resolve))
    const content = await unpack(id, frame, chunkBytes)
    if (content !== undefined) free(content)
    // The next caller in the queue takes this place.
    const next = this.#unpackQueue.shift()
    if (next === undefined) this.#unpacking--
    else next()
    return content !== undefined
  }

  async #placeOf(id: ChunkId): Promise<Place | undefined> {
    if (this.#forgetting?.ids.has(id) === true) await this.#forgetting.done
    return this.#unindexed.get(id) ?? this.#index.get(id)
  }

  #isUnindexedFull(times = 1): boolean {
    return (
      this.#unindexedBytes >= times * UNINDEXED_BYTES_MAX || this.#unindexed.size >= times * UNINDEXED_MAX
    )
  }

  /** Writes continue meanwhile, so the disk syncs some frames while others arrive. */
  #startCheckpoint(): void {
    if (this.#isCheckpointing) return
    this.#isCheckpointing = true
    const over = (): void => {
      this.#isCheckpointing = false
    }
    // After a failure the next write starts another one, and callers that wait get the error.
    this.#checkpoint(() => this.#isUnindexedFull()).then(over, over)
  }

  #checkpoint(isWanted: () => boolean = () => true): Promise<void> {
    return this.#enqueue(async () => {
      if (!isWanted()) return
      const end = await this.#segments.sync()
      this.#checkpoints++
      const places = new Map([...this.#unindexed].filter(([, place]) => isBefore(place, end)))
      await this.#index.add(places, end)
      for (const [id, place] of places) {
        if (this.#unindexed.get(id) !== place) continue
        this.#unindexed.delete(id)
        this.#unindexedBytes -= place.frameBytes
      }
    })
  }

  /** Removes a chunk that changed on disk, so that it can be fetched and written again. */
  #removeDamaged(id: ChunkId, bad: Place): Promise<void> {
    return this.#enqueue(async () => {
      if (isSame(this.#unindexed.get(id), bad)) {
        this.#unindexed.delete(id)
        this.#unindexedBytes -= bad.frameBytes
      }
      if (isSame(await this.#index.get(id), bad)) await this.#index.drop([id], false)
    })
  }

  /** Protects the chunks from the call on; the caller must decide in the same turn of the event loop. */
  async #forget(ids: readonly ChunkId[], segment: number): Promise<void> {
    const done = this.#enqueue(async () => {
      const places = await Promise.all(ids.map((id) => this.#index.get(id)))
      const there = ids.filter((_, i) => places[i]?.segment === segment)
      await this.#index.drop(there, true)
    })
    // Waiting callers look the chunk up again, so a failure need not reach them.
    this.#forgetting = { ids: new Set(ids), done: done.catch(() => {}) }
    try {
      await done
    } finally {
      this.#forgetting = undefined
    }
  }

  #enqueue(run: () => Promise<void>): Promise<void> {
    const next = this.#indexQueue.then(run)
    this.#indexQueue = next.catch(() => {})
    return next
  }

  #answer<T>(done: Done<T>, run: () => Promise<Outcome<T>>): void {
    const outcome = this.#outcome(run)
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
const isSame = (a: Place | undefined, b: Place): boolean => a?.segment === b.segment && a.offset === b.offset

/** A caller that asks for one batch of chunks after the other would keep the event loop from all other work. */
const nothingLookedUp = (): Promise<never[]> => setImmediate([])
