/** Twin of the image files that hosts import and export. All hosts see the same files. */
import type { ImageFiles } from '../node/drivers/image-files.ts'
import type { ChunkId, ImageId } from '../protocols/ids.ts'
import { type Done, failed, ok } from '../protocols/outcome.ts'
import { inOrder } from '../protocols/tasks.ts'
import { chunkAt, chunkCount, chunkLength } from '../storage/images/manifest.ts'
import { chunkIds, type Stores } from './disks.ts'
import type { SimGuestImage } from './guest.ts'
import type { World } from './world.ts'

/** @param files By path. */
export function simImageFiles(world: World, files: Map<string, SimGuestImage>, stores: Stores): ImageFiles {
  return {
    import: (path, _format, onProgress, done, terms) => {
      const image = files.get(path)
      if (image === undefined) {
        world.after(1, () => done(failed({ code: 'IMAGE_INVALID', path, why: 'no such file' })))
        return { cancel: () => {} }
      }
      const { manifest, frames } = image
      const kind = terms?.container && { container: { arch: terms.container.arch ?? 'x86-64' } }
      const dataBytes = frames.size * manifest.chunkBytes
      storeImage(stores, image, (stored) => {
        if (!stored.ok) return done(stored)
        onProgress(manifest.bytes, manifest.bytes)
        done(ok({ manifest, dataBytes, newBytes: dataBytes, ...kind }))
      })
      return { cancel: () => {} }
    },
    export: ({ image }, { path }, _onProgress, done) => {
      readImage(stores, image, (read) => done(read.ok ? ok(void files.set(path, read.value)) : read))
      return { cancel: () => {} }
    },
    verify: (_manifest, _onProgress, done) => {
      world.after(1, () => done(ok({ missing: 0, corrupt: 0 })))
      return { cancel: () => {} }
    },
  }
}

export function readImage({ chunks, manifests }: Stores, image: ImageId, done: Done<SimGuestImage>): void {
  manifests.get(image, (manifest) => {
    if (!manifest.ok) return done(manifest)
    inOrder<ChunkId, [ChunkId, Uint8Array]>(
      new Set(chunkIds(manifest.value)),
      (id, next) => chunks.read(id, (frame) => next(frame.ok ? ok([id, frame.value]) : frame)),
      (frames) => done(frames.ok ? ok({ manifest: manifest.value, frames: new Map(frames.value) }) : frames),
    )
  })
}

/** Done when the image is synced. */
export function storeImage(
  { chunks, manifests }: Stores,
  { frames, manifest }: SimGuestImage,
  done: Done<void>,
): void {
  const last = chunkCount(manifest) - 1
  const lengthOf = (id: ChunkId): number =>
    id === chunkAt(manifest, last) ? chunkLength(manifest, last) : manifest.chunkBytes
  const hold = chunks.hold()
  const end: Done<void> = (outcome) => {
    hold.release()
    done(outcome)
  }
  inOrder(
    frames,
    ([id, frame], next) => chunks.write(id, frame, lengthOf(id), next),
    (written) => {
      if (!written.ok) return end(written)
      chunks.syncNow()
      manifests.put(manifest, end)
    },
  )
}
