/** A fake of the image files that hosts import and export. All hosts see the same files. */
import { type Routine, Runner, waitFor } from '../node/base/routine.ts'
import type { ImageFiles } from '../node/drivers/image-files.ts'
import type { ChunkId, ImageId } from '../protocols/ids.ts'
import { failed, ok } from '../protocols/outcome.ts'
import { chunkAt, chunkCount, chunkLength, type Manifest } from '../storage/images/manifest.ts'
import { chunkIds, type Stores } from './disks.ts'
import type { SimGuestImage } from './guest.ts'
import type { World } from './world.ts'

/** @param files The image files, keyed by path. */
export function simImageFiles(world: World, files: Map<string, SimGuestImage>, stores: Stores): ImageFiles {
  const runner = new Runner(world.clock())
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
      runner.run(storeImage(stores, image), (stored) => {
        if (!stored.ok) return done(stored)
        onProgress(manifest.bytes, manifest.bytes)
        done(ok({ manifest, dataBytes, newBytes: dataBytes, ...kind }))
      })
      return { cancel: () => {} }
    },
    export: ({ image }, { path }, _onProgress, done) => {
      runner.run(readImage(stores, image), (read) =>
        done(read.ok ? ok(void files.set(path, read.value)) : read),
      )
      return { cancel: () => {} }
    },
    verify: (_manifest, _onProgress, done) => {
      world.after(1, () => done(ok({ missing: 0, corrupt: 0 })))
      return { cancel: () => {} }
    },
  }
}

export function* readImage({ chunks, manifests }: Stores, image: ImageId): Routine<SimGuestImage> {
  const manifest = yield* waitFor<Manifest>((done) => manifests.get(image, done))
  const frames = new Map<ChunkId, Uint8Array>()
  for (const id of new Set(chunkIds(manifest)))
    frames.set(id, yield* waitFor<Uint8Array>((done) => chunks.read(id, done)))
  return { manifest, frames }
}

/** Stores an image's chunks and manifest, and returns once they are synced. */
export function* storeImage({ chunks, manifests }: Stores, { frames, manifest }: SimGuestImage): Routine {
  const last = chunkCount(manifest) - 1
  const lengthOf = (id: ChunkId): number =>
    id === chunkAt(manifest, last) ? chunkLength(manifest, last) : manifest.chunkBytes
  const hold = chunks.hold()
  try {
    for (const [id, frame] of frames) yield* waitFor((done) => chunks.write(id, frame, lengthOf(id), done))
    chunks.syncNow()
    yield* waitFor((done) => manifests.put(manifest, done))
  } finally {
    hold.release()
  }
}
