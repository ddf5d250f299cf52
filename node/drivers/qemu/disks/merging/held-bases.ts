/**
 * Lets the chunk store read chunks in place from base files (storage/files/in-place/in-place.ts), so that its own
 * copies (frames) become garbage. The same mechanism writes a base when there is no space for both the base and its
 * frames. It goes through the store one segment at a time, and each segment is deleted once the base has its chunks.
 */
import { open, rename, rm, stat } from 'node:fs/promises'
import { dirname } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { GodwitError } from '../../../../../protocols/errors.ts'
import type { ChunkId, ImageId } from '../../../../../protocols/ids.ts'
import { DISK_RESERVE_SHARE } from '../../../../../protocols/limits.ts'
import type { FileChunkStore } from '../../../../../storage/files/chunks/chunk-store.ts'
import { fileFailure, syncFolder } from '../../../../../storage/files/system/durable.ts'
import type { HeldFile, Orphan, Pinned } from '../../../../../storage/files/in-place/held-files.ts'
import type { Claims } from '../../../../../storage/files/in-place/claims.ts'
import type { Stores } from '../../../../../storage/files/import/ingest.ts'
import { fileOf } from '../../../../../storage/files/chunks/segment-frame.ts'
import { PackPool } from '../../../../../storage/files/workers/pack-pool.ts'
import { toPromise } from '../../../../../storage/images/answer-promise.ts'
import type { ChunkNames } from '../../../../../storage/images/chunk-names.ts'
import {
  chunkAt,
  chunkCount,
  dataBytesOf,
  type Manifest,
  nextContent,
} from '../../../../../storage/images/manifest.ts'
import { markChunks } from '../../../../../storage/images/mark.ts'
import { keepReserve, manifestOf, spareBytes } from '../../../common/host-files.ts'
import { turnsByKey } from '../../../common/waits.ts'
import type { OnProgress } from '../../../common/work.ts'
import type { ImagesByOwner, StoreAccess } from '../../../disks.ts'
import { type MergeSizes, mergeSizesOf } from './policy.ts'

/** The number of chunks that are looked up and synced together (256 MiB). */
const BATCH_CHUNKS = 1_024
/** The most chunks that are written between two checks of the free space. */
const GROUP_CHUNKS = 64
/**
 * A disk's base file that could not be repaired for lack of a chunk is checked again after this time, because the chunk
 * store may have fetched the chunk meanwhile.
 */
const DAMAGED_MS = 60_000
/**
 * Every base file is checked again after this time, because merging another disk's overlay may have copied chunks that
 * both disks had back into the chunk store.
 */
const SOUND_MS = 24 * 3_600_000
/** The retry interval for an orphaned overlay that a garbage collection could not empty. */
const ORPHANS_MS = 60_000

export class HeldBases {
  readonly stores: Stores & { readonly chunks: FileChunkStore }
  readonly folder: string
  readonly sizes: MergeSizes
  /** The workers of this folder's merges. If its file system hangs, no other work waits for them. */
  readonly workers = new PackPool()
  #access: StoreAccess | undefined
  /**
   * Splits the images in use into those that this folder's VMs and recovery points need, and those needed elsewhere.
   * Only a host with pools sets this function.
   */
  imagesByOwner: ((access: StoreAccess) => ImagesByOwner) | undefined
  /**
   * The orphaned files that remained after the last garbage collection that this folder requested, and the time of the
   * next retry.
   */
  #orphans = { numbers: new Set<number>(), dueMs: 0 }
  /** The time at which each base file is next due to be checked for damage, by path. */
  readonly #dueMs = new Map<string, number>()
  #damage = 0
  readonly #inTurn = turnsByKey<ImageId>()

  /** @param folder The folder for the chunk store's hard links, on the same file system as the disks. */
  constructor(folder: string, stores: HeldBases['stores'], sizes = mergeSizesOf()) {
    this.sizes = sizes
    this.folder = folder
    this.stores = stores
  }

  follow(access: StoreAccess): void {
    this.#access = access
  }

  /** The images that are still being downloaded while guests run on them. They are unknown until `follow` is called. */
  get incomplete(): StoreAccess['incomplete'] | undefined {
    return this.#access?.incomplete
  }

  sourcesOf(image: ImageId): ReturnType<StoreAccess['sourcesOf']> | undefined {
    return this.#access?.sourcesOf(image)
  }

  /** Whether the data that guests have written may be merged into the base files of their disks. */
  get isOn(): boolean {
    return this.#access !== undefined && this.stores.chunks.mayLink()
  }

  /**
   * Whether the store may read chunks in place from bases. An encrypted store does not, and keeps its own copies of the
   * chunks.
   */
  get isInPlace(): boolean {
    return this.isOn && this.stores.chunks.segmentFiles.keys.writing === undefined
  }

