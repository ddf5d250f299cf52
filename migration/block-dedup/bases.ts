/**
 * Finds and reads the local images that resemble the image being downloaded ("bases"). Bases are found by their
 * sketches, and searched for wanted blocks through their block lists. An earlier image of the same disk needs no list:
 * only its chunks at the wanted indexes are searched.
 *
 * Bounds: the sketches of CANDIDATES_MAX and BASES_MAX images; one part of a block list; CACHE_BYTES of unpacked
 * chunks. So memory does not grow with the number of images.
 */
import type { Clock } from '../../protocols/clock.ts'
import type { ChunkId, ImageId } from '../../protocols/ids.ts'
import { BASES_MAX, LISTING_TIMEOUT_MS, LISTING_TIMEOUT_MS_MAX } from '../../protocols/limits.ts'
import { failed, ok, type Done, type Outcome } from '../../protocols/outcome.ts'
import { all, oneByOne, orAfter } from '../../protocols/tasks.ts'
import { type BlockLists, LIST_PART_BLOCKS, nextListPart } from '../../storage/images/block-lists.ts'
import type { BlockWork, StoredChunk } from '../../storage/images/block-work.ts'
import type { ChunkStore, ManifestStore } from '../../storage/images/chunk-store.ts'
import { BLOCK_BYTES } from '../../storage/images/fingerprint.ts'
import { readableChunkAt, chunkCount, type Manifest } from '../../storage/images/manifest.ts'
import { chooseBases, type Sketch, sketchOf } from '../../storage/images/sketch.ts'
import { type BaseChunk, type Batch, dictionaryOf } from './batch.ts'
import { readChunk, readChunks, READS_AT_ONCE } from './chunk-reads.ts'
import { LEVELS } from './cost-benefit.ts'
import { findSimilar } from './similar-images.ts'
import { type Copy, type Plan, planOf, seek, windowOf } from './wanted-blocks.ts'

export type Blocks = {
  readonly lists: BlockLists
  readonly work: BlockWork
  /** Makes the block lists of new images at once (list-upkeep.ts). */
  readonly hurryLists?: (done: () => void) => void
  /**
   * Returns the images of the newest recovery points. They are complete and have no block list, but may be earlier
   * images of a wanted disk.
   */
  readonly unlisted?: () => readonly ImageId[]
}

export type BasePorts = Blocks & {
  readonly chunks: Pick<ChunkStore, 'read'>
  readonly manifests: Pick<ManifestStore, 'get'>
}

/**
 * The most sketches (samples of an image's block fingerprints) that are compared at once, in addition to the best ones
 * so far. They take at most 4 MiB.
 */
const CANDIDATES_MAX = 28
/**
 * A sketch (a sample of an image's block fingerprints) with fewer fingerprints than this cannot tell images apart. All
 * local images are then searched for the wanted blocks, if they are few enough.
 */
const SAMPLES_MIN = 4
/**
 * At its usual level zstd searches only the last MiB of a dictionary. With a larger dictionary, the source and the
 * downloader would read and unpack the rest in vain.
 */
const USUAL_DICTIONARY_BYTES = 1024 ** 2
/**
 * The size of the cache of unpacked base chunks. It can be small, because copied blocks come in runs, from few chunks
 * at a time.
 */
const CACHE_BYTES = 8 * 1024 ** 2

/**
 * The rate at which a link delivers uncompressed content as whole chunks, at 25 Mbit/s (`urgent`) and at 1 Mbit/s
 * (`usual`).
 */
const CONTENT_BYTES_PER_MS = { urgent: 8 * 1024, usual: 256 }

/**
 * Returns how long a download waits for the images' lists of block fingerprints, at either end. Without the lists it
 * sends several times the bytes, so the timeout allows for a busy host. While a guest is off, the download waits no
 * longer than sending whole chunks would take.
 */
export const listingTimeoutMs = (missingBytes: number, isUrgent: boolean): number =>
  Math.ceil(
    isUrgent
      ? Math.min(LISTING_TIMEOUT_MS, missingBytes / CONTENT_BYTES_PER_MS.urgent)
      : Math.min(LISTING_TIMEOUT_MS_MAX, LISTING_TIMEOUT_MS + missingBytes / CONTENT_BYTES_PER_MS.usual),
  )

/**
 * Waits until the lists of block fingerprints of new local images are built, because those images may be the most
 * similar to the image being downloaded.
 */
export function afterListing(
  { hurryLists }: Blocks,
  clock: Clock,
  done: () => void,
  timeoutMs = LISTING_TIMEOUT_MS,
): void {
  if (hurryLists === undefined) return done()
  hurryLists(orAfter(clock, timeoutMs, done, done))
}

type Candidate = { readonly image: ImageId; readonly sketch: Sketch }

