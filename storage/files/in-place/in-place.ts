/**
 * Chunks that the store holds as references into the files of disks (held-files.ts), and the merge of a frozen overlay into its base. A
 * merge works through the overlay in batches:
 *
 *   new chunks refer to the overlay ─▶ old chunks become patches on them, or are given up ─▶ sync
 *     ─▶ the blocks that differ go into the base ─▶ sync ─▶ new chunks refer to the base
 *
 * A guest reads those blocks from the overlay, so it sees nothing of this. Each batch can be repeated after a crash.
 *
 * Invariant: a block of a base is overwritten only after a sync since which no chunk refers to the old content of its place.
 */
import { type FileHandle, open } from 'node:fs/promises'
import { free } from '../../../protocols/buffers.ts'
import { noteBulk } from '../../../protocols/engine-flags.ts'
import { GodwitError } from '../../../protocols/errors.ts'
import type { ChunkId } from '../../../protocols/ids.ts'
import { chunkIdOf, LEVEL } from '../../images/chunk-content.ts'
import type { ChunkNames } from '../../images/chunk-names.ts'
import type { ChangedExtent, Extent } from '../../images/image-reader.ts'
import { chunkAt, chunkLength, type Manifest } from '../../images/manifest.ts'
import type { DiskSize } from '../../images/merkle.ts'
import { rawFrame } from '../../images/raw-frame.ts'
import { isZeros as hasOnlyZeros } from '../../zeros.ts'
import { type NewRecord, patched } from '../chunks/chunk-chains.ts'
import { writeAt } from '../export/export.ts'
import { type CollectionPorts, entriesIn, keepBases } from '../chunks/garbage-collection.ts'
import { Claims, type Needed } from './claims.ts'
import { type HeldFile, NO_FILE } from './held-files.ts'
import { punchHoles } from '../system/sparse-files.ts'
import { readAt } from '../system/bad-sectors.ts'
import type { OverlayFile } from './overlay-file.ts'
import { inWorker, WORKERS } from '../workers/pack-pool.ts'
import { fileOf, type Place } from '../chunks/segment-frame.ts'

/** Changed blocks that wait in memory for the sync of their batch. */
const BATCH_BYTES = 16 * 1024 ** 2
/** Of scattered writes: about a second of hashing. */
const BATCH_CHUNKS = 1_024
const NOTHING = new Uint8Array(0)

/** `wholeBytes`: about the size of its frame. */
export type Located = {
  readonly id: ChunkId
  readonly position: number
  readonly chunkBytes: number
  readonly wholeBytes: number
}

export type Holding = {
  /** A host without pools has no claims. */
  readonly claims: Claims | undefined
  /** Whether the chunks in a file stay there. Absent for a base that is still empty, into which all chunks are written. */
  readonly isKept?: (file: number) => boolean
}

export type Merge = {
  readonly base: HeldFile
  /** The file of `overlay`. */
  readonly held: HeldFile
  /** Without it no frame gives way to a reference. */
  readonly isInPlace: boolean
  /** Room is short, so the merge must not store more of an old chunk than the overlay gives back. */
  readonly isTight: boolean
  readonly claims: Claims | undefined
  readonly overlay: OverlayFile
  readonly disk: DiskSize
  readonly signal: AbortSignal
}

/** `marked`: the chunks that manifests need. `sync` fails if the store has lost a record since the merge began. */
type Merging = Merge & {
  readonly marked: ChunkNames
  readonly file: FileHandle
  readonly sync: () => Promise<void>
}