  pin(path: string, under?: HeldFile): Promise<Pinned> {
    return this.stores.chunks.files.pin(this.folder, path, under)
  }

  readonly mark = (): Promise<ChunkNames> => toPromise((done) => this.#access?.mark(done))

  /**
   * Tells which chunks the store may read in place from this folder's files, or returns undefined if any chunk may. It
   * reads the manifests of all images that are in use.
   */
  async claims(): Promise<Claims | undefined> {
    const images = this.#access && this.imagesByOwner?.(this.#access)
    if (images === undefined) return undefined
    const { chunks, manifests } = this.stores
    const chunksOf = (wanted: readonly ImageId[]): Promise<ChunkNames> =>
      toPromise((done) => markChunks(manifests, done, new Set(manifests.list()).difference(new Set(wanted))))
    const needed = { own: await chunksOf(images.own), others: await chunksOf(images.others) }
    return chunks.inPlace.claimsOf(this.folder, needed)
  }

  /**
   * Stores a copy of each of these chunks that the store has only in another pool. A recovery point of this folder's
   * VMs then outlasts that pool.
   */
  readonly keepApart = async (ids: readonly ChunkId[]): Promise<void> => {
    if (this.imagesByOwner !== undefined) await this.stores.chunks.inPlace.keepApart(this.folder, ids)
  }

  /**
   * Reclaims the space of orphans, which are files that the store holds but no disk uses. They remain if the peer
   * crashes between a deletion and its garbage collection, or while a guest keeps the file open.
   */
  async freeOrphans(ofAllFolders: readonly Orphan[]): Promise<void> {
    const orphans = ofAllFolders.filter(({ folder }) => folder === this.folder)
    const isDue = performance.now() >= this.#orphans.dueMs
    // Of the files that only the chunk store still uses, only overlays cause another garbage collection, because they
    // can always be emptied. A disk's base file stays for as long as recovery points need it.
    const isOpen = ({ number, under }: Orphan): boolean =>
      !this.#orphans.numbers.has(number) || (isDue && under !== undefined)
    if (!orphans.some(isOpen)) return
    await this.freeSpace()
    this.#orphans = {
      numbers: new Set(orphans.map(({ number }) => number)),
      dueMs: performance.now() + ORPHANS_MS,
    }
  }

  freeSpace(): Promise<void> {
    return new Promise((resolve) =>
      this.#access === undefined ? resolve() : this.#access.freeSpace(resolve),
    )
  }

  discard(images: readonly ImageId[]): void {
    this.#access?.discard(images)
  }

  /** Runs `work` while the method `hold` neither reads nor repairs a base file of this image. */
  withoutHolding(image: ImageId, work: () => Promise<void>): Promise<void> {
    return this.#inTurn(image, work)
  }

  /**
   * Makes all bases (backing files of disks) due to be checked for chunks that the store can read in place. Call it
   * when no disk uses a file any more, or a storage pool goes or returns, because another base may have the same
   * chunks.
   */
  lookAgain(): void {
    this.#dueMs.clear()
  }

  /** Whether this base file is due for a check by `hold`, which lets the chunk store read chunks from the file. */
  isDue(path: string): boolean {
    const { chunks } = this.stores
    if (this.#damage !== chunks.damagedInPlace) this.lookAgain()
    this.#damage = chunks.damagedInPlace
    return this.isInPlace && performance.now() >= (this.#dueMs.get(path) ?? 0)
  }

  /**
   * Checks a disk's backing file if a check is due, and lets the chunk store read the image's chunks from that file.
   * @param isBase Returns whether the file still has this image.
   */
  hold(image: ImageId, path: string, isBase: () => boolean): Promise<void> {
    if (!this.isDue(path)) return Promise.resolve()
    return this.#inTurn(image, async () => {
      // A backing file whose image has no manifest is skipped. An earlier release may have deleted the manifest.
      if (!isBase() || !this.stores.manifests.has(image)) return
      const manifest = await manifestOf(image, this.stores)
      // The store keeps its own compressed copies of a small base's chunks. They take little space, and can be served
      // without being compressed again.
      const isLarge = dataBytesOf(manifest) >= this.sizes.smallBaseBytes
      if (!isLarge)
        for await (const indexes of batchesOf(manifest))
          await this.keepApart(indexes.map((index) => chunkAt(manifest, index) as ChunkId))
      const { damaged, held } = isLarge
        ? await this.#holdAll(manifest, path, isBase)
        : { damaged: 0, held: 0 }
      this.#dueMs.set(path, performance.now() + (damaged > 0 ? DAMAGED_MS : SOUND_MS))
      if (held > 0) await this.freeSpace()
    })
  }

