/**
 * Protects chunks from garbage collection while an operation uses them, although no manifest names them yet. For
 * example, an import learns that a chunk is stored and does not store it again, minutes before its manifest exists. Or
 * a source has told a downloader that it has a chunk.
 *
 * Epoch-based reclamation (Fraser 2004, section 5.2.3): a collection starts a new epoch. While any hold is open or a
 * collection runs, each chunk that is looked up or written is added to the epoch's set. A set is deleted once all holds
 * of its epoch and of earlier ones are released and no collection runs. So a chunk that was used under an open hold is
 * never collected, and an old hold does not protect for ever what was used before it.
 *
 * Bound: one packed name (chunk-names.ts) for each chunk, in as many sets as collections ran during the oldest hold.
 */
import type { ChunkId } from '../../protocols/ids.ts'
import { ChunkNames } from './chunk-names.ts'

export type Hold = { release(): void }

/** A failure that may have lost chunks that an operation used while its hold protected them from garbage collection. */
type Loss = { readonly why: unknown }

export class ChunksInUse {
  #epoch = 0
  /**
   * The number of running garbage collections. A merge of an overlay counts as a collection
   * (storage/files/in-place/in-place.ts).
   */
  #collections = 0
  /**
   * The number of open holds (guards against garbage collection) for each epoch in which holds started, oldest epoch
   * first.
   */
  readonly #openHolds = new Map<number, number>()
  readonly #used = new Map<number, ChunkNames>()
  /**
   * The holds (guards against garbage collection) that were open when the disk lost chunks, and whose operations may
   * therefore have used a lost chunk.
   */
  readonly #losses = new WeakMap<Hold, Loss>()
  readonly #holds = new Set<Hold>()

  hold(): Hold {
    const epoch = this.#epoch
    this.#openHolds.set(epoch, (this.#openHolds.get(epoch) ?? 0) + 1)
    const hold = {
      release: () => {
        if (!this.#holds.delete(hold)) return
        const left = (this.#openHolds.get(epoch) ?? 1) - 1
        if (left > 0) this.#openHolds.set(epoch, left)
        else this.#openHolds.delete(epoch)
        this.#deleteOldSets()
      },
    }
    this.#holds.add(hold)
    return hold
  }

  /**
   * Records for every open hold (an operation's guard against garbage collection) that the disk has lost chunks,
   * because any of those operations may have used them.
   */
  reportLoss(why: unknown): void {
    for (const hold of this.#holds) this.#losses.set(hold, { why })
  }

  /**
   * Returns the loss of chunks, if any, that happened while the hold (which protects chunks in use from garbage
   * collection) was open.
   */
  lossOf(hold: Hold): Loss | undefined {
    return this.#losses.get(hold)
  }

  /**
   * Marks a chunk as in use. Call it before looking up or writing the chunk, so that no collection can remove the chunk
   * in between.
   */
  markUsed(id: ChunkId): void {
    if (this.#openHolds.size === 0 && this.#collections === 0) return
    const seen = this.#used.get(this.#epoch) ?? new ChunkNames()
    seen.add(id)
    this.#used.set(this.#epoch, seen)
  }

  isInUse(id: ChunkId): boolean {
    for (const seen of this.#used.values()) if (seen.has(id)) return true
    return false
  }

  /** Starts a new epoch for a garbage collection of chunks. Call it before the collection marks any chunk as live. */
  startCollection(): void {
    this.#epoch++
    this.#collections++
  }

  endCollection(): void {
    this.#collections--
    this.#deleteOldSets()
  }

  #deleteOldSets(): void {
    // The sets of recently used chunks are kept while a garbage collection runs, because a manifest that was added
    // after its mark phase may name their chunks.
    if (this.#collections > 0) return
    const [oldest = Infinity] = this.#openHolds.keys()
    for (const epoch of this.#used.keys()) if (epoch < oldest) this.#used.delete(epoch)
  }
}
