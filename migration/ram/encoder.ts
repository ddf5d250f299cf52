/**
 * Carries the memory of a running guest to another host: encodes QEMU's migration stream for a slow link.
 *
 *   QEMU ─▶ PageStream ─┬─ what is no page ─▶ bytes ─────────────────────────────────┐
 *                       ├─ pages of zeros ──▶ a count                                │
 *                       └─ pages ─┬─ a block of an image there ─▶ its number         ├─▶ zstd ─▶ frame ─▶ MemoryDecoder
 *                                 ├─ sent before ─▶ XOR with that version            │                        │
 *                                 ├─ as another version ─▶ its number                │                        │
 *                                 └─ new ─▶ as it is                                 │                        ▼
 *                                                   CRC-32 of the stream so far ─────┘               the same stream
 *
 * The encoder alone decides which versions both ends keep (sent-pages.ts). It computes on the calling thread, up to 20 ms
 * for a frame, so it belongs in a worker.
 */
import assert from 'node:assert/strict'
import { crc32 } from 'node:zlib'
import { FRAME_BYTES_MAX } from '../../protocols/limits.ts'
import { BLOCK_BYTES } from '../../storage/images/fingerprint.ts'
import { encodeSources, layFrame, packFrame, SOURCE, type Source } from './frame.ts'
import { LayoutWriter } from './layout.ts'
import { PageStream } from './page-stream.ts'
import { SentPages } from './sent-pages.ts'
import { toDifference, type Versions } from './versions.ts'

/** A special image number that refers to the page versions left by an earlier migration stream. */
export const RECALLED = 255
/** A 4 KiB block of an image that both ends hold. `image` is its number in a list that they have agreed on. */
export type BlockReference = { readonly image: number; readonly block: number }

/**
 * Finds each of these pages among the blocks of images. A block must have the page's very content, not only its
 * fingerprint: the decoder refuses anything else, which ends the move.
 */
export type FindBlocks = (pages: Uint8Array) => readonly (BlockReference | undefined)[]

/**
 * A frame ends with the record that brings it to this many bytes of QEMU's stream. Frames four times as large would
 * save only 2 %.
 */
const FRAME_STREAM_BYTES = 960 * 1024
/** The most stream bytes in a frame. The last record adds at most a page and a header with a name. */
export const FRAME_STREAM_BYTES_MAX = FRAME_STREAM_BYTES + BLOCK_BYTES + 512
// A frame must fit the transport's limit even if nothing can be compressed.
assert(FRAME_STREAM_BYTES_MAX + 16 * 1024 < FRAME_BYTES_MAX)

/** Estimates for a sample of pages. Each field is a fraction of the sample's size. */
export type MemoryShares = {
  /** The fraction of the pages that are not all zeros. */
  readonly used: number
  readonly onWire: number
  /** The fraction that would be sent in addition to `onWire` if pages were not looked up among the disks' blocks. */
  readonly savedByLookUps?: number
}

/**
 * Pages from all over the memory compress less well than the neighbours in a frame. A sample's compression ratio,
 * raised to this power, predicts the ratio of a move: a tenth less for a Debian server, and the same for pages that do
 * not compress.
 */
const NEIGHBOURS_EXPONENT = 1.06

/** Estimates from a sample of pages what it would cost to send the whole memory once. */
export function sharesOf(pages: Uint8Array, find: FindBlocks): MemoryShares {
  const zeros = new Uint8Array(BLOCK_BYTES)
  const found = find(pages)
  const all = found.map((_, at) => pages.subarray(at * BLOCK_BYTES, (at + 1) * BLOCK_BYTES))
  const isUsed = all.map((page) => Buffer.compare(page, zeros) !== 0)
  const shareOnWire = (isFound: boolean): number =>
    packedPages(all.filter((_, at) => isUsed[at] === true && (found[at] !== undefined) === isFound)) /
    all.length
  return {
    used: isUsed.filter(Boolean).length / all.length,
    onWire: shareOnWire(false),
    savedByLookUps: shareOnWire(true),
  }
}

/** Returns the size of these pages after compression, counted in pages. */
function packedPages(sent: Uint8Array[]): number {
  const none = new Uint8Array()
  const frame = { isLast: true, checksum: 0, layout: none, sources: none, bytes: none, pages: sent }
  const ratio = sent.length === 0 ? 0 : packFrame(layFrame(frame)).length / (sent.length * BLOCK_BYTES)
  return ratio ** NEIGHBOURS_EXPONENT * sent.length
}

export class MemoryEncoder {
  readonly #find: FindBlocks
  readonly #pack: (laid: Uint8Array) => Uint8Array
  readonly #stream: PageStream
  readonly #layout = new LayoutWriter()
  readonly #sent: SentPages
  readonly #versions: Versions
  readonly #pages = new ArrayBuffer(FRAME_STREAM_BYTES_MAX)
  /** The key of the guest page at each position of `#pages`. */
  #keys: number[] = []
  #checksum = 0
  /** The bytes of the stream that the checksum does not cover yet. */
  #unchecked: Uint8Array[] = []
  /** The stream bytes of the current frame that the checksum covers. */
  #checkedBytes = 0
  #frames: Uint8Array[] = []

