/**
 * Caches the disk blocks that were sent most recently. A guest writes to the same few blocks again and again, and
 * changes little in them each time. So the difference from the version before is smaller than that from the image. The
 * source records each block that it sends, and the destination each that arrives, in the same order. So both have the
 * same versions, without telling each other.
 */
import { BLOCK_BYTES } from '../../storage/images/fingerprint.ts'

/** The number of cached blocks. They take 32 MiB, about what a busy database writes in a minute. */
export const DISK_VERSIONS_MAX = 8_192
/** The most blocks in one disk (64 PiB). The bound keeps the keys from `keyOf` within the safe integers. */
const DISK_BLOCKS_MAX = 2 ** 44

export const keyOf = (disk: number, block: number): number => disk * DISK_BLOCKS_MAX + block

export class DiskVersions {
  /** The content of each block by its key, least recently sent first. */
  readonly #versions = new Map<number, Uint8Array>()
  readonly #sizeMax: number

  constructor(sizeMax: number) {
    this.#sizeMax = sizeMax
  }

  at(key: number): Uint8Array | undefined {
    return this.#versions.get(key)
  }

  /** Records the content that was sent for a block. If only a part of the block was sent, its cached version is dropped. */
  sent(key: number, content: Uint8Array): void {
    this.#versions.delete(key)
    if (content.length !== BLOCK_BYTES) return
    this.#versions.set(key, new Uint8Array(content))
    const oldest = this.#versions.size > this.#sizeMax ? this.#versions.keys().next().value : undefined
    if (oldest !== undefined) this.#versions.delete(oldest)
  }
}
