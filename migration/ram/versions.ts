/**
 * Stores the versions of pages that were sent before, in numbered slots. Both ends hold the same versions, even after
 * the migration stream has ended (migration/live/known-memory.ts).
 */
import { constants, zstdCompressSync, zstdDecompressSync } from 'node:zlib'
import { BLOCK_BYTES } from '../../storage/images/fingerprint.ts'
import { invalidFrame } from './invalid-frame.ts'

/** The number of slots for previously sent memory pages that are allocated together (1 MiB), on first use. */
const PART_SLOTS = 256
const WORDS = BLOCK_BYTES / 4

const PACKING = { params: { [constants.ZSTD_c_compressionLevel]: 1 } }

/** Compressed page versions in buffers that threads can share. Each buffer unpacks to 1 MiB. */
export type PackedVersions = readonly SharedArrayBuffer[]

export class Versions {
  readonly slots: number
  readonly #parts: Int32Array[] = []

  constructor(bytes: number) {
    this.slots = Math.floor(bytes / BLOCK_BYTES)
  }

  /** Returns whether the previously sent version of a guest page that is cached in the slot equals `page`. */
  has(slot: number, page: Uint8Array): boolean {
    return Buffer.compare(page, this.bytesAt(slot)) === 0
  }

  bytesAt(slot: number): Uint8Array {
    const { buffer, byteOffset } = this.at(slot)
    return new Uint8Array(buffer, byteOffset, BLOCK_BYTES)
  }

  /** The slots below this number may hold a version of a page. */
  get used(): number {
    return this.#parts.length * PART_SLOTS
  }

  pack(): PackedVersions {
    return this.#parts.map((part) => {
      const packed = zstdCompressSync(part, PACKING)
      const shared = new SharedArrayBuffer(packed.length)
      new Uint8Array(shared).set(packed)
      return shared
    })
  }

  /** Loads compressed versions of memory pages in place of the current versions, and yields the content of each part. */
  *unpack(packed: PackedVersions): Generator<Uint8Array> {
    for (const [at, part] of packed.entries()) {
      // The part is copied, because zlib does not accept shared memory.
      const content = zstdDecompressSync(new Uint8Array(part).slice())
      const words = new Int32Array(PART_SLOTS * WORDS)
      new Uint8Array(words.buffer).set(content)
      this.#parts[at] = words
      yield new Uint8Array(words.buffer)
    }
  }

  /**
   * Returns a view of the guest page that is cached in the slot.
   * @throws GodwitError FRAME_INVALID if the slot number is out of range.
   */
  at(slot: number): Int32Array {
    if (slot < 0 || slot >= this.slots) return invalidFrame()
    const part = (this.#parts[Math.floor(slot / PART_SLOTS)] ??= new Int32Array(PART_SLOTS * WORDS))
    const first = (slot % PART_SLOTS) * WORDS
    return part.subarray(first, first + WORDS)
  }
}

/** Overwrites `page` with its XOR with `version`, and `version` with the page's original content. */
export function toDifference(page: Int32Array, version: Int32Array): void {
  for (let at = 0; at < WORDS; at++) {
    const word = page[at] as number
    page[at] = word ^ (version[at] as number)
    version[at] = word
  }
}

/** Reconstructs a page as the XOR of `difference` and `version`, and writes it to both arrays. */
export function fromDifference(difference: Int32Array, version: Int32Array): void {
  for (let at = 0; at < WORDS; at++)
    version[at] = difference[at] = (difference[at] as number) ^ (version[at] as number)
}
