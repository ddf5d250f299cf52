/**
 * Reads the chunk names in all manifests: to mark them before garbage collection (chunk-store.ts), and to find the
 * images of lost chunks. A part that several manifests have is read once.
 */
import { GodwitError } from '../../protocols/errors.ts'
import type { ImageId } from '../../protocols/ids.ts'
import { failed, ok, type Done, type Outcome } from '../../protocols/outcome.ts'
import { inOrder } from '../../protocols/tasks.ts'
import { ChunkNames } from './chunk-names.ts'
import type { ManifestStore } from './chunk-store.ts'
import type { Manifest, Seen } from './manifest.ts'

/**
 * Collects the names of all chunks in use, except those of the images in `without`. Holds one part of a manifest in
 * memory. Fails if a manifest cannot be read, because its chunks must not be collected as garbage.
 */
export function markChunks(
  manifests: ManifestStore,
  done: Done<ChunkNames>,
  without: ReadonlySet<ImageId> = new Set(),
): void {
  if (manifests.whyIncomplete !== undefined) return done(failed(manifests.whyIncomplete))
  const marked = new ChunkNames()
  const seen: Seen = new Set()
  let damage: Outcome<never> | undefined
  const mark = (image: ImageId, next: Done<void>): void => {
    const walked: Done<void> = (outcome) => {
      if (outcome.ok || outcome.failure.code !== 'DATA_CORRUPT') return next(outcome)
      // The scan continues after damage, to find the other manifests that share the damaged page, so that all are
      // fetched again.
      damage ??= outcome
      next(ok(undefined))
    }
    manifests.walk(image, (hashes) => marked.addHashes(hashes), walked, seen)
  }
  eachImage(manifests, mark, (outcome) => done(outcome.ok ? (damage ?? ok(marked)) : outcome), without)
}

/** Returns the images that contain one of these chunks. Skips manifests that are damaged, and the images in `without`. */
export function imagesWith(
  chunks: ChunkNames,
  manifests: ManifestStore,
  done: Done<Pick<Manifest, 'image' | 'bytes'>[]>,
  without?: ReadonlySet<ImageId>,
): void {
  const found: Pick<Manifest, 'image' | 'bytes'>[] = []
  /**
   * This set gets only manifest parts that have none of the wanted chunks, because the walk of a manifest ends at the
   * first part that has one.
   */
  const seen: Seen = new Set()
  const take = (hashes: Uint8Array): void => {
    if (chunks.hasAny(hashes)) throw new GodwitError({ code: 'CANCELLED', what: 'the search in an image' })
  }
  const check = (image: ImageId, next: Done<void>): void => {
    const walked: Done<void> = (outcome) => {
      if (outcome.ok || outcome.failure.code === 'DATA_CORRUPT') return next(ok(undefined))
      if (outcome.failure.code !== 'CANCELLED') return next(outcome)
      manifests.get(image, (manifest) => {
        if (!manifest.ok) return next(manifest)
        found.push({ image, bytes: manifest.value.bytes })
        next(ok(undefined))
      })
    }
    manifests.walk(image, take, walked, seen)
  }
  eachImage(manifests, check, (outcome) => done(outcome.ok ? ok(found) : outcome), without)
}

/**
 * Calls `use` for each image, including images that are stored meanwhile. A new image may have taken over the chunks of
 * an image that is deleted before it is visited.
 */
function eachImage(
  manifests: ManifestStore,
  use: (image: ImageId, next: Done<void>) => void,
  done: Done<void>,
  without: ReadonlySet<ImageId> = new Set(),
): void {
  const visited = new Set(without)
  // An image that was removed since it was listed does not count as visited, because it may be stored again.
  const visit = (image: ImageId, next: Done<void>): void =>
    use(image, (outcome) => {
      const isRemoved = !outcome.ok && outcome.failure.code === 'NOT_FOUND'
      if (!isRemoved) visited.add(image)
      next(isRemoved && !manifests.has(image) ? ok(undefined) : outcome)
    })
  const visitRest = (): void => {
    const images = manifests.list().filter((image) => !visited.has(image))
    if (images.length === 0) return done(ok(undefined))
    inOrder(images, visit, (outcome) => (outcome.ok ? visitRest() : done(outcome)))
  }
  visitRest()
}