export class Bases {
  readonly #ports: BasePorts
  readonly #target: Manifest
  #bases: readonly Manifest[] = []
  /**
   * An earlier image of the same disk, if one was found. It is the first of the local images that supply blocks, and is
   * searched without a list of its blocks' fingerprints.
   */
  #earlier: Manifest | undefined
  readonly #contents = new Map<string, Uint8Array>()
  #contentBytes = 0
  readonly #reading = new Map<string, Done<Uint8Array>[]>()

  constructor(ports: BasePorts, target: Manifest) {
    this.#ports = ports
    this.#target = target
  }

  /** Returns whether any local image other than `target` can serve as a base, from which a download copies blocks. */
  static haveLists({ lists, unlisted }: Blocks, target: ImageId): boolean {
    const isOther = (image: ImageId): boolean => image !== target
    return lists.list().some(isOther) || unlisted?.().some(isOther) === true
  }

  /**
   * Puts an earlier image of the disk first among the bases, the local images that are searched for wanted blocks. It
   * must have the same chunk size as the image being downloaded.
   */
  useEarlier(earlier: Manifest): void {
    this.#earlier = earlier
    this.#bases = [earlier, ...this.#bases].slice(0, BASES_MAX)
  }

  /**
   * Chooses up to BASES_MAX local images to copy blocks from, those that best match a sketch (a sample of block
   * fingerprints) of the whole image being downloaded. `found` is false if no image is similar.
   */
  find(sketch: Sketch, done: (found: boolean) => void): void {
    this.#choose(sketch, (chosen) => this.#open(chosen, done))
  }

