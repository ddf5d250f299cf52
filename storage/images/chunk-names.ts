/**
 * A set of chunks, keyed by the first 8 bytes of their ids, in an open-addressed table (12-23 bytes a chunk). All
 * chunks of 100 GiB of images take 8 MiB, and those of a terabyte take 64 MiB. Ids with the same prefix collide. So
 * with a chance of 1 in 10^6 one garbage chunk of a terabyte is kept too long, but no chunk in use is ever collected.
 */
import type { ChunkId } from '../../protocols/ids.ts'
import { HASH_BYTES } from './manifest.ts'

const SLOTS_MIN = 8
/** The highest load factor of a hash table. Above it, look-ups become slow. */
const LOAD_MAX = 0.7

export class ChunkNames {
  /**
   * The set is split into 256 tables, chosen by the eighth byte of a chunk's hash. Growing a table copies it, and copying a single table
   * for 10 TiB of chunks would block the event loop for seconds.
   */
  readonly #shards: (Shard | undefined)[] = []
  #size = 0

  get size(): number {
    return this.#size
  }

  add(id: ChunkId): void {
    this.#add(wordOf(id, 0), wordOf(id, 8))
  }

  /** Adds a manifest's chunks by their hashes, 32 bytes each; skips zeros. */
  addHashes(hashes: Uint8Array): void {
    const words = new DataView(hashes.buffer, hashes.byteOffset, hashes.length)
    for (let at = 0; at < hashes.length; at += HASH_BYTES)
      this.#add(words.getUint32(at), words.getUint32(at + 4))
  }

  has(id: ChunkId): boolean {
    const first = wordOf(id, 0)
    const second = wordOf(id, 8)
    return (first === 0 && second === 0) || this.#has(first, second)
  }

  /** Returns whether any of these hashes is in the set. */
  hasAny(hashes: Uint8Array): boolean {
    const words = new DataView(hashes.buffer, hashes.byteOffset, hashes.length)
    for (let at = 0; at < hashes.length; at += HASH_BYTES) {
      const first = words.getUint32(at)
      const second = words.getUint32(at + 4)
      if ((first !== 0 || second !== 0) && this.#has(first, second)) return true
    }
    return false
  }

  #has(first: number, second: number): boolean {
    return this.#shards[second & 0xff]?.has(first, second) === true
  }

  #add(first: number, second: number): void {
    if (first === 0 && second === 0) return
    if ((this.#shards[second & 0xff] ??= new Shard()).add(first, second)) this.#size++
  }
}

class Shard {
  /**
   * The hash table. Each slot has two words, which are both 0 if it is free. So an id that starts with 8 zero bytes
   * counts as a member of every set.
   */
  #table = new Uint32Array(SLOTS_MIN * 2)
  #size = 0

  has(first: number, second: number): boolean {
    const slot = this.#slotOf(first, second)
    return this.#table[slot] === first && this.#table[slot + 1] === second
  }

  /** Adds an id, given as its first two words, and returns whether it was new. */
  add(first: number, second: number): boolean {
    const slot = this.#slotOf(first, second)
    if (this.#table[slot] === first && this.#table[slot + 1] === second) return false
    this.#table[slot] = first
    this.#table[slot + 1] = second
    if (++this.#size * 2 > this.#table.length * LOAD_MAX) this.#grow()
    return true
  }

  /** Returns the slot of an id, or the free slot where it belongs. An id is already a hash, so it is not hashed again. */
  #slotOf(first: number, second: number): number {
    const table = this.#table
    const mask = table.length - 1
    let slot = (first * 2) & mask
    while (
      (table[slot] !== first || table[slot + 1] !== second) &&
      (table[slot] !== 0 || table[slot + 1] !== 0)
    )
      slot = (slot + 2) & mask
    return slot
  }

  #grow(): void {
    const old = this.#table
    this.#table = new Uint32Array(old.length * 2)
    this.#size = 0
    for (let slot = 0; slot < old.length; slot += 2) this.add(old[slot] as number, old[slot + 1] as number)
  }
}

const wordOf = (id: ChunkId, digit: number): number => Number.parseInt(id.slice(digit, digit + 8), 16)
