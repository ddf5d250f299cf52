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

/** The versions that an earlier migration stream has left, in the place of an image. */
export const RECALLED = 255
/** A 4 KiB block of an image that both ends hold. `image` is its number in a list that they have agreed on. */
export type BlockReference = { readonly image: number; readonly block: number }

/**
 * Finds each of these pages among the blocks of images. A block must have the page's very content, not only its
 * fingerprint: the decoder refuses anything else, which ends the move.
 */
export type FindBlocks = (pages: Uint8Array) => readonly (BlockReference | undefined)[]

/** A frame ends with the record that reaches this length of the stream; four times as much saves 2 %. */
const FRAME_STREAM_BYTES = 960 * 1024
/** A record is at most a page and a head with a name. */
export const FRAME_STREAM_BYTES_MAX = FRAME_STREAM_BYTES + BLOCK_BYTES + 512
// Also when nothing can be compressed.
assert(FRAME_STREAM_BYTES_MAX + 16 * 1024 < FRAME_BYTES_MAX)

/** Each of these is a share of the bytes of some pages. */
export type MemoryShares = {
  /** This share lies in pages that contain something other than zeros. */
  readonly used: number
  readonly onWire: number
  /** If no page is looked up, this share crosses the link in addition to `onWire`. */
  readonly savedByLookUps?: number
}

/**
 * Pages from all over the memory compress less well than the neighbours in a frame. Their compression ratio to this power is that of a
 * move: a tenth less for a Debian server, and the same for pages that do not compress.
 */
const NEIGHBOURS_EXPONENT = 1.06

/** What sending the memory once would take, of which these pages are a sample. */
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
  /** Which page of the guest each of them is. */
  #keys: number[] = []
  #checksum = 0
  /** The stream from where the checksum ends. */
  #unchecked: Uint8Array[] = []
  /** How much of the frame is in the checksum. */
  #checkedBytes = 0
  #frames: Uint8Array[] = []

  /**
   * @param versions Earlier versions of pages, on either end. For a Debian server with 512 MiB, 128 MiB of them turn 37 MiB on the link into
   *   31: QEMU sends many pages again that have not changed. Those that are there already belong to an earlier migration stream.
   * @param pack Gets each frame before zstd.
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

  /** Takes the next piece of QEMU's stream, of any length. @returns the frames that are complete */
  feed(piece: Uint8Array): Uint8Array[] {
    this.#unchecked.push(piece)
    this.#stream.feed(piece)
    this.#checkFrame()
    // The caller may use the piece again, and no more than a part of a record is left.
    this.#unchecked = [Buffer.concat(this.#unchecked)]
    return this.#takeFrames()
  }

  /** For when QEMU pauses: nothing but a part of a record waits for more. */
  flush(): Uint8Array[] {
    if (this.#layout.streamBytes > 0) this.#seal(false)
    return this.#takeFrames()
  }

  /** QEMU's stream has ended. @returns the last frames */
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

  /** The checksum covers what QEMU sent, not what was understood of it: so it finds errors of this codec as well. */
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

  /** `pages`: what the frame has to contain of them. */
  #sourcesOf(keys: readonly number[]): { readonly sources: Source[]; readonly pages: Uint8Array[] } {
    const pages: Uint8Array[] = []
    const found =
      keys.length === 0 ? [] : this.#find(new Uint8Array(this.#pages, 0, keys.length * BLOCK_BYTES))
    const sources = keys.map((key, at): Source => {
      const reference = found[at]
      const content = new Uint8Array(this.#pages, at * BLOCK_BYTES, BLOCK_BYTES)
      if (reference?.image === RECALLED) {
        // A page before it in this frame may have taken the slot.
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
