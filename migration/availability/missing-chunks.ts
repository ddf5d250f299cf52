/**
 * Finds the chunks of an image that this peer lacks. Chunks with equal content are listed once, by their first index.
 * Chunks of zeros are left out.
 */
import { failureOf } from '../../protocols/errors.ts'
import type { ChunkId } from '../../protocols/ids.ts'
import { type Done, failed, ok } from '../../protocols/outcome.ts'
import { isSet, set } from '../../protocols/swarm/have-map.ts'
import { changedIn } from '../../storage/images/changes.ts'
import type { ChunkStore } from '../../storage/images/chunk-store.ts'
import { chunkAt, chunkCount, type Manifest, nextContent, pauseAfter } from '../../storage/images/manifest.ts'
import { GROUP_CHUNKS } from '../../storage/images/merkle.ts'
import { DistinctChunks } from './distinct-chunks.ts'

/** The most ids in one look-up, so that other users of the chunk store do not wait long. */
export const LOOKUP_IDS = 4_096

/**
 * A set of missing chunks, as a bitmap. For an image that is missing completely, a list would take 64 times as much
 * memory.
 */
export class Missing {
  readonly #bits: Uint8Array
  count = 0

  constructor(chunks: number) {
    this.#bits = new Uint8Array(Math.ceil(chunks / 8))
  }

  add(index: number): void {
    set(this.#bits, index)
    this.count++
  }

  /** Yields the indexes of the missing chunks in ascending order. */
  *[Symbol.iterator](): Generator<number> {
    for (let byte = 0; byte < this.#bits.length; byte++) {
      if (this.#bits[byte] === 0) continue
      for (let index = byte * 8; index < byte * 8 + 8; index++) if (isSet(this.#bits, index)) yield index
    }
  }
}

/**
 * Finds the chunks of the image that the store lacks. Fails with DATA_CORRUPT when a manifest is damaged.
 *
 * @param complete An image of the same size that is held completely: only the chunks that differ from it are looked up.
 */
export function missingOf(
  manifest: Manifest,
  chunks: Pick<ChunkStore, 'has'>,
  done: Done<Missing>,
  complete?: Manifest,
): void {
  const count = chunkCount(manifest)
  const missing = new Missing(count)
  const seen = new DistinctChunks((index) => chunkAt(manifest, index))
  const ask = (from: number): void => {
    const indexes: number[] = []
    const ids: ChunkId[] = []
    let at = from
    const wasRead = guarded(done, () => {
      if (complete !== undefined) {
        const group = Math.floor(from / GROUP_CHUNKS)
        const changed = changedIn(manifest, complete, group).filter((index) => index >= from)
        indexes.push(...changed.slice(0, LOOKUP_IDS))
        ids.push(...indexes.map((index) => chunkAt(manifest, index) as ChunkId))
        at = changed[LOOKUP_IDS] ?? pauseAfter(from)
        return
      }
      at = nextContent(manifest, at)
      const end = Math.min(count, pauseAfter(at))
      while (at < end && ids.length < LOOKUP_IDS) {
        indexes.push(at)
        ids.push(chunkAt(manifest, at) as ChunkId)
        at = nextContent(manifest, at + 1)
      }
    })
    if (!wasRead) return
    chunks.has(ids, (outcome) => {
      if (!outcome.ok) return done(outcome)
      const wasAdded = guarded(done, () => {
        for (const [i, index] of indexes.entries())
          if (outcome.value[i] === false && seen.add(index, ids[i] as ChunkId)) missing.add(index)
      })
      if (!wasAdded) return
      if (at < count) ask(at)
      else done(ok(missing))
    })
  }
  ask(0)
}

/** Calls `run` and reports an exception through `done`. Returns true if `run` did not throw. */
function guarded(done: Done<never>, run: () => void): boolean {
  try {
    run()
    return true
  } catch (error) {
    done(failed(failureOf(error)))
    return false
  }
}
