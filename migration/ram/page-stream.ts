/**
 * Finds the pages of guest memory in QEMU's migration stream. Whatever else is in it passes through: headers, the
 * configuration, other sections, device state.
 *
 *   header, configuration
 *   01 id 3 'ram' 0 4   setup            7e id      start of the memory section: gives its id
 *   02 id               records   EOS    7e id      a part of it, any number of times
 *   03 id               records   EOS    7e id      the last part; then device state
 *
 *   search ── start of a part ──▶ records ── EOS, or a record of another kind ──▶ search
 *
 * It searches instead of parsing because only QEMU knows how long the state of a device is. So it cannot fail: a
 * section that only looks like memory, or a newer format, costs extra traffic but does not alter the stream.
 */
import { BLOCK_BYTES } from '../../storage/images/fingerprint.ts'

/** Receives the whole stream, in order. The bytes passed to a method are valid only during the call. */
type StreamParts = {
  bytes(part: Uint8Array): void
  /** Announces that the next record names its RAM block. The records after it belong to the same block. */
  block(name: Uint8Array): void
  zeroPage(page: number): void
  page(page: number, content: Uint8Array): void
}

/** The flags of a page's record in QEMU's migration stream. They are in the lowest bits of the page's address. */
export const RECORD = { ZERO: 0x02, PAGE: 0x08, CONTINUE: 0x20 } as const
/**
 * The longest header of a record: address and flags, the length of a name, the name, and the fill byte of a page of
 * zeros.
 */
const HEAD_BYTES_MAX = 8 + 1 + 255 + 1
/**
 * The most pages in one RAM block (4 PiB). The bound keeps page numbers exact, and rejects bytes that are not an
 * address.
 */
export const PAGES_MAX = 2 ** 40

const SECTION = { START: 1, PART: 2, END: 3, FOOTER: 0x7e } as const
/** Name, instance and version of the memory section, which follow its id. */
const MEMORY = Buffer.from('\x03ram\0\0\0\0\0\0\0\x04', 'latin1')
const ID_BYTES = 4
/** The number of bytes of QEMU's migration stream that are searched at once for the start of a section. */
const WINDOW_BYTES = 4_096
/**
 * The overlap between search windows. It is one byte less than the start of a section, which is thus found even if it
 * spans two windows.
 */
const TAIL_BYTES = ID_BYTES + MEMORY.length

export class PageStream {
  readonly #parts: StreamParts
  #state: 'search' | 'head' | 'page' = 'search'
  /** The id of the memory section in QEMU's migration stream, once that section has started. */
  #id: Buffer | undefined
  /** The last bytes of the stream that were searched for a section's start, which may continue in the next bytes. */
  #tail: Buffer = Buffer.alloc(0)
  readonly #head = Buffer.alloc(HEAD_BYTES_MAX)
  #headBytes = 0
  #headWanted = 0
  /** The buffer for a page that arrives in several pieces. */
  readonly #page = Buffer.alloc(BLOCK_BYTES)
  #pageBytes = 0

  constructor(parts: StreamParts) {
    this.#parts = parts
  }

