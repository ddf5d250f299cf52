/**
 * Converts QEMU's migration stream of a paused guest to an image and back. The stream has a header before each page,
 * and only a header for a page of zeros, so two streams of one guest have hardly a chunk in common. In the image each
 * page has the same offset every time:
 *
 *   4 KiB for each record of a page, in their order │ the parts │ zeros │ footer of 512 bytes
 *
 *   part     4 numbers of 32 bits: records, and bytes of layout, of the rest, and of this part of the stream;
 *            a byte for each record, 1 if it has a page; the layout (migration/ram/layout.ts); the rest
 *   footer   MAGIC; 2 numbers of 48 bits: where the parts begin, and their bytes
 *
 * Numbers are big-endian.
 */
import { GodwitError } from '../../../protocols/errors.ts'
import { BLOCK_BYTES } from '../../../storage/images/fingerprint.ts'
import type { ImageContent } from '../../../storage/files/export/image-content.ts'
import { LayoutWriter, weave } from '../../../migration/ram/layout.ts'
import { PageStream } from '../../../migration/ram/page-stream.ts'

const MAGIC = Buffer.from('godwit memory 1\n')
const FOOTER_BYTES = 512
const HEAD_BYTES = 16
const PART_RECORDS = 1_024
/**
 * The largest total size of a memory image's metadata sections (its parts), which hold a byte for each page and the
 * state of the devices. It is enough for a guest with 1 TiB.
 */
const PARTS_BYTES_MAX = 512 * 1024 ** 2

/** One write to the memory image. Areas that are never written contain zeros. */
export type Write = { readonly position: number; readonly content: Uint8Array }

export class MemoryImageWriter {
  readonly #layout = new LayoutWriter()
  readonly #parts: Uint8Array[] = []
  #writes: Write[] = []
  #kinds: number[] = []
  #pages: Buffer | undefined
  #position = 0
  readonly #stream = new PageStream({
    bytes: (part) => this.#layout.bytes(part),
    block: (name) => this.#layout.block(name),
    zeroPage: (page) => {
      this.#layout.zeroPage(page)
      this.#count(0)
    },
    page: (page, content) => {
      this.#layout.page(page)
      this.#pages ??= Buffer.alloc(PART_RECORDS * BLOCK_BYTES)
      this.#pages.set(content, this.#kinds.length * BLOCK_BYTES)
      this.#count(1)
    },
  })

  /** Consumes the next piece of the migration stream, which may be split anywhere, and returns the resulting writes. */
  feed(piece: Uint8Array): Write[] {
    this.#stream.feed(piece)
    return this.#writes.splice(0)
  }

  /** Finishes the stream and returns the remaining writes. The last write reaches the end of the image. */
  end(): Write[] {
    this.#stream.end()
    this.#endPart()
    const parts = Buffer.concat(this.#parts)
    const content = Buffer.alloc((Math.ceil(parts.length / FOOTER_BYTES) + 1) * FOOTER_BYTES)
    const footer = content.subarray(-FOOTER_BYTES)
    content.set(parts)
    footer.set(MAGIC)
    footer.writeUIntBE(this.#position, MAGIC.length, 6)
    footer.writeUIntBE(parts.length, MAGIC.length + 6, 6)
    return [...this.#writes, { position: this.#position, content }]
  }

  #count(kind: number): void {
    if (this.#kinds.push(kind) === PART_RECORDS) this.#endPart()
  }

  #endPart(): void {
    const { streamBytes } = this.#layout
    const { bytes, layout } = this.#layout.take()
    const head = Buffer.alloc(HEAD_BYTES)
    for (const [at, number] of [this.#kinds.length, layout.length, bytes.length, streamBytes].entries())
      head.writeUInt32BE(number, at * 4)
    this.#parts.push(Buffer.concat([head, Uint8Array.from(this.#kinds), layout, bytes]))
    const length = this.#kinds.length * BLOCK_BYTES
    if (this.#pages) this.#writes.push({ position: this.#position, content: this.#pages.subarray(0, length) })
    this.#position += length
    this.#kinds = []
    this.#pages = undefined
  }
}

/**
 * Reconstructs the migration stream from an image, byte for byte.
 * @throws GodwitError DATA_CORRUPT, FRAME_INVALID
 */
export async function* memoryStream(image: ImageContent): AsyncGenerator<Buffer> {
  const footer = await image.read(Math.max(0, image.bytes - FOOTER_BYTES), FOOTER_BYTES)
  const start = footer.readUIntBE(MAGIC.length, 6)
  const length = footer.readUIntBE(MAGIC.length + 6, 6)
  if (!MAGIC.equals(footer.subarray(0, MAGIC.length)) || length > PARTS_BYTES_MAX) throw corrupt()
  const parts = await image.read(start, length)
  let at = 0
  let position = 0
  const next = (count: number): Buffer => {
    if (at + count > parts.length) throw corrupt()
    return parts.subarray(at, (at += count))
  }
  while (at < parts.length) {
    const head = next(HEAD_BYTES)
    const kinds = next(head.readUInt32BE(0))
    const layout = next(head.readUInt32BE(4))
    const bytes = next(head.readUInt32BE(8))
    const streamBytes = head.readUInt32BE(12)
    if (kinds.length > PART_RECORDS || streamBytes > PARTS_BYTES_MAX) throw corrupt()
    const all = await image.read(position, kinds.includes(1) ? kinds.length * BLOCK_BYTES : 0)
    let pageBytes = 0
    for (const [index, kind] of kinds.entries())
      if (kind === 1) pageBytes += all.copy(all, pageBytes, index * BLOCK_BYTES, (index + 1) * BLOCK_BYTES)
    position += kinds.length * BLOCK_BYTES
    // The limit has one extra block, because `weave` requires space for the longest header before each record.
    yield weave({ layout, bytes, pages: all.subarray(0, pageBytes) }, streamBytes + BLOCK_BYTES)
  }
}

const corrupt = (): GodwitError =>
  new GodwitError({ code: 'DATA_CORRUPT', what: 'the memory of a snapshot', why: 'its format is unknown' })
