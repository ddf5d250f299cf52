/**
 * Reads the chunk names in all manifests: to mark them before a collection (chunk-store.ts), and to find the images of
 * lost chunks.
 */
import type { ImageId } from '../../protocols/ids.ts'
import { ok, type Done } from '../../protocols/outcome.ts'
import { inOrder } from '../../protocols/tasks.ts'
import { ChunkNames } from './chunk-names.ts'
import type { ManifestStore } from './chunk-store.ts'
import type { Manifest } from './manifest.ts'

/**
 * Collects the names of all chunks in use, except those of the images in `without`. Holds one part of a manifest in
 * memory. Fails if a manifest cannot be read, because its chunks must not be collected as garbage.
 */
export function markChunks(
  manifests: ManifestStore,
  done: Done<ChunkNames>,
  without: ReadonlySet<ImageId> = new Set(),
): void {
  const marked = new ChunkNames()
  eachImage(
    manifests,
    (image, next) => manifests.walk(image, (hashes) => marked.addHashes(hashes), next),
    (outcome) => done(outcome.ok ? ok(marked) : outcome),
    without,
  )
}

/** Images that contain one of these chunks. Skips manifests that are damaged. */
export function imagesWith(
  chunks: ChunkNames,
  manifests: ManifestStore,
  done: Done<Pick<Manifest, 'image' | 'bytes'>[]>,
): void {
  const found: Pick<Manifest, 'image' | 'bytes'>[] = []
  const check = (image: ImageId, next: Done<void>): void => {
    let names = false
    const take = (hashes: Uint8Array): void => {
      names ||= chunks.hasAny(hashes)
    }
    manifests.walk(image, take, (walked) => {
      if (!walked.ok && walked.failure.code === 'DATA_CORRUPT') return next(ok(undefined))
      if (!walked.ok || !names) return next(walked)
      manifests.get(image, (manifest) => {
        if (!manifest.ok) return next(manifest)
        found.push({ image, bytes: manifest.value.bytes })
        next(ok(undefined))
      })
    })
  }
  eachImage(manifests, check, (outcome) => done(outcome.ok ? ok(found) : outcome))
}

function eachImage(
  manifests: ManifestStore,
  use: (image: ImageId, next: Done<void>) => void,
  done: Done<void>,
  without: ReadonlySet<ImageId> = new Set(),
): void {
  const images = manifests.list().filter((image) => !without.has(image))
  // An image may have been removed since it was listed.
  const visit = (image: ImageId, next: Done<void>): void =>
    use(image, (outcome) =>
      next(!outcome.ok && outcome.failure.code === 'NOT_FOUND' ? ok(undefined) : outcome),
    )
  inOrder(images, visit, (outcome) => done(outcome.ok ? ok(undefined) : outcome))
}
