/**
 * A hash table from ids to rows of numbers, stored outside the JavaScript heap. A Map would take 200 bytes for each of
 * millions of blobs.
 */
import { HASH_BYTES } from '../images/merkle.ts'

/** The highest load factor of the hash table. Above it, look-ups become slow. */
const LOAD_MAX = 0.7

/**
 * A row is a fixed number of 32-bit words. The first one, the *key*, holds the first four bytes of an id. Two ids can have the same key,
 * so `find` asks the caller whether a row belongs to the id that it looks for.
 */
export class IdTable {
  size = 0
  readonly #width: number
  #words = new Uint32Array(0)
  /** The hash slots, with open addressing. A slot holds a row's number plus one, or 0 if it is empty. */
  #slots = new Uint32Array(1)

  /** @param width The number of 32-bit words in a row. */
  constructor(width: number) {
    this.#width = width
  }

  /** Returns the number of the row that has `key` and satisfies `isSame`, or -1 if there is none. */
  find(key: number, isSame: (row: number) => boolean): number {
    const mask = this.#slots.length - 1
    for (let slot = key & mask; ; slot = (slot + 1) & mask) {
      const row = (this.#slots[slot] as number) - 1
      if (row === -1 || (this.word(row, 0) === key && isSame(row))) return row
    }
  }

  word(row: number, column: number): number {
    return this.#words[row * this.#width + column] as number
  }

  add(words: readonly number[]): void {
    if (this.size * this.#width === this.#words.length) this.reserve(1_024)
    this.#words.set(words, this.size * this.#width)
    this.#place(this.size++)
  }

  /** Ensures capacity for `more` further rows. When the table has to grow, it gets a quarter more than it needs. */
  reserve(more: number): void {
    if ((this.size + more) * this.#width <= this.#words.length) return
    const rows = Math.ceil(1.25 * (this.size + more))
    this.#words = new Uint32Array(this.#words.buffer.transfer(4 * rows * this.#width))
    if (rows <= LOAD_MAX * this.#slots.length) return
    this.#slots = new Uint32Array(2 ** Math.ceil(Math.log2(rows / LOAD_MAX)))
    for (let row = 0; row < this.size; row++) this.#place(row)
  }

  #place(row: number): void {
    const mask = this.#slots.length - 1
    let slot = this.word(row, 0) & mask
    while (this.#slots[slot] !== 0) slot = (slot + 1) & mask
    this.#slots[slot] = row + 1
  }
}

export class IdSet {
  readonly #rows = new IdTable(HASH_BYTES / 4)

  /** Adds the id, and returns whether it was new. */
  add(id: Buffer): boolean {
    const words = Array.from({ length: HASH_BYTES / 4 }, (_, column) => id.readUInt32BE(4 * column))
    const isSame = (row: number): boolean =>
      words.every((word, column) => this.#rows.word(row, column) === word)
    if (this.#rows.find(id.readUInt32BE(0), isSame) !== -1) return false
    this.#rows.add(words)
    return true
  }
}
