/** A set of chunks of a disk: one bit for each chunk, so 8 MiB for the largest image. */
import { isZeros } from '../zeros.ts'
import type { Extent } from './image-reader.ts'
import { chunkCount, chunkLength, type Manifest } from './manifest.ts'

export class ChunkSet {
  readonly #disk: Pick<Manifest, 'bytes' | 'chunkBytes'>
  readonly #bits: Uint8Array
  #count = 0
  #bytes = 0

  constructor(disk: Pick<Manifest, 'bytes' | 'chunkBytes'>) {
    this.#disk = disk
    this.#bits = new Uint8Array(Math.ceil(chunkCount(disk) / 8))
  }

  get count(): number {
    return this.#count
  }

  /** The total size of the chunks in the set. */
  get bytes(): number {
    return this.#bytes
  }

  has(index: number): boolean {
    return ((this.#bits[index >> 3] ?? 0) & (1 << (index & 7))) !== 0
  }

  /** Adds the chunks in which the extent lies, up to the disk's end. */
  add({ start, length }: Extent): void {
    const end = Math.min(start + length, this.#disk.bytes)
    if (start >= end) return
    for (
      let index = Math.floor(start / this.#disk.chunkBytes);
      index * this.#disk.chunkBytes < end;
      index++
    ) {
      const byte = index >> 3
      const bit = 1 << (index & 7)
      const bits = this.#bits[byte] ?? 0
      // Eight chunks are set at once where possible, because a server that reports no holes can send one extent of 16
      // TiB.
      if (bits === 0 && bit === 1 && (index + 8) * this.#disk.chunkBytes <= end) {
        this.#bits[byte] = 0xff
        this.#count += 8
        this.#bytes += 8 * this.#disk.chunkBytes
        index += 7
        continue
      }
      if ((bits & bit) !== 0) continue
      this.#bits[byte] = bits | bit
      this.#count++
      this.#bytes += chunkLength(this.#disk, index)
    }
  }

  /**
   * Yields all chunks in order, `each` at a time. Chunks of the same aligned run of `together` chunks stay in one
   * batch, which may make it larger.
   */
  *batches(each: number, together = 1): Generator<number[], void> {
    let batch: number[] = []
    for (let byte = this.#nextByte(0); byte < this.#bits.length; byte = this.#nextByte(byte + 1)) {
      for (let left = this.#bits[byte] ?? 0; left !== 0; left &= left - 1) {
        const index = byte * 8 + (31 - Math.clz32(left & -left))
        const last = batch.at(-1) ?? index
        if (batch.length >= each && Math.floor(last / together) !== Math.floor(index / together)) {
          yield batch
          batch = []
        }
        batch.push(index)
      }
    }
    if (batch.length > 0) yield batch
  }

  /** Returns the next byte of the bitmap that has a bit set. Most of a sparse disk is skipped in large steps. */
  #nextByte(from: number): number {
    let at = from
    while (at < this.#bits.length) {
      const end = Math.min(at + STEP_BYTES, this.#bits.length)
      if (at % STEP_BYTES === 0 && isZeros(this.#bits, at, end)) at = end
      else if (this.#bits[at] !== 0) return at
      else at++
    }
    return at
  }
}

const STEP_BYTES = 4_096
