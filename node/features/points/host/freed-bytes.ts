/**
 * Estimates the bytes that deleting a recovery point would free on this peer, by counting the chunks that no related
 * image has at the same offset. The same content may also lie at another offset, so the result is an upper bound. It
 * only compares manifests, and reads no chunk.
 */
import type { ChunkId, ImageId } from '../../../../protocols/ids.ts'
import { LOOKUP_IDS } from '../../../../migration/availability/missing-chunks.ts'
import { chunkAt, chunkCount, type Manifest, nextContent } from '../../../../storage/images/manifest.ts'
import { PART_CHUNKS } from '../../../../storage/images/merkle.ts'
import { attempt, type Routine, waitFor } from '../../../base/routine.ts'
import { readManifest, readOrRefuse } from '../../images/store/stored-chunks.ts'
import type { Stores } from './attachments.ts'

/** The number of manifest parts that are compared before yielding, which takes some milliseconds. */
const PARTS_AT_ONCE = 64

/** @param others The images that stay, the most similar first. Images without a local manifest are ignored. */
export function* freedBytes(
  { chunks, manifests }: Stores,
  image: ImageId,
  others: readonly ImageId[],
): Routine<number> {
  if (others.includes(image)) return 0
  const distinct = new Set(others)
  const own = yield* readManifest(manifests, image)
  const related: Manifest[] = []
  for (const other of distinct) {
    const found = yield* attempt(readManifest(manifests, other))
    if (found.ok && found.value.chunkBytes === own.chunkBytes) related.push(found.value)
  }
  let bytes = 0
  let from = 0
  while (from < chunkCount(own)) {
    const { ids, next } = readOrRefuse(() => batchOf(own, related, from))
    for (const size of yield* waitFor<number[]>((done) => chunks.sizes(ids, done, 'records'))) bytes += size
    from = next
  }
  return bytes
}

function batchOf(
  own: Manifest,
  related: readonly Manifest[],
  from: number,
): { ids: ChunkId[]; next: number } {
  const ids = new Set<ChunkId>()
  let next = from
  for (let parts = 0; parts < PARTS_AT_ONCE && ids.size < LOOKUP_IDS - PART_CHUNKS; parts++) {
    next = nextContent(own, next)
    if (next >= chunkCount(own)) break
    const part = Math.floor(next / PART_CHUNKS)
    for (const id of onlyIn(own, related, part)) ids.add(id)
    next = (part + 1) * PART_CHUNKS
  }
  return { ids: [...ids], next }
}

function onlyIn(own: Manifest, related: readonly Manifest[], part: number): ChunkId[] {
  const first = part * PART_CHUNKS
  const others = related.filter((other) => first < chunkCount(other))
  // The hashes are copied, because the next call of `part` for any image reuses the buffer.
  const hashes = Buffer.from(own.hashes.part(part))
  if (others.some((other) => hashes.equals(other.hashes.part(part)))) return []
  const indexes = Array.from(
    { length: Math.min(PART_CHUNKS, chunkCount(own) - first) },
    (_, at) => first + at,
  )
  return indexes.flatMap((index) => {
    const id = chunkAt(own, index)
    const isShared = others.some((other) => index < chunkCount(other) && chunkAt(other, index) === id)
    return id === undefined || isShared ? [] : [id]
  })
}
