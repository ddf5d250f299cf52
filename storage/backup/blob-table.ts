/**
 * Where each blob of a repository is, by its id. A row only points at the blob's entry in the table of its pack, which may be in a file
 * (index-files.ts). So a blob takes 22 to 30 bytes of memory.
 *
 * Of two places of a blob the first counts. Whole blobs come first, and a patch only after its base. So no chain is a circle, although two
 * hosts may have patched two chunks against each other, and a patch without a base counts as missing. So does what a pack has lost because
 * it was cut short.
 */
import { HASH_BYTES } from '../images/merkle.ts'
import { IdTable } from './id-table.ts'

/** The table of a pack: a Buffer, or a part of a file. */
export type Table = { readonly length: number; subarray(start: number, end: number): Buffer }

/** `isSuspect`: it was found damaged, so new backups use nothing of it. `table`: absent if it cannot be read. */
export type Pack = {
  readonly id: string
  readonly bytes: number
  readonly isSuspect: boolean
  table?: Table | undefined
  /** The name of the index object that has its table. */
  index?: string | undefined
}

/** `pack`: its number in the index. `start`: from the beginning of the pack. `base`: of a patch, the row of its base, which is a lower one. */
export type Blob = {
  readonly id: Buffer
  readonly pack: number
  readonly start: number
  readonly length: number
  readonly base?: number | undefined
}

/** The first `size` rows of a table, which never change. */
export type Blobs = {
  readonly size: number
  /** The number of its row; -1 if there is none. */
  find(id: Buffer): number
  at(row: number): Blob
}

/** Of a table: the id of a blob, and its sealed length. The id of its base follows if the length has the bit IS_PATCH. */
const ENTRY_BYTES = HASH_BYTES + 4
export const IS_PATCH = 2 ** 31

/** `at`: of the entry in the table of the pack. `start`: of the blob in the pack. */
type Row = readonly [key: number, pack: number, at: number, start: number]

export class BlobTable {
  readonly packs: Pack[] = []
  readonly #rows = new IdTable(4)
  /** Patches whose base is in no pack so far. */
  #waiting: Row[] = []

  /** @param addedBytes By which sealing makes a table longer. */
  addPacks(packs: readonly Pack[], addedBytes: number): void {
    this.#rows.reserve(packs.reduce((sum, { table }) => sum + (table?.length ?? 0), 0) / ENTRY_BYTES)
    for (const pack of packs) this.#addPack(pack, addedBytes)
    for (let before = Infinity; this.#waiting.length < before;) {
      before = this.#waiting.length
      this.#waiting = this.#waiting.filter((row) => !this.#addPatch(row))
    }
  }

  /** Later packs do not show in it. */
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

  /** Whether its base is there. */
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
