/**
 * Reconstructs QEMU's migration stream, byte for byte, from the frames of a MemoryEncoder (encoder.ts). It returns
 * nothing that does not match the checksum, so an error ends the move and never changes a page.
 */
import { crc32 } from 'node:zlib'
import { free } from '../../protocols/buffers.ts'
import { BLOCK_BYTES } from '../../storage/images/fingerprint.ts'
import { type BlockReference, FRAME_STREAM_BYTES_MAX } from './encoder.ts'
import { decodeFrame, decodeSources, type Frame, SOURCE } from './frame.ts'
import { invalidFrame } from './invalid-frame.ts'
import { weave } from './layout.ts'
import { fromDifference, type Versions } from './versions.ts'

/**
 * Reads blocks of images, concatenated, into a new buffer that the caller frees. The buffer is shorter if an image
 * lacks a requested block.
 */
export type ReadBlocks = (references: readonly BlockReference[]) => Uint8Array

const PAGES_MAX = Math.floor(FRAME_STREAM_BYTES_MAX / BLOCK_BYTES)

export class MemoryDecoder {
  readonly #read: ReadBlocks
  readonly #versions: Versions
  readonly #pages = new ArrayBuffer(PAGES_MAX * BLOCK_BYTES)
  #checksum = 0
  #isComplete = false

  /** @param versions The earlier versions of pages, which must equal the encoder's versions. */
  constructor(read: ReadBlocks, versions: Versions) {
    this.#read = read
    this.#versions = versions
  }

  /** Whether the whole stream has arrived. QEMU accepts a stream that lacks its end, but such a guest must not run. */
  get isComplete(): boolean {
    return this.#isComplete
  }

  /**
   * @returns the part of the stream that the frame stands for
   * @throws GodwitError FRAME_INVALID; the decoder cannot be used afterwards
   */
  decode(encoded: Uint8Array): Uint8Array {
    if (this.#isComplete) return invalidFrame()
    const frame = decodeFrame(encoded)
    const stream = weave({ ...frame, pages: this.#pagesOf(frame) }, FRAME_STREAM_BYTES_MAX)
    free(frame.pages)
    this.#checksum = crc32(stream, this.#checksum)
    if (this.#checksum !== frame.checksum) return invalidFrame()
    this.#isComplete = frame.isLast
    return stream
  }

  #pagesOf({ sources: encoded, pages: sent }: Frame): Uint8Array {
    const sources = decodeSources(encoded, PAGES_MAX)
    const pages = this.#pages
    const all = new Uint8Array(pages, 0, sources.length * BLOCK_BYTES)
    const references = sources.flatMap(({ kind, place }) =>
      kind < SOURCE.IMAGE ? [] : [{ image: kind - SOURCE.IMAGE, block: place }],
    )
    const blocks = references.length === 0 ? new Uint8Array(0) : this.#read(references)
    let sentAt = 0
    let blocksAt = 0
    for (const [at, { kind, place }] of sources.entries()) {
      const page = new Int32Array(pages, at * BLOCK_BYTES, BLOCK_BYTES / 4)
      if (kind === SOURCE.SAME) {
        page.set(this.#versions.at(place))
        continue
      }
      const isSent = kind < SOURCE.IMAGE
      const content = isSent
        ? sent.subarray(sentAt, (sentAt += BLOCK_BYTES))
        : blocks.subarray(blocksAt, (blocksAt += BLOCK_BYTES))
      if (content.length !== BLOCK_BYTES) return invalidFrame()
      all.set(content, at * BLOCK_BYTES)
      if (kind === SOURCE.KEPT) this.#versions.at(place).set(page)
      if (kind === SOURCE.CHANGED) fromDifference(page, this.#versions.at(place))
    }
    free(blocks)
    return sentAt === sent.length ? all : invalidFrame()
  }
}
