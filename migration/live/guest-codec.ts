/**
 * Encodes and decodes what a migration stream carries. The encoder and the decoder compute on the calling thread, so
 * they belong in a worker (codec-thread.ts).
 */
import { GodwitError } from '../../protocols/errors.ts'
import { BLOCK_BYTES, fingerprintsOf } from '../../storage/images/fingerprint.ts'
import type { DiskSize } from '../../storage/images/merkle.ts'
import { BlockIndex, blockFinder } from '../ram/block-finder.ts'
import { MemoryDecoder } from '../ram/decoder.ts'
import {
  type BlockReference,
  type FindBlocks,
  MemoryEncoder,
  type MemoryShares,
  RECALLED,
  sharesOf,
} from '../ram/encoder.ts'
import { LEVEL, packFrame } from '../ram/frame.ts'
import { type PackedVersions, Versions } from '../ram/versions.ts'
import {
  DiskDecoder,
  DiskEncoder,
  type DiskPart,
  type DiskRange,
  type EncodedPart,
  PART_BYTES_MAX,
} from './disk-difference.ts'
import { ImageBlocks, type ReadBlock, type ReadChunks } from './image-blocks.ts'

/** A special compression level that makes the encoder return uncompressed frames, which the caller compresses. */
export const UNPACKED = 0

/** A raw file that holds most of an image. `different` lists the chunks in which the image differs from the file. */
export type BaseFile = { readonly path: string; readonly different: readonly number[] }

export type CodecOrder = {
  /** The size of each disk's image, or undefined if this host lacks the image's manifest. */
  readonly images: readonly (DiskSize | undefined)[]
  /** For each image, a raw file on this host that holds most of the image's content. */
  readonly bases?: readonly (BaseFile | undefined)[] | undefined
  readonly versionBytes: number
  /** What both ends know of the guest's memory from an earlier migration stream. */
  readonly known?: PackedVersions | undefined
}

export class GuestEncoder {
  readonly #blocks: ImageBlocks
  readonly #index = new BlockIndex()
  readonly #versions: Versions
  readonly #find: FindBlocks
  readonly #memory: MemoryEncoder
  readonly #disks: DiskEncoder
  #looksUp = true

  constructor(
    { images, known = [], versionBytes }: CodecOrder,
    readChunks: ReadChunks,
    readBlock?: ReadBlock,
  ) {
    this.#blocks = new ImageBlocks(images, readChunks, readBlock)
    this.#versions = new Versions(versionBytes)
    let slot = 0
    for (const part of this.#versions.unpack(known)) {
      this.#index.add(RECALLED, slot, fingerprintsOf(part))
      slot += part.length / BLOCK_BYTES
    }
    this.#find = blockFinder(this.#index, (references) => this.#read(references))
    this.#memory = new MemoryEncoder(
      (pages) => (this.#looksUp ? this.#find(pages) : []),
      this.#versions,
      (laid) => laid,
    )
    this.#disks = new DiskEncoder((references) => this.#blocks.read(references))
  }

