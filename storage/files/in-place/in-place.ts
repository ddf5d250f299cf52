/**
 * Stores chunks as references into the files of disks (held-files.ts), and merges a frozen overlay into its base. A
 * merge works through the overlay in batches:
 *
 *   new chunks refer to the overlay ─▶ old chunks become patches on them, or are given up ─▶ sync
 *     ─▶ the blocks that differ go into the base ─▶ sync ─▶ new chunks refer to the base
 *
 * A guest reads those blocks from the overlay, so it sees nothing of this. Each batch can be repeated after a crash.
 * Worker threads read, hash and write the chunks (overlaid-chunks.ts), and the main thread changes their records.
 *
 * Invariant: a block of a base is overwritten only after a sync since which no chunk refers to the old content at that
 * position.
 */
import { type FileHandle, open } from 'node:fs/promises'
import { mapAtOnce } from '../system/at-once.ts'
import { free } from '../../../protocols/buffers.ts'
import { noteBulk } from '../../../protocols/engine-flags.ts'
import { failureOf, GodwitError } from '../../../protocols/errors.ts'
import type { ChunkId } from '../../../protocols/ids.ts'
import { chunkIdOf, LEVEL } from '../../images/chunk-content.ts'
import type { ChunkNames } from '../../images/chunk-names.ts'
import type { ChunkSet } from '../../images/chunk-set.ts'
import type { Extent } from '../../images/image-reader.ts'
import { chunkAt, chunkLength, type Manifest } from '../../images/manifest.ts'
import type { DiskSize } from '../../images/merkle.ts'
import { isZeros } from '../../zeros.ts'
import type { NewRecord } from '../chunks/chunk-chains.ts'
import { type CollectionPorts, entriesIn, keepBases } from '../chunks/garbage-collection.ts'
import { Claims, keepApart, type Needed } from './claims.ts'
import { type HeldFile, NO_FILE } from './held-files.ts'
import { punchHoles } from '../system/sparse-files.ts'
import { readAt } from '../system/bad-sectors.ts'
import type { Pace } from '../system/pace.ts'
import type { ChunkAt, Compared, ComparedChunk, Writes } from './overlaid-chunks.ts'
import { locateChunks } from './overlaid-reads.ts'
import type { OverlayFile } from './overlay-file.ts'
import { inWorker, JOB_BYTES, type PackPool, WORKERS } from '../workers/pack-pool.ts'
import { fileOf, type ChunkLocation } from '../chunks/segment-frame.ts'
import { writeAt } from '../system/full-writes.ts'

const MIB = 1024 ** 2
/** The most bytes of changed blocks that wait in memory for the sync of their batch. */
const BATCH_BYTES = 16 * MIB
/**
 * The most chunks in one batch of merging an overlay into its base. With scattered writes, hashing them takes a few
 * seconds.
 */
const BATCH_CHUNKS = 1_024
const NOTHING = new Uint8Array(0)

/**
 * A chunk with its position in a disk's file. `wholeBytes` is roughly the size that it would have as a compressed
 * frame.
 */
export type Located = {
  readonly id: ChunkId
  readonly position: number
  readonly chunkBytes: number
  readonly wholeBytes: number
}

export type Holding = {
  /** The rules for which chunks the pool's files may hold, or `undefined` on a host without pools. */
  readonly claims: Claims | undefined
  /**
   * Returns whether chunks that are already stored as references into the given file keep that reference. It is absent
   * if the disk's backing file is still empty, so that all chunks are written into it.
   */
  readonly isKept?: (file: number) => boolean
}

export type Merge = {
  readonly base: HeldFile
  /** The store's hard link to the file of `overlay`. */
  readonly held: HeldFile
  /**
   * Whether new chunks are stored as references into the disk's base (backing) file. If false, none of the store's own
   * copies of chunks (frames) is replaced by a reference.
   */
  readonly isInPlace: boolean
  /** Whether disk space is short, so that the merge must not store more of an old chunk than it frees in the overlay. */
  readonly isTight: boolean
  readonly claims: Claims | undefined
  readonly overlay: OverlayFile
  readonly disk: DiskSize
  readonly signal: AbortSignal
  readonly pace: Pace
  /** The worker threads that read and write the files. */
  readonly workers: PackPool
}

