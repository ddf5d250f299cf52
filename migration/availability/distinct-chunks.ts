/**
 * Finds chunks of an image with the same content, with 12 to 24 bytes of memory a chunk: an open-addressed hash table
 * of chunk indexes, with 32 bits of each chunk's id. Where these bits match, the full ids are compared, which are read
 * from the manifest.
 */
import type { ChunkId } from '../../protocols/ids.ts'

const SLOTS_MIN = 1_024
/** The load factor above which the table grows, because look-ups become slow. */
const LOAD_MAX = 0.7

export class DistinctChunks {
  readonly #idAt: (index: number) => ChunkId | undefined
  /** Each slot has two words: the chunk's index plus one (0 in a free slot), and 32 bits of the chunk's id. */
  #table = new Uint32Array(SLOTS_MIN * 2)
  #size = 0

  /** `idAt` returns the id of a chunk that was added earlier. */
  constructor(idAt: (index: number) => ChunkId | undefined) {
    this.#idAt = idAt
  }

  /**
   * Adds a chunk. Returns false if a chunk with the same content was added before.
   * @throws any error of `idAt`.
   */
  add(index: number, id: ChunkId): boolean {
    const word = wordOf(id)
    const slot = this.#slotOf(word, (other) => this.#idAt(other) === id)
    if (this.#table[slot] !== 0) return false
    this.#table[slot] = index + 1
    this.#table[slot + 1] = word
    if (++this.#size * 2 > this.#table.length * LOAD_MAX) this.#grow()
    return true
  }

  #slotOf(word: number, isSame: (index: number) => boolean): number {
    const table = this.#table
    const mask = table.length - 1
    let slot = (word * 2) & mask
    for (let entry = table[slot] as number; entry !== 0; entry = table[slot] as number) {
      if (table[slot + 1] === word && isSame(entry - 1)) return slot
      slot = (slot + 2) & mask
    }
    return slot
  }

  #grow(): void {
    const before = this.#table
    this.#table = new Uint32Array(before.length * 2)
    for (let at = 0; at < before.length; at += 2) {
      if (before[at] === 0) continue
      const slot = this.#slotOf(before[at + 1] as number, () => false)
      this.#table[slot] = before[at] as number
      this.#table[slot + 1] = before[at + 1] as number
    }
  }
}

/** Returns 32 bits of the id. Ids are hashes, so any of their bits are evenly distributed. */
const wordOf = (id: ChunkId): number => Number.parseInt(id.slice(16, 24), 16)