  #read(references: readonly BlockReference[]): Uint8Array {
    // A block that this host cannot read comes back as zeros. It cannot match by mistake, because pages of zeros are
    // never looked up.
    const blocks = this.#blocks.read(references.filter(({ image }) => image !== RECALLED)).content
    const isRecalled = references.some(({ image }) => image === RECALLED)
    if (!isRecalled) return blocks
    const content = new Uint8Array(references.length * BLOCK_BYTES)
    let next = 0
    for (const [at, { image, block }] of references.entries()) {
      const found =
        image === RECALLED ? this.#versions.bytesAt(block) : blocks.subarray(next, (next += BLOCK_BYTES))
      content.set(found, at * BLOCK_BYTES)
    }
    return content
  }

  /**
   * Returns the versions of the guest's memory pages that both ends of the migration stream hold. Call it after the
   * stream has ended.
   */
  known(): PackedVersions {
    return this.#versions.pack()
  }

  /**
   * Adds a part of an image's list of block fingerprints to the encoder's index of disk blocks. The part begins with
   * block `first`.
   */
  list(image: number, first: number, list: Uint8Array): void {
    this.#index.add(image, first, list)
  }

  /** Estimates the encoded size of the pages, without recording them as sent. */
  estimateMemory(pages: Uint8Array): MemoryShares {
    return sharesOf(pages, this.#find)
  }

  /**
   * Encodes a piece of QEMU's migration stream.
   * @param level The zstd level. effort.ts chooses it and `looksUp`.
   * @returns frames that contain the whole piece, except for an incomplete record at its end.
   */
  memory(piece: Uint8Array, isLast: boolean, level = LEVEL, looksUp = true): Uint8Array[] {
    this.#looksUp = looksUp
    const frames = [...this.#memory.feed(piece), ...(isLast ? this.#memory.end() : this.#memory.flush())]
    return level === UNPACKED ? frames : frames.map((laid) => packFrame(laid, level))
  }

  /** Encodes the changed blocks in a part of a disk. The part may have any length. */
  blocks({ disk, position, content }: DiskPart): EncodedPart[] {
    const encoded: EncodedPart[] = []
    for (let at = 0; at < content.length; at += PART_BYTES_MAX) {
      const part = content.subarray(at, at + PART_BYTES_MAX)
      const changed = this.#disks.encode({ disk, position: position + at, content: part })
      if (changed !== undefined) encoded.push(changed)
    }
    return encoded
  }

  /**
   * Encodes a range of zeros, as `blocks` would. It skips the comparison where the destination has zeros already, as in
   * most free space.
   */
  zeros(range: DiskRange): EncodedPart[] {
    return [...this.#blocks.parts(range)].flatMap(({ isZeros, ...part }) =>
      isZeros && this.#disks.isUntouched(part)
        ? []
        : this.blocks({ ...part, content: new Uint8Array(part.length) }),
    )
  }
}

export type DecodedMemory = { readonly stream: Uint8Array; readonly isComplete: boolean }

export class GuestDecoder {
  readonly #blocks: ImageBlocks
  readonly #versions: Versions
  readonly #memory: MemoryDecoder
  readonly #disks: DiskDecoder

  constructor(
    { images, known = [], versionBytes }: CodecOrder,
    readChunks: ReadChunks,
    readBlock?: ReadBlock,
  ) {
    this.#blocks = new ImageBlocks(images, readChunks, readBlock)
    this.#versions = new Versions(versionBytes)
    for (const _ of this.#versions.unpack(known));
    this.#memory = new MemoryDecoder((references) => {
      const { content, missing } = this.#blocks.read(references)
      const [lacking] = missing
      if (lacking === undefined) return content
      const image = `of disk ${references[lacking]?.image}`
      throw new GodwitError({ code: 'CHUNK_MISSING', image, chunks: missing.length })
    }, this.#versions)
    this.#disks = new DiskDecoder((references) => this.#blocks.read(references))
  }

  /**
   * Returns the versions of the guest's memory pages that both source and destination hold. Call it after the migration
   * stream has ended.
   */
  known(): PackedVersions {
    return this.#versions.pack()
  }

  /**
   * Decodes a frame into a piece of QEMU's migration stream.
   * @throws GodwitError FRAME_INVALID, CHUNK_MISSING. The decoder cannot be used afterwards.
   */
  memory(frame: Uint8Array): DecodedMemory {
    return { stream: this.#memory.decode(frame), isComplete: this.#memory.isComplete }
  }

  /**
   * Decodes changed blocks of a disk.
   * @throws GodwitError as `memory` does.
   */
  blocks(part: EncodedPart): DiskPart[] {
    return this.#disks.decode(part)
  }
}

/** A proxy for a codec in another thread. It runs calls in order, and takes ownership of the buffers in their arguments. */
export type Remote<T> = {
  readonly [K in keyof T]: T[K] extends (...args: infer A) => infer R ? (...args: A) => Promise<R> : never
} & { close(): void }