/** A chunk of the overlay. With `id` it is to refer to the base. */
type Change = Omit<Located, 'id'> & {
  readonly id: ChunkId | undefined
  readonly writes: readonly { readonly position: number; readonly data: Uint8Array }[]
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

  /** The chunks are in a synced file. Their earlier records become garbage. */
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
   * Holds these chunks of an image in the base that was written from it, unless the base of another disk has them. Each is read back
   * first, and one that has changed on disk is written again.
   *
   * @returns How many it holds anew, and how many are damaged in the file and not in the store.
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
      const [place, chunkBytes] = [places[at], chunkLength(manifest, index)]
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
   * Calls `run` with the function that merges chunks. When that resolves the base has them, and nothing refers to them in the overlay.
   *
   * @param mark As of a collection.
   */
  async merging(
    merge: Merge,
    mark: () => Promise<ChunkNames>,
    run: (mergeChunks: (indexes: Iterable<number>) => Promise<void>) => Promise<void>,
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
    await run(async (indexes) => {
      const rest = Iterator.from(indexes)
      while (await this.#mergeBatch({ ...merge, file, marked, sync }, rest));
      await sync()
    })
  }

  /** A short last chunk of the base becomes a part of a longer one, under whose id a merge would not find it. */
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

  /** @returns Whether chunks may be left. */
  async #mergeBatch(merge: Merging, indexes: Iterator<number>): Promise<boolean> {
    const { base, file, signal } = merge
    const changes: Change[] = []
    let bytes = 0
    let isFull = false
    function* batch(): Generator<number> {
      for (;;) {
        isFull = bytes >= BATCH_BYTES || changes.length >= BATCH_CHUNKS
        const next = isFull ? undefined : indexes.next()
        if (next === undefined || next.done === true) return
        yield next.value
      }
    }
    await atOnce(batch(), async (index) => {
      signal.throwIfAborted()
      const change = await this.#prepare(merge, index)
      changes.push(change)
      for (const { data } of change.writes) bytes += data.length
    })
    await merge.sync()
    for (const { writes } of changes.toSorted((a, b) => a.position - b.position))
      for (const { data, position } of writes) {
        await writeAt(file, data, position)
        free(data)
      }
    await punchHoles(
      base.path,
      changes.flatMap(({ holes }) => holes),
      'off',
    )
    await file.datasync()
    await this.refer(
      base,
      changes.flatMap(({ id, ...place }) => (id === undefined ? [] : { id, ...place })),
    )
    return isFull
  }

  /** Both contents are hashed here, so that no record rests on what a guest's QEMU may have written since. */
  async #prepare(
    { base, claims, disk, file, held, isInPlace, isTight, marked, overlay }: Merging,
    index: number,
  ): Promise<Change> {
    const [position, chunkBytes] = [index * disk.chunkBytes, chunkLength(disk, index)]
    const { content: read, unreadable: below } = await readAt(file, position, chunkBytes)
    noteBulk(chunkBytes)
    const over = new Uint8Array(read)
    const unreadable = await overlay.readOver(position, over, below)
    if (below.length + unreadable.length > 0) await this.#checkRecords([base, held], position)
    const compared = await inWorker('compare', { before: read, after: over }, [read.buffer, over.buffer])
    const {
      after,
      before,
      ids: [oldId, newId],
      runs,
    } = compared
    const known = newId === undefined ? undefined : await this.#store.placeOf(newId)
    const mayTake = isInPlace && newId !== undefined && (await claims?.mayTake(newId)) !== false
    const id = mayTake || fileOf(known) === held.number ? newId : undefined
    const wholeBytes = known === undefined ? chunkBytes : this.#store.segments.frameBytes(known)
    const chunk = { position, chunkBytes, wholeBytes }
    if (oldId !== undefined && oldId !== newId) {
      await this.#vacate([oldId, base.number, position], marked, async () => {
        const whole = await frameOf(before)
        const changedBytes = runs.reduce((sum, { length }) => sum + length, 0)
        // A large patch saves little, and makes its chunk depend on another one.
        const shareMax = isTight ? 1 : 0.5
        if (id === undefined || changedBytes > chunkBytes * shareMax) return whole
        await this.refer(held, [{ id, ...chunk }])
        return patched(whole, id, { chain: [rawFrame(after)], shareMax }, whole.frame.length)
      })
      if (!isTight && (await claims?.isBorrowed(oldId))) {
        const whole = await frameOf(before)
        await this.#store.replace(oldId, () => whole)
      }
    }
    // A bad sector of the base that the guest has overwritten is written in any case. It was compared as zeros, which it does not have.
    const replaced: ChangedExtent[] = below.filter(
      (each) => !unreadable.includes(each) && hasOnlyZeros(after, each.start, each.start + each.length),
    )
    const writes = [...runs, ...replaced].flatMap(({ isZeros, length, start }) =>
      isZeros ? [] : { position: position + start, data: after.slice(start, start + length) },
    )
    const holes = runs.flatMap(({ isZeros, length, start }) =>
      isZeros ? { start: position + start, length } : [],
    )
    for (const content of [before, after]) free(content)
    return { id, ...chunk, writes, holes }
  }

  /** The chunks at a place with a bad sector are not found by the hash of its content. Their remains are saved before it is overwritten. */
  async #checkRecords(files: readonly HeldFile[], position: number): Promise<void> {
    const { chains, checkpoint, damage } = this.#store
    await checkpoint()
    for await (const [id, place] of entriesIn(this.#store))
      if (files.some(({ number }) => isAt(place, number, position)) && (await chains.read(id)) === undefined)
        await damage.noteBadRecord(id, place)
  }

  /** A chunk that is held at this place gets another record, or is given up if nothing needs it. */
  async #vacate(
    [id, file, position]: readonly [ChunkId, number, number],
    marked: ChunkNames,
    recordOf: () => Promise<NewRecord>,
  ): Promise<void> {
    const { inUse, replace } = this.#store
    let record: NewRecord | undefined
    let isWanted = false
    const decide = (place: Place | undefined): NewRecord | undefined => {
      if (place === undefined || !isAt(place, file, position)) return undefined
      isWanted = record === undefined && (marked.has(id) || inUse.isInUse(id))
      const gone = {
        frame: NOTHING,
        chunkBytes: place.chunkBytes,
        link: { file: NO_FILE, position, wholeBytes: 0 },
      }
      return isWanted ? undefined : (record ?? gone)
    }
    await replace(id, decide)
    if (!isWanted) return
    record = await recordOf()
    await replace(id, decide)
  }
}

const frameOf = async (content: Uint8Array): Promise<NewRecord> => ({
  frame: await inWorker('compress', { content, level: LEVEL }),
  chunkBytes: content.length,
})

const isAt = (place: Place | undefined, file: number, position: number): boolean =>
  place?.link !== undefined &&
  'file' in place.link &&
  place.link.file === file &&
  place.link.position === position

/** Keeps the workers busy. All calls have ended before it fails. */
async function atOnce<T>(items: Iterable<T>, work: (item: T) => Promise<void>): Promise<void> {
  const rest = Iterator.from(items).map((item) => () => work(item))
  const loops = Array.from({ length: 2 * WORKERS }, async () => {
    for (const next of rest) await next()
  })
  await Promise.allSettled(loops)
  await Promise.all(loops)
}