type MergeChunks = (chunks: ChunkSet, onProgress: (doneBytes: number, bytes: number) => void) => Promise<void>

/**
 * The state of a running merge. `marked` has the chunks that manifests need. `sync` fails if the store has lost a
 * record since the merge began.
 */
type Merging = Merge & {
  readonly marked: ChunkNames
  readonly file: FileHandle
  readonly sync: () => Promise<void>
}

/**
 * The changes that one job of an overlay's merge makes to the disk's base file. The chunks in `located` refer to the
 * base file afterwards.
 */
type Change = {
  readonly located: readonly Located[]
  readonly writes: readonly Writes[]
  readonly holes: readonly Extent[]
}

export class InPlace {
  readonly #store: CollectionPorts

  constructor(store: CollectionPorts) {
    this.#store = store
  }

  claimsOf(folder: string, needed: Needed): Promise<Claims> {
    return Claims.of(this.#store, folder, needed)
  }

  keepApart(folder: string, ids: readonly ChunkId[]): Promise<void> {
    return keepApart(this.#store, folder, ids)
  }

  /**
   * Replaces the chunks' records with references into a file, which must be synced. Their earlier records become
   * garbage.
   */
  async refer({ number: file }: HeldFile, chunks: readonly Located[]): Promise<void> {
    const refer = ({ chunkBytes, id, position, wholeBytes }: Located): Promise<unknown> =>
      this.#store.replace(id, (place) =>
        isAt(place, file, position)
          ? undefined
          : { frame: NOTHING, chunkBytes, link: { file, position, wholeBytes } },
      )
    await Promise.all(chunks.map(refer))
  }

  /**
   * Turns chunks of an image into references into the base that was written from that image, unless they refer to the
   * base of another disk. Each chunk is read back first, and rewritten if it has changed on disk.
   * @returns How many chunks became references, and how many are damaged in the file and could not be repaired from the
   * store.
   */
  async hold(
    base: HeldFile,
    manifest: Manifest,
    indexes: readonly number[],
    { claims, isKept }: Holding,
  ): Promise<{ held: number; damaged: number }> {
    const ids = indexes.map((index) => chunkAt(manifest, index) as ChunkId)
    const places = await this.#store.places(ids)
    const candidates = indexes.flatMap((index, at) => {
      const place = places[at]
      const chunkBytes = chunkLength(manifest, index)
      const wholeBytes = place === undefined ? chunkBytes : this.#store.segments.frameBytes(place)
      const chunk = { id: ids[at] as ChunkId, position: index * manifest.chunkBytes, chunkBytes, wholeBytes }
      return isKept?.(fileOf(place) ?? NO_FILE) ? [] : chunk
    })
    const claimed = new Set<Located>()
    for (const chunk of candidates) if ((await claims?.mayTake(chunk.id)) === false) claimed.add(chunk)
    const wanted = isKept === undefined ? candidates : candidates.filter((chunk) => !claimed.has(chunk))
    if (wanted.length === 0) return { held: 0, damaged: 0 }
    await using file = await open(base.path, 'r+')
    const sound: Located[] = []
    await atOnce(wanted, async (chunk) => {
      const { chunkBytes, id, position, wholeBytes } = chunk
      if (await this.#isSoundOrMended(file, chunk)) sound.push(chunk)
      else if (isKept !== undefined)
        await this.#store.damage.noteBadPlace(id, chunkBytes, { file: base.number, position, wholeBytes })
    })
    await file.datasync()
    const taken = sound.filter((chunk) => !claimed.has(chunk))
    await this.refer(base, taken)
    return { held: taken.length, damaged: wanted.length - sound.length }
  }

  async #isSoundOrMended(file: FileHandle, { chunkBytes, id, position }: Located): Promise<boolean> {
    noteBulk(chunkBytes)
    const { content, unreadable } = await readAt(file, position, chunkBytes)
    const scan = { chunks: [{ position, length: chunkBytes }], from: content, fingerprints: false }
    const { hashes } = await inWorker('scan', scan, [content.buffer])
    if (Buffer.from(hashes).toString('hex') === id && unreadable.length === 0) return true
    const mended = await this.#store.chains.contentOf(id)
    if (mended === undefined) return false
    await writeAt(file, mended, position)
    free(mended)
    return true
  }

  /**
   * Sets up a merge, and calls `run` with a function that merges chunks. When that function resolves, the base has
   * those chunks, and no record refers to their copies in the overlay.
   *
   * @param mark Returns the chunks that manifests need, as for garbage collection.
   */
  async merging(
    merge: Merge,
    mark: () => Promise<ChunkNames>,
    run: (mergeChunks: MergeChunks) => Promise<void>,
  ): Promise<void> {
    const { files, inUse } = this.#store
    if (files.overlaysOn(merge.base).some(({ number }) => number !== merge.held.number))
      throw new GodwitError({ code: 'BUSY', vm: merge.base.path, by: 'points in an earlier overlay' })
    await using stack = new AsyncDisposableStack()
    inUse.startCollection()
    stack.defer(() => inUse.endCollection())
    const hold = stack.adopt(inUse.hold(), (each) => each.release())
    const sync = (): Promise<void> => this.#store.sync(hold)
    const marked = await mark()
    await sync()
    await keepBases(
      { ...this.#store, isStopped: () => this.#store.isStopped() || merge.signal.aborted },
      marked,
    )
    const file = stack.use(await open(merge.base.path, 'r+'))
    await this.#grow({ ...merge, file, marked, sync })
    const { disk } = merge
    await run(async (chunks, onProgress) => {
      const jobs = chunks.batches(Math.ceil(JOB_BYTES / disk.chunkBytes)).map((job) => {
        onProgress((job[0] as number) * disk.chunkBytes, disk.bytes)
        return job.map((index) => ({ position: index * disk.chunkBytes, length: chunkLength(disk, index) }))
      })
      while (await this.#mergeBatch({ ...merge, file, marked, sync }, jobs));
      await sync()
    })
  }

  /**
   * Extends the base (backing) file to the size of the disk. If the file's last chunk is short, it first gets another
   * record in the chunk store. It becomes part of a longer chunk with another id, so a merge would not find it later.
   */
  async #grow({ base, disk, file, marked, sync }: Merging): Promise<void> {
    const { size } = await file.stat()
    if (size >= disk.bytes) return
    const { content } = await readAt(file, size - (size % disk.chunkBytes), size % disk.chunkBytes)
    await this.#vacate([chunkIdOf(content), base.number, size - content.length], marked, () =>
      frameOf(content),
    )
    await sync()
    await file.truncate(disk.bytes)
    await file.sync()
  }

  /** Merges the next batch of jobs, and returns whether more jobs may be left. */
  async #mergeBatch(merge: Merging, jobs: Iterator<readonly ChunkAt[]>): Promise<boolean> {
    const { base, file, pace, signal, workers } = merge
    const changes: Change[] = []
    const sum = { bytes: 0, chunks: 0 }
    let isFull = false
    function* batch(): Generator<readonly ChunkAt[]> {
      for (;;) {
        isFull = sum.bytes >= BATCH_BYTES || sum.chunks >= BATCH_CHUNKS
        const next = isFull ? undefined : jobs.next()
        if (next === undefined || next.done === true) return
        sum.chunks += next.value.length
        yield next.value
      }
    }
    await atOnce(batch(), (job) =>
      pace.turn(async () => {
        signal.throwIfAborted()
        const change = await this.#prepare(merge, job)
        changes.push(change)
        sum.bytes += bytesOf(change)
      }),
    )
    await merge.sync()
    const wroteBlocks = pace.syncing(() => file.datasync())
    for (const change of changes)
      await pace.turn(async () => {
        signal.throwIfAborted()
        const { writes } = change
        const bytes = bytesOf(change)
        await workers.inWorker(
          'write',
          { file: file.fd, writes },
          writes.map(({ data }) => data.buffer),
        )
        await wroteBlocks(bytes)
      })
    await punchHoles(
      base.path,
      changes.flatMap(({ holes }) => holes),
      'off',
    )
    await file.datasync()
    await this.refer(
      base,
      changes.flatMap(({ located }) => located),
    )
    return isFull
  }