  async #holdAll(
    manifest: Manifest,
    path: string,
    isBase: () => boolean,
  ): Promise<{ damaged: number; held: number }> {
    const { files, inPlace } = this.stores.chunks
    using base = await this.pin(path)
    const orphans = new Set((await files.orphans()).map(({ number }) => number))
    const isKept = (file: number): boolean => files.has(file) && !orphans.has(file)
    const claims = await this.claims()
    const sum = { damaged: 0, held: 0 }
    for await (const indexes of batchesOf(manifest)) {
      if (!isBase()) break
      const { damaged, held } = await inPlace.hold(base, manifest, indexes, { claims, isKept })
      sum.damaged += damaged
      sum.held += held
    }
    return sum
  }

  /**
   * Writes a base file while freeing the space that its chunks take in the store.
   * @throws GodwitError DISK_FULL, before any write if the space that can be freed is too little.
   */
  async convert(manifest: Manifest, partial: string, path: string, onProgress: OnProgress): Promise<void> {
    const folder = dirname(path)
    // Garbage is collected first, because an attempt that crashed leaves duplicate chunks.
    await this.freeSpace()
    const { groups, freedBytes } = await this.#groupsOf(manifest, folder)
    const dataBytes = dataBytesOf(manifest)
    const full = new GodwitError({ code: 'DISK_FULL', path: folder })
    const atFirst = await spareBytes(folder)
    if (dataBytes - freedBytes > atFirst) throw full
    const batchChunks = Math.min(GROUP_CHUNKS, Math.ceil(Math.max(1, atFirst) / 8 / manifest.chunkBytes))
    let collectBelow = atFirst / 2
    try {
      await using file = await open(partial, 'wx', 0o600)
      await file.truncate(manifest.bytes)
      await file.sync()
      using base = await this.pin(partial)
      const claims = await this.claims()
      let doneBytes = 0
      for (const indexes of inBatches(groups.flat(), batchChunks)) {
        const bytes = indexes.length * manifest.chunkBytes
        // Garbage is collected whenever half of the spare space is used, so that guests keep the other half.
        if ((await spareBytes(folder)) < collectBelow) {
          await this.freeSpace()
          collectBelow = Math.max(0, await spareBytes(folder)) / 2
        }
        await keepReserve(folder, DISK_RESERVE_SHARE / 2)
        const { damaged } = await this.stores.chunks.inPlace.hold(base, manifest, indexes, { claims })
        if (damaged > 0)
          throw new GodwitError({ code: 'CHUNK_MISSING', image: manifest.image, chunks: damaged })
        onProgress(Math.min(dataBytes, (doneBytes += bytes)), dataBytes)
      }
      await rename(partial, path)
      await syncFolder(folder)
    } catch (error) {
      throw new GodwitError(fileFailure(error, folder))
    } finally {
      await rm(partial, { force: true })
    }
    await this.freeSpace()
  }

  /**
   * Groups an image's chunks by the segment that stores them, and estimates how much space the store will free on the
   * file system of `folder`.
   */
  async #groupsOf(manifest: Manifest, folder: string): Promise<{ groups: number[][]; freedBytes: number }> {
    const { chunks } = this.stores
    const isBeside = (await stat(chunks.segmentFiles.home)).dev === (await stat(folder)).dev
    const orphans = new Set(
      (await chunks.files.orphans()).flatMap((each) => (each.folder === this.folder ? each.number : [])),
    )
    const groups = new Map<number, number[]>()
    let freedBytes = 0
    for await (const indexes of batchesOf(manifest)) {
      const places = await chunks.places(indexes.map((index) => chunkAt(manifest, index) as ChunkId))
      for (const [at, place] of places.entries()) {
        const isFrame = place !== undefined && place.link === undefined
        if (isFrame && isBeside) freedBytes += place.frameBytes
        else if (orphans.has(fileOf(place) ?? 0)) freedBytes += manifest.chunkBytes
        const key = isFrame ? place.segment : -1
        if (!groups.get(key)?.push(indexes[at] as number)) groups.set(key, [indexes[at] as number])
      }
    }
    return { groups: [...groups.values()], freedBytes }
  }
}

function* inBatches(indexes: readonly number[], count: number): Generator<number[]> {
  for (let at = 0; at < indexes.length; at += count) yield indexes.slice(at, at + count)
}

/** Yields the indexes of an image's non-zero chunks in batches. */
export async function* batchesOf(manifest: Manifest): AsyncGenerator<number[]> {
  const count = chunkCount(manifest)
  for (let index = nextContent(manifest, 0); index < count;) {
    const batch: number[] = []
    for (; index < count && batch.length < BATCH_CHUNKS; index = nextContent(manifest, index + 1))
      batch.push(index)
    yield batch
    await setImmediate()
  }
}
