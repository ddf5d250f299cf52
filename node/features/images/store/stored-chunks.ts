/** Counts how much of an image the chunk store of this peer has. Equal chunks of an image count once. */
import { failureOf } from '../../../../protocols/errors.ts'
import type { ChunkId, ImageId } from '../../../../protocols/ids.ts'
import { type Done, failed, ok } from '../../../../protocols/outcome.ts'
import { ChunkNames } from '../../../../storage/images/chunk-names.ts'
import type { ChunkStore, ManifestStore } from '../../../../storage/images/chunk-store.ts'
import {
  chunkAt,
  chunkCount,
  type Manifest,
  nextContent,
  pauseAfter,
} from '../../../../storage/images/manifest.ts'
import { oneByOne } from '../../../base/tasks.ts'
import { waitFor } from '../../../base/routine.ts'

export type StoredChunks = {
  /** Number of chunks that are not stored. */
  readonly missing: number
  /** What the stored chunks take on disk. */
  readonly bytes: number
}

/** Chunks in one request to the store. */
const BATCH_MAX = 4_096

/**
 * Fails with DATA_CORRUPT when the manifest is damaged.
 *
 * @param onChunk Called with the index of each chunk with content, equal ones once
 * @param counted Chunks that do not count any more; the others are added to them
 */
export function countStoredChunksCb(
  manifest: Manifest,
  chunks: Pick<ChunkStore, 'sizes'>,
  done: Done<StoredChunks>,
  onChunk: (index: number) => void = () => {},
  counted: ChunkNames = new ChunkNames(),
): void {
  const count = chunkCount(manifest)
  let [missing, bytes] = [0, 0]
  const countFrom = (from: number): void => {
    let batch: { readonly ids: ChunkId[]; readonly next: number }
    try {
      batch = batchOf(manifest, from, counted, onChunk)
    } catch (error) {
      return done(failed(failureOf(error)))
    }
    chunks.sizes(batch.ids, (outcome) => {
      if (!outcome.ok) return done(outcome)
      for (const size of outcome.value) {
        if (size === 0) missing++
        bytes += size
      }
      if (batch.next < count) countFrom(batch.next)
      else done(ok({ missing, bytes }))
    })
  }
  countFrom(0)
}

/**
 * What each image takes in the store. Chunks that images share count for each, or with `counted` only for the first.
 * An unreadable image counts as 0.
 */
export function measureImages(
  { chunks, manifests }: { readonly chunks: Pick<ChunkStore, 'sizes'>; readonly manifests: ManifestStore },
  images: readonly ImageId[],
  done: (bytes: number[]) => void,
  counted?: ChunkNames,
): void {
  const measure = (image: ImageId, next: (bytes: number) => void): void => {
    const add: Done<StoredChunks> = (stored) => next(stored.ok ? stored.value.bytes : 0)
    manifests.get(image, (found) =>
      found.ok ? countStoredChunksCb(found.value, chunks, add, undefined, counted) : add(found),
    )
  }
  oneByOne(images, measure, done)
}

function batchOf(
  manifest: Manifest,
  from: number,
  counted: ChunkNames,
  onChunk: (index: number) => void,
): { ids: ChunkId[]; next: number } {
  const ids: ChunkId[] = []
  let next = nextContent(manifest, from)
  const end = Math.min(chunkCount(manifest), pauseAfter(next))
  for (let looked = 0; looked < BATCH_MAX && next < end; looked++) {
    const id = chunkAt(manifest, next) as ChunkId
    if (!counted.has(id)) {
      counted.add(id)
      ids.push(id)
      onChunk(next)
    }
    next = nextContent(manifest, next + 1)
  }
  return { ids, next }
}

export const countStoredChunks = (
  manifest: Manifest,
  chunks: Pick<ChunkStore, 'sizes'>,
  onChunk?: (index: number) => void,
  counted?: ChunkNames,
) => waitFor<StoredChunks>((done) => countStoredChunksCb(manifest, chunks, done, onChunk, counted))