  /**
   * Chooses bases (local images that supply blocks) from the fingerprints of some missing chunks, for a source that has
   * no sketch (a sample of the whole image's fingerprints). Those chunks may all be new and match nothing, so an
   * earlier version of the disk always becomes a base.
   */
  findByPrints(prints: readonly Uint8Array[], done: (found: boolean) => void): void {
    findSimilar(this.#ports.manifests, this.#target, this.#others(), (similar) =>
      this.#choose(sketchOf(...prints), (chosen) => {
        const images = new Set(similar === undefined ? chosen : [similar.image, ...chosen])
        this.#open([...images].slice(0, BASES_MAX), done)
      }),
    )
  }

  #others(): ImageId[] {
    return this.#ports.lists.list().filter((image) => image !== this.#target.image)
  }

  #choose(target: Sketch, done: (chosen: readonly ImageId[]) => void): void {
    const images = this.#others()
    if (target.fingerprints.length < SAMPLES_MIN && images.length <= BASES_MAX) return done(images)
    let best: Candidate[] = []
    const next = (at: number, candidates: Candidate[]): void => {
      const image = images[at]
      if (image === undefined || candidates.length >= best.length + CANDIDATES_MAX) {
        const chosen = chooseBases(target, candidates)
        best = chosen.map((name) => candidates.find((each) => each.image === name) as Candidate)
        if (image === undefined) return done(chosen)
        candidates = [...best]
      }
      this.#ports.lists.sketch(image, (readCopy) =>
        next(at + 1, readCopy.ok ? [...candidates, { image, sketch: readCopy.value }] : candidates),
      )
    }
    next(0, [])
  }

  #open(images: readonly ImageId[], done: (found: boolean) => void): void {
    const read = (image: ImageId, next: Done<Manifest>): void => this.#ports.manifests.get(image, next)
    oneByOne(images, read, (manifests) => {
      this.#bases = manifests.flatMap((each) => (each.ok ? [each.value] : []))
      const unlisted = this.#ports.unlisted?.().filter((image) => image !== this.#target.image) ?? []
      if (unlisted.length === 0) return done(this.#bases.length > 0)
      findSimilar(this.#ports.manifests, this.#target, [...images, ...unlisted], (similar) => {
        if (similar !== undefined && !images.includes(similar.image)) this.useEarlier(similar)
        done(this.#bases.length > 0)
      })
    })
  }

  /**
   * Decides for each chunk, from its blocks' fingerprints, which blocks to copy from similar local images (bases) and
   * which to fetch. The plans are in the order of `prints`.
   */
  plan(indexes: readonly number[], prints: readonly Uint8Array[], done: (plans: Plan[]) => void): void {
    const window = windowOf(prints)
    const readCopy = (base: number, part: number): void => {
      const manifest = this.#bases[base]
      if (manifest === undefined || window.missing === 0)
        return done(prints.map((list) => planOf(window, list)))
      const next = nextListPart(manifest, part)
      const first = next * LIST_PART_BLOCKS
      if (first * BLOCK_BYTES >= manifest.bytes) return readCopy(base + 1, 0)
      this.#ports.lists.read(manifest.image, first, LIST_PART_BLOCKS, (list) => {
        // This base (a similar local image) is skipped if its list of block fingerprints was removed or is damaged. The
        // plan of which blocks to copy locally remains valid, because each assembled chunk is verified.
        if (!list.ok) return readCopy(base + 1, 0)
        seek(window, base, list.value, first)
        readCopy(base, next + 1)
      })
    }
    if (this.#earlier === undefined) return readCopy(0, 0)
    const printsAt = (index: number, next: (list?: Uint8Array) => void): void => {
      const id = this.idOf({ base: 0, index })
      if (id === undefined) return next()
      readChunk(this.#ports.chunks, id, (read) => {
        if (!read.ok) return next()
        this.#ports.work.fingerprints(read.value, (list) => next(list.ok ? list.value : undefined))
      })
    }
    const seekAll = (lists: readonly (Uint8Array | undefined)[]): void => {
      for (const [at, list] of lists.entries())
        if (list !== undefined) seek(window, 0, list, (indexes[at] as number) * this.blocksOfChunk(0))
      readCopy(1, 0)
    }
    all(indexes, printsAt, seekAll, READS_AT_ONCE)
  }

  /**
   * Chooses and reads the chunks of the zstd dictionary for a batch. They are read before the request names them, so
   * that it names only readable chunks.
   */
  dictionary(batch: Batch, level: number, done: (dictionary: StoredChunk[]) => void): void {
    const { chunkBytes } = this.#target
    const ranked = dictionaryOf(batch, {
      blocksOfChunk: (base) => this.blocksOfChunk(base),
      sameIndex: (index) => this.sameIndex(index, chunkBytes),
    })
    const chosen =
      level >= LEVELS.hard ? ranked : ranked.slice(-Math.ceil(USUAL_DICTIONARY_BYTES / chunkBytes))
    readChunks(this.#ports.chunks, new Set(chosen.flatMap((chunk) => this.idOf(chunk) ?? [])), done)
  }

  /**
   * Returns the chunk at the same index of the local image that most resembles the image being downloaded, if there is
   * such a chunk.
   */
  sameIndex(index: number, chunkBytes: number): BaseChunk | undefined {
    const [base] = this.#bases
    if (base?.chunkBytes !== chunkBytes || index >= chunkCount(base)) return undefined
    return readableChunkAt(base, index) === undefined ? undefined : { base: 0, index }
  }

  blocksOfChunk(base: number): number {
    return (this.#bases[base]?.chunkBytes ?? BLOCK_BYTES) / BLOCK_BYTES
  }

  idOf({ base, index }: BaseChunk): ChunkId | undefined {
    const manifest = this.#bases[base]
    return manifest === undefined || index >= chunkCount(manifest)
      ? undefined
      : readableChunkAt(manifest, index)
  }

  /** Reads the blocks that a `Copy` takes from a similar local image (its `base`), and concatenates them. */
  readCopy({ base, place, count }: Copy, done: Done<Uint8Array>): void {
    const blocksOfChunk = this.blocksOfChunk(base)
    const parts: Uint8Array[] = []
    const next = (at: number): void => {
      if (at >= place + count) return done(ok(Buffer.concat(parts)))
      const index = Math.floor(at / blocksOfChunk)
      const end = Math.min(place + count, (index + 1) * blocksOfChunk)
      this.#readContent({ base, index }, (content) => {
        if (!content.ok) return done(content)
        const first = index * blocksOfChunk
        parts.push(content.value.subarray((at - first) * BLOCK_BYTES, (end - first) * BLOCK_BYTES))
        next(end)
      })
    }
    next(place)
  }

  #readContent(chunk: BaseChunk, done: Done<Uint8Array>): void {
    const key = `${chunk.base}/${chunk.index}`
    const content = this.#contents.get(key)
    if (content !== undefined) {
      // Moves the entry to the end of the map, because the cache evicts the least recently used chunk first.
      this.#contents.delete(key)
      this.#contents.set(key, content)
      return done(ok(content))
    }
    const waiting = this.#reading.get(key)
    if (waiting !== undefined) return void waiting.push(done)
    this.#reading.set(key, [done])
    const finish = (outcome: Outcome<Uint8Array>): void => {
      const dones = this.#reading.get(key) ?? []
      this.#reading.delete(key)
      if (outcome.ok) this.#cache(key, outcome.value)
      for (const each of dones) each(outcome)
    }
    const id = this.idOf(chunk)
    if (id === undefined) return finish(failed({ code: 'NOT_FOUND', what: 'chunk', name: key }))
    readChunk(this.#ports.chunks, id, (readFrame) => {
      if (readFrame.ok) this.#ports.work.unpack(readFrame.value, finish)
      else finish(readFrame)
    })
  }

  #cache(key: string, content: Uint8Array): void {
    this.#contents.set(key, content)
    this.#contentBytes += content.length
    for (const [oldest, { length }] of this.#contents) {
      if (this.#contentBytes <= CACHE_BYTES || oldest === key) return
      this.#contents.delete(oldest)
      this.#contentBytes -= length
    }
  }
}
