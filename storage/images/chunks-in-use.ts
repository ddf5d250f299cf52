/**
 * Protects chunks from garbage collection while an operation uses them, although no manifest names them yet. An import
 * learns that a chunk is stored and does not store it again, minutes before its manifest exists; a source has told a
 * downloader that it has a chunk.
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

/** The failure by which chunks may have been lost that were used under a hold. */
type Loss = { readonly why: unknown }

export class ChunksInUse {
  #epoch = 0
  /** A merge of an overlay counts as one (storage/files/in-place/in-place.ts). */
  #collections = 0
  /** Number of open holds by the epoch in which they started; oldest first. */
  readonly #openHolds = new Map<number, number>()
  readonly #used = new Map<number, ChunkNames>()
  /** Holds under which a chunk may have been used that the disk has lost since. */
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

  /** The disk has lost chunks, which any open hold may have used. */
  reportLoss(why: unknown): void {
    for (const hold of this.#holds) this.#losses.set(hold, { why })
  }

  /** The loss to report to a hold. */
  lossOf(hold: Hold): Loss | undefined {
    return this.#losses.get(hold)
  }

  /**
   * A chunk is about to be looked up or written. Called before the look-up, so that no collection can run in between.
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

  /** A collection starts; called before it marks anything. */
  startCollection(): void {
    this.#epoch++
    this.#collections++
  }

  endCollection(): void {
    this.#collections--
    this.#deleteOldSets()
  }

  #deleteOldSets(): void {
    // A manifest that was added after the collection marked may name these chunks.
    if (this.#collections > 0) return
    const [oldest = Infinity] = this.#openHolds.keys()
    for (const epoch of this.#used.keys()) if (epoch < oldest) this.#used.delete(epoch)
  }
}
