/** Counts how much of an image the chunk store of this peer has. Equal chunks of an image count once. */
import { type Missing, missingOf } from '../../../../migration/availability/missing-chunks.ts'
import { failureOf } from '../../../../protocols/errors.ts'
import type { ChunkId, ImageId } from '../../../../protocols/ids.ts'
import { refuse } from '../../../../protocols/outcome.ts'
import { ChunkNames } from '../../../../storage/images/chunk-names.ts'
import type { ChunkStore, ManifestStore } from '../../../../storage/images/chunk-store.ts'
import {
  chunkAt,
  chunkCount,
  type Manifest,
  nextContent,
  pauseAfter,
} from '../../../../storage/images/manifest.ts'
import { attempt, type Routine, waitFor } from '../../../base/routine.ts'

export type StoredChunks = {
  /** The number of the image's chunks that are not stored. */
  readonly missing: number
  /** The disk space that the stored chunks take. */
  readonly bytes: number
}

/** The most chunks in one request to the store. */
const BATCH_MAX = 4_096

export const readManifest = (manifests: Pick<ManifestStore, 'get'>, image: ImageId): Routine<Manifest> =>
  waitFor((done) => manifests.get(image, done))

export function* countMissingChunks(
  {
    chunks,
    manifests,
  }: { readonly chunks: Pick<ChunkStore, 'has'>; readonly manifests: Pick<ManifestStore, 'get'> },
  image: ImageId,
): Routine<number> {
  const manifest = yield* readManifest(manifests, image)
  const missing = yield* waitFor<Missing>((done) => missingOf(manifest, chunks, done))
  return missing.count
}

/** Returns whether this peer has the image's manifest and all of its chunks. An image that cannot be read is not whole. */
export function* isWholeImage(
  stores: Parameters<typeof countMissingChunks>[0],
  image: ImageId,
): Routine<boolean> {
  const missing = yield* attempt(countMissingChunks(stores, image))
  return missing.ok && missing.value === 0
}

/**
 * Runs code that reads stored data directly and not through a storage interface, such as the hashes of a manifest. Any
 * exception is treated as a failure, not as a bug.
 */
export function readOrRefuse<T>(read: () => T): T {
  try {
    return read()
  } catch (error) {
    refuse(failureOf(error))
  }
}

/**
 * Counts the missing chunks and the stored bytes of an image. Fails with DATA_CORRUPT if the manifest is damaged.
 *
 * @param onChunk Called with the index of each chunk that has content, once for identical chunks.
 * @param counted The chunks to skip. Newly counted chunks are added to this set.
 */
export function* countStoredChunks(
  manifest: Manifest,
  chunks: Pick<ChunkStore, 'sizes'>,
  onChunk: (index: number) => void = () => {},
  counted: ChunkNames = new ChunkNames(),
): Routine<StoredChunks> {
  const stored = { missing: 0, bytes: 0 }
  let from = 0
  do {
    const { ids, next } = readOrRefuse(() => batchOf(manifest, from, counted, onChunk))
    for (const size of yield* waitFor<number[]>((done) => chunks.sizes(ids, done))) {
      if (size === 0) stored.missing++
      stored.bytes += size
    }
    from = next
  } while (from < chunkCount(manifest))
  return stored
}

/**
 * Returns the bytes that each image takes in the store. A shared chunk counts for every image, or with `counted` only
 * for the first image. An unreadable image counts as 0.
 */
export function* measureImages(
  { chunks, manifests }: { readonly chunks: Pick<ChunkStore, 'sizes'>; readonly manifests: ManifestStore },
  images: readonly ImageId[],
  counted?: ChunkNames,
): Routine<number[]> {
  const sizes: number[] = []
  for (const image of images) {
    const found = yield* attempt(readManifest(manifests, image))
    const stored = found.ok
      ? yield* attempt(countStoredChunks(found.value, chunks, undefined, counted))
      : found
    sizes.push(stored.ok ? stored.value.bytes : 0)
  }
  return sizes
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
