/**
 * Maps the id of each blob in a repository to its location. A row only points at the blob's entry in the table of its
 * pack, which may be in a file (index-files.ts). So a blob takes 22 to 30 bytes of memory.
 *
 * If a blob is stored twice, the copy that is added first counts. Whole blobs are added first, and a patch only after
 * its base. So no chain of patches has a cycle, although two hosts may have patched two chunks against each other. A
 * patch without a base counts as missing, and so does a blob beyond the end of a truncated pack.
 */
import { HASH_BYTES } from '../images/merkle.ts'
import { IdTable } from './id-table.ts'

/**
 * The table of contents of a pack (a backup repository's object that holds many blobs), held in a Buffer or in a part
 * of a file.
 */
export type Table = { readonly length: number; subarray(start: number, end: number): Buffer }

/**
 * An object of the repository that holds many blobs. `isSuspect` means that the pack was found damaged, so new backups
 * use none of its blobs. `table` is absent if it cannot be read.
 */
export type Pack = {
  readonly id: string
  readonly bytes: number
  readonly isSuspect: boolean
  table?: Table | undefined
  /** The name of the index object that contains the pack's table. */
  index?: string | undefined
}

/**
 * The location of a blob. `pack` is the pack's number in the index, and `start` is the blob's offset in the pack. For a
 * patch, `base` is the row of its base, which is always a lower row.
 */
export type Blob = {
  readonly id: Buffer
  readonly pack: number
  readonly start: number
  readonly length: number
  readonly base?: number | undefined
}

/** A view of the first `size` rows of a `BlobTable`. These rows never change. */
export type Blobs = {
  readonly size: number
  /** Returns the row of the blob with this id, or -1 if there is none. */
  find(id: Buffer): number
  at(row: number): Blob
}

/**
 * The size of an entry in a pack's table: the blob's id and its sealed length. If the length has the bit IS_PATCH, the
 * id of the blob's base follows.
 */
const ENTRY_BYTES = HASH_BYTES + 4
export const IS_PATCH = 2 ** 31

/**
 * The row of one blob. `at` is the offset of the blob's entry in the pack's table, and `start` is the offset of the
 * blob in the pack.
 */
type Row = readonly [key: number, pack: number, at: number, start: number]

export class BlobTable {
  readonly packs: Pack[] = []
  readonly #rows = new IdTable(4)
  /** The patches (chunks stored as differences from a base chunk) whose base is in no pack so far. */
  #waiting: Row[] = []

  /**
   * Adds the blobs of these packs.
   * @param addedBytes The number of bytes that sealing (encryption and authentication) adds to a pack's table.
   */
  addPacks(packs: readonly Pack[], addedBytes: number): void {
    this.#rows.reserve(packs.reduce((sum, { table }) => sum + (table?.length ?? 0), 0) / ENTRY_BYTES)
    for (const pack of packs) this.#addPack(pack, addedBytes)
    for (let before = Infinity; this.#waiting.length < before;) {
      before = this.#waiting.length
      this.#waiting = this.#waiting.filter((row) => !this.#addPatch(row))
    }
  }

  /** Returns a view of the current blobs. Packs that are added later do not appear in the view. */
  snapshot(): Blobs {
    const { size } = this.#rows
    const find = (id: Buffer): number => {
      const row = this.#find(id)
      return row < size ? row : -1
    }
    return { size, find, at: (row) => this.#at(row) }
  }

  #addPack(added: Pack, addedBytes: number): void {
    const pack = this.packs.push(added) - 1
    const table = added.table?.subarray(0, added.table.length) ?? Buffer.alloc(0)
    let start = 4 + table.length + addedBytes
    for (let at = 0; at + ENTRY_BYTES <= table.length;) {
      const field = table.readUInt32BE(at + HASH_BYTES)
      const row = [table.readUInt32BE(at), pack, at, start] as const
      start += field % IS_PATCH
      if (start > added.bytes) break
      if (field < IS_PATCH) this.#add(row)
      else this.#waiting.push(row)
      at += field < IS_PATCH ? ENTRY_BYTES : ENTRY_BYTES + HASH_BYTES
    }
  }

  /**
   * Adds a patch (a chunk stored as its differences from a base chunk) if its base is in the table, and returns whether
   * the base was found.
   */
  #addPatch(row: Row): boolean {
    const hasBase = this.#find(this.#baseId(row[1], row[2])) !== -1
    if (hasBase) this.#add(row)
    return hasBase
  }

  #add(row: Row): void {
    const isSame = (other: number): boolean =>
      this.#idAt(other).equals(this.#read(row[1], row[2], HASH_BYTES))
    if (this.#rows.find(row[0], isSame) === -1) this.#rows.add(row)
  }

  #find(id: Buffer): number {
    return this.#rows.find(id.readUInt32BE(0), (row) => this.#idAt(row).equals(id))
  }

  #at(row: number): Blob {
    const pack = this.#rows.word(row, 1)
    const at = this.#rows.word(row, 2)
    const entry = this.#read(pack, at, ENTRY_BYTES)
    const field = entry.readUInt32BE(HASH_BYTES)
    const base = field < IS_PATCH ? undefined : this.#find(this.#baseId(pack, at))
    const id = entry.subarray(0, HASH_BYTES)
    return { id, pack, start: this.#rows.word(row, 3), length: field % IS_PATCH, base }
  }

  #idAt(row: number): Buffer {
    return this.#read(this.#rows.word(row, 1), this.#rows.word(row, 2), HASH_BYTES)
  }

  #baseId(pack: number, at: number): Buffer {
    return this.#read(pack, at + ENTRY_BYTES, HASH_BYTES)
  }

  #read(pack: number, at: number, length: number): Buffer {
    return ((this.packs[pack] as Pack).table as Table).subarray(at, at + length)
  }
}
