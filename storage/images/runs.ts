/** Tells chunks of zeros from chunks with content by their hashes: 32 zero bytes stand for a chunk of zeros. */
import { HASH_BYTES } from './merkle.ts'

/** The run counts of a manifest. A *run* consists of chunks of zeros and the chunks with content that follow them. */
export type Runs = {
  readonly runs: number
  /** The number of chunks that are not all zeros. */
  readonly content: number
}

/** Returns whether the hash at offset `at` stands for a chunk of zeros. */
export function isZeroHash(hashes: Buffer, at: number): boolean {
  // For so few bytes this loop is several times faster than a call of `Buffer.compare`.
  for (let word = at; word < at + HASH_BYTES; word += 4) if (hashes.readUInt32LE(word) !== 0) return false
  return true
}

/** Counts an image's runs (zero chunks followed by chunks with content), from chunk hashes that arrive in order. */
export class RunCount implements Runs {
  runs = 0
  content = 0
  #zeros = true
  #chunks = 0

  addZeros(chunks: number): void {
    if (this.#chunks === 0 || !this.#zeros) this.runs++
    this.#zeros = true
    this.#chunks += chunks
  }

  add(hashes: Buffer): void {
    for (let at = 0; at < hashes.length; at += HASH_BYTES) {
      const zeros = isZeroHash(hashes, at)
      // A run is a series of zero chunks followed by chunks with content. Only the first run may start without zeros.
      if (this.#chunks === 0 || (zeros && !this.#zeros)) this.runs++
      if (!zeros) this.content++
      this.#zeros = zeros
      this.#chunks++
    }
  }
}
