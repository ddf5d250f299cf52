/**
 * What the deletion of a point would free on this peer: the chunks that no related image has at the same place. The same content may lie
 * elsewhere as well, so it is an upper bound. It costs a comparison of manifests, and reads no chunk.
 */
import { failureOf } from '../../../../protocols/errors.ts'
import type { ChunkId, ImageId } from '../../../../protocols/ids.ts'
import { type Done, failed, ok } from '../../../../protocols/outcome.ts'
import { LOOKUP_IDS } from '../../../../migration/availability/missing-chunks.ts'
import { chunkAt, chunkCount, type Manifest, nextContent } from '../../../../storage/images/manifest.ts'
import { PART_CHUNKS } from '../../../../storage/images/merkle.ts'
import { inOrder } from '../../../base/tasks.ts'
import type { Stores } from './attachments.ts'
import { waitingFor } from '../../../toolkit/old/bridge.ts'

/** Parts that are compared before other work gets a turn: some milliseconds. */
const PARTS_AT_ONCE = 64

/** @param others Images that stay, the most similar first. Those without a manifest here are left out. */
export function freedBytesCb(
  stores: Stores,
  image: ImageId,
  others: readonly ImageId[],
  done: Done<number>,
): void {
  if (others.includes(image)) return done(ok(0))
  const open = (each: ImageId, next: Done<Manifest[]>): void =>
    stores.manifests.get(each, (found) =>
      next(found.ok ? ok([found.value]) : each === image ? found : ok([])),
    )
  inOrder([image, ...new Set(others)], open, (opened) => {
    if (!opened.ok) return done(opened)
    const [own, ...rest] = opened.value.flat() as [Manifest, ...Manifest[]]
    const related = rest.filter(({ chunkBytes }) => chunkBytes === own.chunkBytes)
    const add = (from: number, bytes: number): void => {
      if (from >= chunkCount(own)) return done(ok(bytes))
      const ids = new Set<ChunkId>()
      let at = from
      try {
        for (let parts = 0; parts < PARTS_AT_ONCE && ids.size < LOOKUP_IDS - PART_CHUNKS; parts++) {
          at = nextContent(own, at)
          if (at >= chunkCount(own)) break
          const part = Math.floor(at / PART_CHUNKS)
          for (const id of onlyIn(own, related, part)) ids.add(id)
          at = (part + 1) * PART_CHUNKS
        }
      } catch (error) {
        return done(failed(failureOf(error)))
      }
      stores.chunks.sizes([...ids], (sizes) =>
        sizes.ok
          ? add(
              at,
              sizes.value.reduce((sum, size) => sum + size, bytes),
            )
          : done(sizes),
      )
    }
    add(0, 0)
  })
}

function onlyIn(own: Manifest, related: readonly Manifest[], part: number): ChunkId[] {
  const first = part * PART_CHUNKS
  const others = related.filter((other) => first < chunkCount(other))
  // A copy, because the next call for any image reuses the buffer.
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

export const freedBytes = waitingFor(freedBytesCb)
