/**
 * Reads blocks of the images that both ends of a migration stream hold. Reads are synchronous, because the codecs are.
 * Most blocks come from a base file (base-blocks.ts). For the other blocks, many chunks are read at once and cached
 * unpacked, because a guest's page cache keeps most of a file together.
 *
 * The chunks' hashes are not checked. The source compares each block with what it sends, and the destination verifies a
 * checksum of everything that it assembles.
 */
import type { BlockReference } from '../ram/encoder.ts'
import { CHUNK_BYTES } from '../../protocols/limits.ts'
import { BLOCK_BYTES } from '../../storage/images/fingerprint.ts'
import type { DiskSize } from '../../storage/images/merkle.ts'
import type { DiskRange } from './disk-difference.ts'

export type ChunkPlace = { readonly image: number; readonly index: number }
/**
 * Returns the content of each chunk, in order. An entry is empty for a chunk of zeros, and undefined for a chunk that
 * cannot be read.
 */
export type ReadChunks = (places: readonly ChunkPlace[]) => readonly (Uint8Array | undefined)[]

/**
 * Fills `into` with consecutive blocks of one chunk, starting at `reference`, without the chunk store. Returns false if
 * that is not possible.
 */
export type ReadBlock = (reference: BlockReference, into: Uint8Array) => boolean

export type FoundBlocks = {
  /** The requested blocks, concatenated, with zeros in place of missing blocks. */
  readonly content: Uint8Array
  /** The positions of the missing blocks in the list of requested image blocks. */
  readonly missing: readonly number[]
}

/**
 * The size of the cache of unpacked chunks: a quarter of the page cache of a 1 GiB guest. The cache helps because a
 * guest's files are spread over its memory.
 */
const CACHE_BYTES = 64 * 1024 ** 2
/** The total size of the chunks that are requested in one read. */
const READ_BYTES = 8 * 1024 ** 2

export class ImageBlocks {
  /** The size of each image, or undefined if its manifest cannot be read. */
  readonly #images: readonly (DiskSize | undefined)[]
  readonly #readChunks: ReadChunks
  readonly #readBlock: ReadBlock | undefined
  /** Unpacked chunks, least recently used first. The value is undefined for a chunk of zeros. */
  readonly #cache = new Map<string, Uint8Array | undefined>()
  #cacheBytes = 0

  constructor(images: readonly (DiskSize | undefined)[], readChunks: ReadChunks, readBlock?: ReadBlock) {
    this.#images = images
    this.#readChunks = readChunks
    this.#readBlock = readBlock
  }

  read(references: readonly BlockReference[]): FoundBlocks {
    const content = new Uint8Array(references.length * BLOCK_BYTES)
    const missing: number[] = []
    const wanted = new Map<string, { readonly place: ChunkPlace; readonly blocks: number[] }>()
    for (let at = 0, end = 1; at < references.length; at = end++) {
      const first = references[at] as BlockReference
      const { image, block } = first
      const size = this.#images[image]
      if (size === undefined || block * BLOCK_BYTES >= size.bytes) {
        missing.push(at)
        continue
      }
      const index = Math.floor((block * BLOCK_BYTES) / size.chunkBytes)
      // Blocks that follow each other in the chunk are read at once.
      const last = at - block + Math.min(size.bytes, (index + 1) * size.chunkBytes) / BLOCK_BYTES
      while (end < last && references[end]?.image === image && references[end]?.block === block + end - at)
        end++
      if (this.#readBlock?.(first, content.subarray(at * BLOCK_BYTES, end * BLOCK_BYTES))) continue
      const key = `${image}/${index}`
      const found = wanted.get(key) ?? { place: { image, index }, blocks: [] }
      for (let each = at; each < end; each++) found.blocks.push(each)
      wanted.set(key, found)
    }
    const use = (key: string, chunk: Uint8Array | undefined): void => {
      for (const at of wanted.get(key)?.blocks ?? []) {
        const { image, block } = references[at] as BlockReference
        const from = (block * BLOCK_BYTES) % (this.#images[image]?.chunkBytes ?? BLOCK_BYTES)
        if (chunk !== undefined) content.set(chunk.subarray(from, from + BLOCK_BYTES), at * BLOCK_BYTES)
      }
    }
    const absent: [key: string, place: ChunkPlace][] = []
    for (const [key, { place }] of wanted) {
      if (!this.#cache.has(key)) absent.push([key, place])
      else use(key, this.#touch(key))
    }
    const atOnce = Math.max(1, Math.floor(READ_BYTES / this.#chunkBytesMax()))
    for (let at = 0; at < absent.length; at += atOnce) {
      const some = absent.slice(at, at + atOnce)
      const chunks = this.#readChunks(some.map(([, place]) => place))
      for (const [i, [key]] of some.entries()) {
        const chunk = chunks[i]
        if (chunk === undefined) missing.push(...(wanted.get(key)?.blocks ?? []))
        else use(key, this.#keep(key, chunk.length === 0 ? undefined : chunk))
      }
    }
    return { content, missing }
  }

  /** Splits a range at chunk boundaries, and says for each part whether the image is known to have zeros there. */
  *parts({ disk: image, position, length }: DiskRange): Generator<DiskRange & { readonly isZeros: boolean }> {
    const chunkBytes = this.#images[image]?.chunkBytes ?? CHUNK_BYTES
    const first = Math.floor(position / chunkBytes)
    const end = Math.ceil((position + length) / chunkBytes)
    const places = Array.from({ length: end - first }, (_, at) => ({ image, index: first + at }))
    const chunks = this.#readChunks(places)
    for (const [at, { index }] of places.entries()) {
      const from = Math.max(position, index * chunkBytes)
      const to = Math.min(position + length, (index + 1) * chunkBytes)
      yield { disk: image, position: from, length: to - from, isZeros: chunks[at]?.length === 0 }
    }
  }

  #chunkBytesMax(): number {
    return Math.max(CHUNK_BYTES, ...this.#images.map((size) => size?.chunkBytes ?? 0))
  }

  #touch(key: string): Uint8Array | undefined {
    const chunk = this.#cache.get(key)
    this.#cache.delete(key)
    this.#cache.set(key, chunk)
    return chunk
  }

  #keep(key: string, chunk: Uint8Array | undefined): Uint8Array | undefined {
    this.#cache.set(key, chunk)
    this.#cacheBytes += chunk?.length ?? 0
    for (const [oldest, bytes] of this.#cache) {
      if (this.#cacheBytes <= CACHE_BYTES || oldest === key) break
      this.#cache.delete(oldest)
      this.#cacheBytes -= bytes?.length ?? 0
    }
    return chunk
  }
}