  /**
   * @param versions The earlier versions of pages that both ends keep. QEMU resends many unchanged pages, so for a
   * Debian server with 512 MiB, 128 MiB of versions reduce the traffic from 37 MiB to 31 MiB. Versions that exist at
   * the start come from an earlier migration stream.
   * @param pack Receives each uncompressed frame, and returns the frame to send.
   */
  constructor(find: FindBlocks, versions: Versions, pack: (laid: Uint8Array) => Uint8Array = packFrame) {
    this.#pack = pack
    this.#find = find
    this.#versions = versions
    this.#sent = new SentPages(versions.slots)
    this.#sent.recall(versions.used)
    const pages = Buffer.from(this.#pages)
    this.#stream = new PageStream({
      bytes: (part) => {
        this.#layout.bytes(part)
        this.#sealIfFull()
      },
      block: (name) => {
        this.#layout.block(name)
        this.#sent.block(name)
      },
      zeroPage: (page) => {
        this.#layout.zeroPage(page)
        this.#sealIfFull()
      },
      page: (page, content) => {
        pages.set(content, this.#keys.length * BLOCK_BYTES)
        this.#keys.push(this.#sent.keyOf(page))
        this.#layout.page(page)
        this.#sealIfFull()
      },
    })
  }

  /**
   * Takes the next piece of QEMU's stream, of any length.
   * @returns the frames that are complete
   */
  feed(piece: Uint8Array): Uint8Array[] {
    this.#unchecked.push(piece)
    this.#stream.feed(piece)
    this.#checkFrame()
    // Copies the remainder, because the caller may reuse the piece. The remainder is at most an incomplete record.
    this.#unchecked = [Buffer.concat(this.#unchecked)]
    return this.#takeFrames()
  }

  /** Ends the current frame early, for when QEMU's output pauses. Only an incomplete record stays buffered. */
  flush(): Uint8Array[] {
    if (this.#layout.streamBytes > 0) this.#seal(false)
    return this.#takeFrames()
  }

  /** Returns the last frames. Call it when QEMU's stream has ended. */
  end(): Uint8Array[] {
    this.#stream.end()
    this.#seal(true)
    return this.#takeFrames()
  }

  #takeFrames(): Uint8Array[] {
    const frames = this.#frames
    this.#frames = []
    return frames
  }

  #sealIfFull(): void {
    if (this.#layout.streamBytes >= FRAME_STREAM_BYTES) this.#seal(false)
  }

  #seal(isLast: boolean): void {
    this.#checkFrame()
    this.#checkedBytes = 0
    const { sources, pages } = this.#sourcesOf(this.#keys)
    this.#keys = []
    const frame = {
      isLast,
      checksum: this.#checksum,
      ...this.#layout.take(),
      sources: encodeSources(sources),
      pages,
    }
    this.#frames.push(this.#pack(layFrame(frame)))
  }

  /**
   * Extends the checksum over the current frame. The checksum covers QEMU's raw bytes and not the parsed records, so it
   * also catches bugs in this codec.
   */
  #checkFrame(): void {
    let left = this.#layout.streamBytes - this.#checkedBytes
    this.#checkedBytes += left
    while (left > 0) {
      const first = this.#unchecked[0]
      assert(first !== undefined)
      const part = first.subarray(0, left)
      this.#checksum = crc32(part, this.#checksum)
      left -= part.length
      if (part.length === first.length) this.#unchecked.shift()
      else this.#unchecked[0] = first.subarray(part.length)
    }
  }

  /**
   * Decides where the decoder gets each page from. `pages` in the result are the contents and differences that the
   * frame must carry.
   */
  #sourcesOf(keys: readonly number[]): { readonly sources: Source[]; readonly pages: Uint8Array[] } {
    const pages: Uint8Array[] = []
    const found =
      keys.length === 0 ? [] : this.#find(new Uint8Array(this.#pages, 0, keys.length * BLOCK_BYTES))
    const sources = keys.map((key, at): Source => {
      const reference = found[at]
      const content = new Uint8Array(this.#pages, at * BLOCK_BYTES, BLOCK_BYTES)
      if (reference?.image === RECALLED) {
        // The cached page version in the slot is compared again, because an earlier page of this frame may have
        // overwritten it.
        if (this.#versions.has(reference.block, content)) {
          this.#sent.take(key, reference.block)
          return { kind: SOURCE.SAME, place: reference.block }
        }
      } else if (reference !== undefined)
        return { kind: SOURCE.IMAGE + reference.image, place: reference.block }
      const version = this.#sent.versionOf(key)
      if (version !== undefined && this.#versions.has(version, content))
        return { kind: SOURCE.SAME, place: version }
      pages.push(content)
      const page = new Int32Array(this.#pages, at * BLOCK_BYTES, BLOCK_BYTES / 4)
      if (version !== undefined) {
        toDifference(page, this.#versions.at(version))
        return { kind: SOURCE.CHANGED, place: version }
      }
      const slot = this.#sent.slotFor(key)
      if (slot === undefined) return { kind: SOURCE.PLAIN, place: 0 }
      this.#versions.at(slot).set(page)
      return { kind: SOURCE.KEPT, place: slot }
    })
    return { sources, pages }
  }
}