  /**
   * Compares some chunks of an overlay that is being merged with its backing file, and changes their records in the
   * chunk store so that the backing file may be overwritten after the next sync.
   */
  async #prepare(merge: Merging, chunks: readonly ChunkAt[]): Promise<Change> {
    const { compared, mends } = await this.#compare(merge, chunks)
    // The chunks are handled concurrently, because the store batches look-ups and writes that arrive together.
    const located = await allEnded(
      chunks.map((chunk, at) => this.#changeRecords(merge, chunk, compared.chunks[at] as ComparedChunk)),
    )
    for (const { patch } of compared.chunks) if (patch !== undefined) free(patch)
    return {
      located: located.filter((chunk) => chunk !== undefined),
      writes: [compared.writes, ...mends],
      holes: compared.holes,
    }
  }

  /**
   * Compares chunks of the base with and without the overlay. A worker reads them by itself, unless one of them has a
   * bad sector. `mends` in the result are writes over bad sectors of the base.
   */
  async #compare(
    { base, file, held, isTight, overlay, workers }: Merging,
    chunks: readonly ChunkAt[],
  ): Promise<{ compared: Compared; mends: Writes[] }> {
    // Unless space is short, a patch (a chunk's differences from another chunk) may cover only half the chunk. A larger
    // patch saves little, and makes its chunk depend on another chunk.
    const terms = { chunks, patchShareMax: isTight ? 1 : 0.5 }
    const located = await locateChunks(file, overlay, chunks)
    try {
      if (located !== undefined)
        return { compared: await workers.inWorker('compare', { ...terms, from: located }), mends: [] }
    } catch (error) {
      if (failureOf(error).code !== 'IO') throw error
    }
    const before: Uint8Array[] = []
    const after: Uint8Array[] = []
    const mends: Writes[] = []
    for (const { length, position } of chunks) {
      const { content, unreadable: below } = await readAt(file, position, length)
      const over = new Uint8Array(content)
      const unreadable = await overlay.readOver(position, over, below)
      if (below.length + unreadable.length > 0) await this.#checkRecords([base, held], position)
      before.push(content)
      after.push(over)
      // A bad sector of the base is compared as zeros. If the guest has written zeros over it, the comparison finds no
      // difference, so the write is added here.
      for (const bad of below)
        if (!unreadable.includes(bad) && isZeros(over, bad.start, bad.start + bad.length))
          mends.push({ places: [{ ...bad, start: position + bad.start }], data: new Uint8Array(bad.length) })
    }
    const from = { before: Buffer.concat(before), after: Buffer.concat(after) }
    return { compared: await workers.inWorker('compare', { ...terms, from }), mends }
  }

  /**
   * Saves the old chunk, which the merge is about to overwrite in the base file, if something needs it. Returns the new
   * chunk if that should become a reference into the base.
   */
  async #changeRecords(
    { base, claims, file, held, isInPlace, marked }: Merging,
    { length: chunkBytes, position }: ChunkAt,
    { newId, oldId, patch }: ComparedChunk,
  ): Promise<Located | undefined> {
    const known = newId === undefined ? undefined : await this.#store.placeOf(newId)
    const mayTake = isInPlace && newId !== undefined && (await claims?.mayTake(newId)) !== false
    const id = mayTake || fileOf(known) === held.number ? newId : undefined
    const wholeBytes = known === undefined ? chunkBytes : this.#store.segments.frameBytes(known)
    const located = id === undefined ? undefined : { id, position, chunkBytes, wholeBytes }
    if (oldId === undefined || oldId === newId) return located

    const readWhole = async (): Promise<NewRecord> => {
      const { content } = await readAt(file, position, chunkBytes)
      const [frame] = await inWorker('seal', { id: oldId, content }, [content.buffer])
      if (frame === undefined)
        throw new GodwitError({ code: 'IO', path: base.path, why: 'it has changed while it was merged' })
      return { frame, chunkBytes }
    }
    await this.#vacate([oldId, base.number, position], marked, async (place) => {
      if (located === undefined || patch === undefined) return readWhole()
      // The size of the old chunk's frame is only an estimate. The chunk is compressed to compare the sizes if the
      // frame may be smaller than the patch.
      const estimate = this.#store.segments.frameBytes(place)
      const whole = patch.length > estimate ? await readWhole() : undefined
      if (whole !== undefined && whole.frame.length < patch.length) return whole
      await this.refer(held, [located])
      return {
        frame: patch,
        chunkBytes,
        link: { base: located.id, wholeBytes: whole?.frame.length ?? estimate },
      }
    })
    if ((await claims?.isBorrowed(oldId)) && (await this.#store.segments.hasRoom())) {
      const whole = await readWhole()
      await this.#store.replace(oldId, () => whole)
    }
    return located
  }

  /**
   * Saves the readable bytes of damaged chunks at a position with a bad sector, before it is overwritten. It scans the
   * index, because such chunks cannot be found by hashing the content.
   */
  async #checkRecords(files: readonly HeldFile[], position: number): Promise<void> {
    const { chains, checkpoint, damage } = this.#store
    await checkpoint()
    for await (const [id, place] of entriesIn(this.#store))
      if (
        files.some(({ number }) => isAt(place, number, position)) &&
        (await chains.read(id, 'none')) === undefined
      )
        await damage.noteBadRecord(id, place)
  }

  /**
   * Ends a chunk's reference to a position in a file. The chunk gets the record from `recordOf`, or is dropped if
   * nothing needs it.
   */
  async #vacate(
    [id, file, position]: readonly [ChunkId, number, number],
    marked: ChunkNames,
    recordOf: (place: ChunkLocation) => Promise<NewRecord>,
  ): Promise<void> {
    const { inUse, replace } = this.#store
    let record: NewRecord | undefined
    let wanted: ChunkLocation | undefined
    const decide = (place: ChunkLocation | undefined): NewRecord | undefined => {
      if (place === undefined || !isAt(place, file, position)) return undefined
      const isWanted = record === undefined && (marked.has(id) || inUse.isInUse(id))
      if (isWanted) wanted = place
      const gone = {
        frame: NOTHING,
        chunkBytes: place.chunkBytes,
        link: { file: NO_FILE, position, wholeBytes: 0 },
      }
      return isWanted ? undefined : (record ?? gone)
    }
    await replace(id, decide)
    if (wanted === undefined) return
    record = await recordOf(wanted)
    await replace(id, decide)
  }
}

const frameOf = async (content: Uint8Array): Promise<NewRecord> => ({
  frame: await inWorker('compress', { content, level: LEVEL }),
  chunkBytes: content.length,
})

const isAt = (place: ChunkLocation | undefined, file: number, position: number): boolean =>
  place?.link !== undefined &&
  'file' in place.link &&
  place.link.file === file &&
  place.link.position === position

const bytesOf = ({ writes }: Change): number => writes.reduce((sum, { data }) => sum + data.length, 0)

/** Runs `work` on the items with enough concurrency to keep the workers busy. */
const atOnce = <T>(items: Iterable<T>, work: (item: T) => Promise<void>): Promise<unknown> =>
  mapAtOnce(items, work, 2 * WORKERS)

/** Works like `Promise.all`, but fails only after all calls have ended. */
async function allEnded<T>(calls: readonly Promise<T>[]): Promise<T[]> {
  await Promise.allSettled(calls)
  return Promise.all(calls)
}
