/** Where each blob of a repository is, by its id. It takes 56 to 112 bytes for each, outside of the heap: a Map would take 200. */
import { HASH_BYTES } from '../images/merkle.ts'

/** `pack`: its number in the index. `start`: from the beginning of the pack. `base`: of a patch, the row of its base, which is a lower one. */
export type Blob = {
  readonly id: Buffer
  readonly pack: number
  readonly start: number
  readonly length: number
  readonly base?: number | undefined
}

const ROW_BYTES = HASH_BYTES + 16

export class BlobTable {
  size = 0
  #rows = Buffer.alloc(1_024 * ROW_BYTES)
  /** Open addressing, at most half full: the number of a row plus one. */
  #slots = new Uint32Array(2_048)

  /** The number of its row; -1 if there is none. */
  find(id: Buffer): number {
    return (this.#slots[this.#slotOf(id)] as number) - 1
  }

  at(row: number): Blob {
    const at = row * ROW_BYTES + HASH_BYTES
    const field = (offset: number): number => this.#rows.readInt32BE(at + offset)
    const base = field(12) === -1 ? undefined : field(12)
    return { id: this.#idAt(row), pack: field(0), start: field(4), length: field(8), base }
  }

  /** The first place of a blob counts. */
  add({ base = -1, id, length, pack, start }: Blob): void {
    if (this.size * ROW_BYTES === this.#rows.length) this.#grow()
    const slot = this.#slotOf(id)
    if (this.#slots[slot] !== 0) return
    const at = this.size * ROW_BYTES
    this.#rows.set(id, at)
    this.#rows.writeUInt32BE(pack, at + HASH_BYTES)
    this.#rows.writeUInt32BE(start, at + HASH_BYTES + 4)
    this.#rows.writeUInt32BE(length, at + HASH_BYTES + 8)
    this.#rows.writeInt32BE(base, at + HASH_BYTES + 12)
    this.#slots[slot] = ++this.size
  }

  #idAt(row: number): Buffer {
    return this.#rows.subarray(row * ROW_BYTES, row * ROW_BYTES + HASH_BYTES)
  }

  #slotOf(id: Buffer): number {
    const mask = this.#slots.length - 1
    for (let slot = id.readUInt32BE(0) & mask; ; slot = (slot + 1) & mask) {
      const at = ((this.#slots[slot] as number) - 1) * ROW_BYTES
      if (at < 0 || id.compare(this.#rows, at, at + HASH_BYTES) === 0) return slot
    }
  }

  #grow(): void {
    this.#rows = Buffer.concat([this.#rows], 2 * this.#rows.length)
    this.#slots = new Uint32Array(2 * this.#slots.length)
    for (let row = 0; row < this.size; row++) this.#slots[this.#slotOf(this.#idAt(row))] = row + 1
  }
}
