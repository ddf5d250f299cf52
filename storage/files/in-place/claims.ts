/**
 * Decides which chunks the store may hold in the files of one pool. The store has one record for each chunk, however many VMs and
 * points share that chunk, and a pool can be lost while the rest of the host goes on.
 *
 * Invariants:
 * - A chunk that something outside a pool needs is not moved into that pool. So a clone never takes the chunks of a snapshot with it.
 * - Before a merge overwrites a chunk that the pool's own points need, and that the store has only in another pool, the chunk is stored.
 * - A recovery point does not rely on a chunk in another pool, unless a file of its own pool has that chunk too (`keepApart`).
 *
 * The data folder counts as a pool, but its files may hold any chunk, because nothing in the store can be read without that folder.
 */
import type { ChunkId } from '../../../protocols/ids.ts'
import type { ChunkNames } from '../../images/chunk-names.ts'
import { type CollectionPorts, keepBases } from '../chunks/garbage-collection.ts'
import { fileOf, type ChunkLocation } from '../chunks/segment-frame.ts'

/**
 * The chunks in use, split by user. `own` has those that a pool's VMs and their recovery points need. `others` has
 * those that everything else needs.
 */
export type Needed = { readonly own: ChunkNames; readonly others: ChunkNames }

export class Claims {
  readonly #store: CollectionPorts
  readonly #folder: string
  /** The name of the pool, or `undefined` for the data folder. */
  readonly #pool: string | undefined
  readonly #needed: Needed

  /**
   * Returns one pool's claims: the rules for which chunks the store may keep in that pool's disk files.
   * @param folder The folder of the store's hard links in that pool (held-files.ts).
   */
  static async of(store: CollectionPorts, folder: string, needed: Needed): Promise<Claims> {
    for (const chunks of [needed.own, needed.others]) await keepBases(store, chunks)
    return new Claims(store, folder, needed)
  }

  private constructor(store: CollectionPorts, folder: string, needed: Needed) {
    this.#store = store
    this.#folder = folder
    this.#pool = store.files.mountOf({ folder }).name
    this.#needed = needed
  }

  /**
   * Returns whether the store may hold this chunk in a file of the pool. It always may if the store cannot read the
   * chunk at present.
   */
  async mayTake(id: ChunkId): Promise<boolean> {
    if (this.#pool === undefined || !this.#needed.others.has(id)) return true
    const end = (await this.#store.chains.entriesOf(id))?.at(-1)?.[1]
    return end === undefined || this.#isInPool(end)
  }

  /**
   * Returns whether the pool's own VMs or recovery points need the chunk, and the store reads it from a file of another
   * pool.
   */
  async isBorrowed(id: ChunkId): Promise<boolean> {
    return this.#needed.own.has(id) && isInOtherPool(this.#store, this.#folder, id)
  }

  #isInPool(place: ChunkLocation): boolean {
    const { files, segments } = this.#store
    const file = fileOf(place)
    if (file !== undefined) return files.folderOf(file) === this.#folder
    return segments.poolOf(place.segment) === this.#pool
  }
}

/**
 * Stores a copy of each of these chunks that the store reads from a file of another pool.
 * @param folder The folder of the store's hard links in the pool that needs the chunks.
 */
export async function keepApart(
  store: CollectionPorts,
  folder: string,
  ids: readonly ChunkId[],
): Promise<void> {
  const places = await store.places(ids)
  for (const [at, id] of ids.entries()) {
    const place = places[at]
    if (place?.link === undefined || !(await isInOtherPool(store, folder, id))) continue
    const frame = await store.chains.read(id)
    if (frame instanceof Uint8Array) await store.replace(id, () => ({ frame, chunkBytes: place.chunkBytes }))
  }
}

async function isInOtherPool(
  { chains, files }: CollectionPorts,
  folder: string,
  id: ChunkId,
): Promise<boolean> {
  const file = fileOf((await chains.entriesOf(id, 'also absent'))?.at(-1)?.[1])
  return file !== undefined && files.folderOf(file) !== folder && !files.isInDataFolder(file)
}
