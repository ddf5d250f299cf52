/** Reads a disk that consists of deltas (storage/images/disk-delta.ts) on an image, from the chunk store. Every chunk is verified. */
import { setImmediate } from 'node:timers/promises'
import type { DiskState } from '../../../protocols/disk-state.ts'
import { GodwitError } from '../../../protocols/errors.ts'
import { DELTA_EXTENTS_MAX } from '../../../protocols/limits.ts'
import { toPromise } from '../../images/answer-promise.ts'
import {
  DELTA_HEADER_BYTES,
  deltaHeadBytes,
  invalidDelta,
  overlaid,
  parseDelta,
  type Piece,
  piecesIn,
} from '../../images/disk-delta.ts'
import { BLOCK_BYTES } from '../../images/fingerprint.ts'
import type { Extent } from '../../images/image-reader.ts'
import { chunkAt, chunkCount, chunkLength, type Manifest } from '../../images/manifest.ts'
import type { Remains } from '../chunks/chunk-damage.ts'
import type { FileChunkStore } from '../chunks/chunk-store.ts'
import type { Stores } from '../import/ingest.ts'

export type DeltaStores = Stores & { readonly chunks: Pick<FileChunkStore, 'beginDeltas' | 'salvage'> }

/**
 * The number of chunks that are cached for each delta (the changed blocks of a disk). Reads go through the disk in
 * order, so they need the same one or two chunks again and again.
 */
const KEPT_CHUNKS = 2

/**
 * The most extents in a chain of deltas, which take 64 MiB of memory. The longest chain that a host makes has three
 * quarters of this number.
 */
const PIECES_MAX = 4 * DELTA_EXTENTS_MAX

export class DeltaReader {
  /** The extents that the deltas cover together, in ascending order. Each block comes from the newest delta that has it. */
  readonly pieces: readonly Piece[]
  readonly #deltas: readonly ImageContent[]
  readonly #base: ImageContent | undefined

  /**
   * Opens a chain of `deltas`, which are given oldest first. Without a `base`, blocks that are in no delta read as
   * zeros.
   *
   * @throws GodwitError IMAGE_INVALID; CHUNK_MISSING if the store has lost the table of a delta.
   */
  static async open(
    deltas: DiskState,
    diskBytes: number,
    stores: DeltaStores,
    base?: Manifest,
  ): Promise<DeltaReader> {
    const contents: ImageContent[] = []
    let pieces: Piece[] = []
    for (const { bytes, image } of deltas) {
      const manifest = await toPromise<Manifest>((done) => stores.manifests.get(image, done))
      const content = new ImageContent(manifest, stores)
      const head = await content.readStart(deltaHeadBytes(await content.readStart(DELTA_HEADER_BYTES)))
      const own = parseDelta(head, diskBytes, contents.push(content) - 1)
      if (own.bytes !== manifest.bytes || own.bytes !== bytes)
        throw invalidDelta('its size is not that of its table')
      pieces = overlaid(pieces, own.pieces)
      if (pieces.length > PIECES_MAX) throw invalidDelta(`its chain has more than ${PIECES_MAX} extents`)
      await setImmediate()
    }
    return new DeltaReader(pieces, contents, base && new ImageContent(base, stores))
  }

  private constructor(pieces: Piece[], deltas: ImageContent[], base: ImageContent | undefined) {
    this.pieces = pieces
    this.#deltas = deltas
    this.#base = base
  }

  /** Reads the disk at `position` into `into`. Returns the parts of `into` whose data the store has lost. */
  async read(position: number, into: Uint8Array): Promise<Extent[]> {
    const lost: Extent[] = []
    const fill = async (start: number, end: number, from?: ImageContent, offset = start): Promise<void> => {
      const part = into.subarray(start - position, end - position).fill(0)
      for (const bad of (await from?.read(offset, part)) ?? [])
        lost.push({ start: start - position + bad.start, length: bad.length })
    }
    const parts: Promise<void>[] = []
    let at = position
    for (const { delta, length, offset, start } of piecesIn(this.pieces, {
      start: at,
      length: into.length,
    })) {
      parts.push(fill(at, start, this.#base))
      at = start + length
      parts.push(fill(start, at, offset === undefined ? undefined : this.#deltas[delta], offset))
    }
    await Promise.all([...parts, fill(at, position + into.length, this.#base)])
    return lost
  }
}

/** Reads byte ranges of one image. */
class ImageContent {
  readonly #manifest: Manifest
  readonly #stores: DeltaStores
  /** A cache of the most recently used chunks, keyed by their index. */
  readonly #kept = new Map<number, Promise<Remains>>()

  constructor(manifest: Manifest, stores: DeltaStores) {
    this.#manifest = manifest
    this.#stores = stores
  }

  async readStart(bytes: number): Promise<Buffer> {
    const start = Buffer.alloc(bytes)
    if ((await this.read(0, start)).length === 0) return start
    throw new GodwitError({ code: 'CHUNK_MISSING', image: this.#manifest.image, chunks: 1 })
  }

  /**
   * Reads the image at `position` into `into`, which is left unchanged where the image has zeros or has ended. Returns
   * the parts of `into` whose data the store has lost.
   */
  async read(position: number, into: Uint8Array): Promise<Extent[]> {
    const { chunkBytes } = this.#manifest
    const end = position + into.length
    const lost: Extent[] = []
    const starts: number[] = []
    for (let at = position; at < end; at += chunkBytes - (at % chunkBytes)) starts.push(at)
    // All chunks are asked for before the first wait, so that they are asked for in order, and each is read once.
    const chunks = await Promise.all(starts.map(async (at) => this.#chunk(Math.floor(at / chunkBytes))))
    for (const [each, at] of starts.entries()) {
      const first = at - (at % chunkBytes)
      const chunk = chunks[each]
      if (chunk === undefined) continue
      into.set(chunk.content.subarray(at - first, end - first), at - position)
      for (const start of chunk.lost.map((block) => first + block * BLOCK_BYTES))
        if (start >= at && start < end)
          lost.push({ start: start - position, length: Math.min(BLOCK_BYTES, end - start) })
    }
    return lost
  }

  #chunk(index: number): Promise<Remains> | undefined {
    const id = index < chunkCount(this.#manifest) ? chunkAt(this.#manifest, index) : undefined
    if (id === undefined) return undefined
    const chunk =
      this.#kept.get(index) ?? this.#stores.chunks.salvage.remainsOf(id, chunkLength(this.#manifest, index))
    this.#kept.delete(index)
    this.#kept.set(index, chunk)
    for (const old of this.#kept.keys().take(Math.max(0, this.#kept.size - KEPT_CHUNKS)))
      this.#kept.delete(old)
    return chunk
  }
}