  /** Parses the next piece of the stream. The stream may be cut into pieces at any byte. */
  feed(piece: Uint8Array): void {
    for (let at = 0; at < piece.length;) {
      if (this.#state === 'search') at += this.#search(piece.subarray(at, at + WINDOW_BYTES))
      else if (this.#state === 'head') at += this.#readHead(piece, at)
      else at += this.#readPage(piece, at)
    }
  }

  /** Ends the stream. An incomplete last record is passed on as plain bytes. */
  end(): void {
    if (this.#state === 'search') return
    this.#parts.bytes(this.#head.subarray(0, this.#headBytes))
    if (this.#state === 'page') this.#parts.bytes(this.#page.subarray(0, this.#pageBytes))
    this.#state = 'search'
  }

  #search(part: Uint8Array): number {
    const window = Buffer.concat([this.#tail, part])
    const found = this.#id === undefined ? startOf(window) : partOf(window, this.#id)
    const used = found === undefined ? part.length : found - this.#tail.length
    this.#parts.bytes(part.subarray(0, used))
    this.#tail = found === undefined ? window.subarray(-TAIL_BYTES) : Buffer.alloc(0)
    if (found === undefined) return used
    if (this.#id === undefined) this.#id = window.subarray(found - TAIL_BYTES, found - MEMORY.length)
    else this.#expectHead()
    return used
  }

  #expectHead(): void {
    this.#state = 'head'
    this.#headBytes = 0
    this.#headWanted = 8
  }

  #readHead(piece: Uint8Array, at: number): number {
    const part = piece.subarray(at, at + this.#headWanted - this.#headBytes)
    this.#head.set(part, this.#headBytes)
    this.#headBytes += part.length
    if (this.#headBytes === this.#headWanted) this.#continueRecord()
    return part.length
  }

  #continueRecord(): void {
    const head = this.#head
    const flags = head.readUInt16BE(6) & 0xfff
    const kind = flags & ~RECORD.CONTINUE
    const isNamed = kind === flags
    if ((kind !== RECORD.PAGE && kind !== RECORD.ZERO) || pageOf(head) >= PAGES_MAX) return this.#leave()
    const wanted = (isNamed ? 9 : 8) + (isNamed && this.#headBytes > 8 ? (head[8] as number) : 0)
    this.#headWanted = wanted + (kind === RECORD.ZERO && (!isNamed || this.#headBytes > 8) ? 1 : 0)
    if (this.#headBytes < this.#headWanted) return
    if (kind === RECORD.PAGE) {
      this.#pageBytes = 0
      this.#state = 'page'
    } else if (head[this.#headBytes - 1] === 0) {
      this.#name()
      this.#parts.zeroPage(pageOf(head))
      this.#expectHead()
    } else this.#leave()
  }

  #readPage(piece: Uint8Array, at: number): number {
    const part = piece.subarray(at, at + BLOCK_BYTES - this.#pageBytes)
    const isWhole = part.length === BLOCK_BYTES
    if (!isWhole) this.#page.set(part, this.#pageBytes)
    this.#pageBytes += part.length
    if (this.#pageBytes === BLOCK_BYTES) {
      this.#name()
      this.#parts.page(pageOf(this.#head), isWhole ? part : this.#page)
      this.#expectHead()
    }
    return part.length
  }

  #name(): void {
    const isNamed = ((this.#head[7] as number) & RECORD.CONTINUE) === 0
    if (isNamed) this.#parts.block(this.#head.subarray(9, 9 + (this.#head[8] as number)))
  }

  /**
   * Returns to searching QEMU's stream for a memory section, after EOS or an unknown record. That record's header is
   * passed on as plain bytes.
   */
  #leave(): void {
    this.#parts.bytes(this.#head.subarray(0, this.#headBytes))
    this.#state = 'search'
  }
}

const pageOf = (head: Buffer): number => head.readUInt32BE(0) * 2 ** 20 + (head.readUInt32BE(4) >>> 12)

/** Finds the header that starts the memory section, and returns the offset after it. */
function startOf(window: Buffer): number | undefined {
  const at = window.indexOf(MEMORY, 1 + ID_BYTES)
  return at !== -1 && window[at - ID_BYTES - 1] === SECTION.START ? at + MEMORY.length : undefined
}

/**
 * Returns the offset of the records of the memory section's next part. They follow a section footer, a section kind and
 * the memory section's id.
 */
function partOf(window: Buffer, id: Buffer): number | undefined {
  const before = 1 + ID_BYTES + 1
  for (let at = window.indexOf(id, before); at !== -1; at = window.indexOf(id, at + 1)) {
    const kind = window[at - 1]
    const isPart = kind === SECTION.PART || kind === SECTION.END
    if (isPart && window[at - before] === SECTION.FOOTER) return at + ID_BYTES
  }
  return undefined
}
