/**
 * Keeps damage from spreading to the next image of a disk (`ingestRanges`). That image takes its unchanged chunks from
 * an earlier image, of which the store may have lost chunks, and its changed chunks from the disk, which may have a bad
 * sector.
 *
 * Invariant: zeros never stand in silently for a block that could not be read. Its chunk is listed as damaged in the
 * store.
 */
import { setImmediate } from 'node:timers/promises'
import { GodwitError } from '../../../protocols/errors.ts'
import type { ChunkId } from '../../../protocols/ids.ts'
import type { ChunkSet } from '../../images/chunk-set.ts'
import type { ManifestDraft } from '../../images/chunk-store.ts'
import { BLOCK_BYTES, blocksIn } from '../../images/fingerprint.ts'
import type { ChangedExtents, Extent, Read } from '../../images/image-reader.ts'
import { chunkAt, chunkCount, chunkLength, type Manifest, nextContent } from '../../images/manifest.ts'
import type { DiskSize } from '../../images/merkle.ts'
import { isZeros } from '../../zeros.ts'
import type { Remains, Salvage } from '../chunks/chunk-damage.ts'

/** Reads like `Read`, and may resolve with the parts of `into` that the disk could not read, and that it has filled with zeros. */
export type ReadAround = (position: number, into: Uint8Array) => Promise<readonly Extent[] | void>

/** A disk with more unreadable chunks has failed as a whole, and so does its capture. */
const UNREADABLE_CHUNKS_MAX = 1_024
/** The number of manifest entries that are checked before yielding to the event loop. */
const TURN_CHUNKS = 16_384

type Source = { readonly base: Manifest; readonly changed: ChangedExtents; readonly read: ReadAround }

export class DamagedChunks {
  readonly #disk: DiskSize
  readonly #source: Source
  readonly #salvage: Salvage | undefined
  /** The indexes of the chunks that `read` could not read completely. */
  readonly #unreadable = new Set<number>()

  constructor(disk: DiskSize, source: Source, salvage: Salvage | undefined) {
    this.#disk = disk
    this.#source = source
    this.#salvage = salvage
  }

  readonly read: Read = async (position, into) => {
    for (const { start } of (await this.#source.read(position, into)) ?? [])
      this.#unreadable.add(Math.floor((position + start) / this.#disk.chunkBytes))
    if (this.#unreadable.size > (this.#salvage === undefined ? 0 : UNREADABLE_CHUNKS_MAX))
      throw new GodwitError({ code: 'IO', path: this.#source.base.image, why: 'its disk cannot be read' })
  }

  /**
   * Repairs damaged chunks of the earlier image from the disk, which may still have their content. That also repairs
   * all other images with those chunks.
   */
  async mendBase(toRead: ChunkSet): Promise<void> {
    const { base } = this.#source
    const damaged = new Set(await this.#salvage?.list())
    const count = damaged.size === 0 ? 0 : Math.min(chunkCount(base), chunkCount(this.#disk))
    let looked = 0
    for (let index = nextContent(base, 0); index < count; index = nextContent(base, index + 1)) {
      if (++looked % TURN_CHUNKS === 0) await setImmediate()
      const id = chunkAt(base, index) as ChunkId
      if (!damaged.has(id) || toRead.has(index)) continue
      const { content, lost } = await this.#readChunk(index)
      if (lost.length === 0 && (await this.#salvage?.offer(id, content)) === true)
        toRead.add({ start: index * base.chunkBytes, length: 1 })
    }
  }

  /**
   * Sets the ids of the chunks that `read` could not read completely. Call it when all chunks are in the draft of the
   * new manifest.
   */
  async settle(draft: Pick<ManifestDraft, 'set'>): Promise<void> {
    const salvage = this.#salvage
    if (salvage === undefined || this.#unreadable.size === 0) return
    const written = await this.#writtenBlocks()
    for (const index of this.#unreadable) {
      const remains = await this.#filled(index, await this.#readChunk(index), written, salvage)
      if (remains.lost.length === 0 && isZeros(remains.content)) continue
      draft.set(index, Buffer.from(await salvage.putRemains(remains), 'hex'))
    }
  }

  /**
   * Fills a chunk's unreadable blocks from the earlier image, except for blocks that the guest has written since that
   * image.
   */
  async #filled(index: number, read: Remains, written: Set<number>, salvage: Salvage): Promise<Remains> {
    const { base } = this.#source
    const { content } = read
    if (index >= chunkCount(base) || chunkLength(base, index) !== content.length) return read
    const id = chunkAt(base, index)
    const earlier = id === undefined ? undefined : await salvage.remainsOf(id, content.length)
    const first = (index * base.chunkBytes) / BLOCK_BYTES
    const isLost = (block: number): boolean =>
      written.has(first + block) || earlier?.lost.includes(block) === true
    for (const block of read.lost) {
      const start = block * BLOCK_BYTES
      if (earlier !== undefined && !isLost(block))
        content.set(earlier.content.subarray(start, start + BLOCK_BYTES), start)
    }
    return { content, lost: read.lost.filter(isLost) }
  }

  /** Returns the disk block numbers, within the unreadable chunks, that have changed since the earlier image. */
  async #writtenBlocks(): Promise<Set<number>> {
    const { chunkBytes } = this.#disk
    const parts: Extent[] = []
    await this.#source.changed(({ length, start }) => {
      for (const index of this.#unreadable) {
        const from = Math.max(start, index * chunkBytes)
        const end = Math.min(start + length, (index + 1) * chunkBytes)
        if (from < end) parts.push({ start: from, length: end - from })
      }
    })
    return new Set(blocksIn(parts))
  }

  async #readChunk(index: number): Promise<Remains> {
    const content = Buffer.alloc(chunkLength(this.#disk, index))
    const unreadable = await this.#source.read(index * this.#disk.chunkBytes, content)
    return { content, lost: blocksIn(unreadable ?? []) }
  }
}
