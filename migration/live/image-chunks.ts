/** Reads chunks of the images that a migration stream refers to, for its codecs. */
import { giveBack } from '../../protocols/buffers.ts'
import type { ChunkId, ImageId } from '../../protocols/ids.ts'
import type { Done } from '../../protocols/outcome.ts'
import { all } from '../../protocols/tasks.ts'
import type { ChunkStore, ManifestStore } from '../../storage/images/chunk-store.ts'
import { chunkAt, chunkCount, type Manifest } from '../../storage/images/manifest.ts'
import type { ChunkPlace } from './image-blocks.ts'

export type ImagePorts = {
  readonly chunks: Pick<ChunkStore, 'read'>
  readonly manifests: Pick<ManifestStore, 'get'>
}

/**
 * Reads the stored frames of chunks, in the order of `places`. A frame is empty for a chunk of zeros, and undefined for
 * a chunk that cannot be read.
 */
export type ReadImageChunks = (
  places: readonly ChunkPlace[],
  done: (frames: (Uint8Array | undefined)[]) => void,
) => void

/** Reads the manifests of the images. An entry is undefined if this peer lacks the manifest. */
export function openImages(
  { manifests }: ImagePorts,
  images: readonly ImageId[],
  done: (found: (Manifest | undefined)[]) => void,
): void {
  all(
    images,
    (image, next) => manifests.get(image, (found) => next(found.ok ? found.value : undefined)),
    done,
  )
}

export function chunkReader(
  { chunks }: ImagePorts,
  images: readonly (Manifest | undefined)[],
): ReadImageChunks {
  const read = ({ image, index }: ChunkPlace, next: (frame: Uint8Array | undefined) => void): void => {
    const id = idAt(images[image], index)
    if (id === undefined || id === ZEROS) return next(id === ZEROS ? new Uint8Array(0) : undefined)
    const copy: Done<Uint8Array> = (frame) => {
      if (!frame.ok) return next(undefined)
      // The frame is copied, because the store may keep its buffer and the result is transferred to another thread.
      const own = new Uint8Array(frame.value)
      giveBack(frame.value)
      next(own)
    }
    chunks.read(id, copy, 'any')
  }
  return (places, done) => all(places, read, done)
}

const ZEROS = 'zeros'

/** Returns a chunk's id, or ZEROS. Returns undefined if the image has no such chunk, or its manifest cannot be read. */
function idAt(image: Manifest | undefined, index: number): ChunkId | typeof ZEROS | undefined {
  if (image === undefined || index >= chunkCount(image)) return undefined
  try {
    return chunkAt(image, index) ?? ZEROS
  } catch {
    return undefined
  }
}
