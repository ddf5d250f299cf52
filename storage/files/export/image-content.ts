/** Reads any part of an image from the chunk store. */
import { GodwitError } from '../../../protocols/errors.ts'
import type { ImageId } from '../../../protocols/ids.ts'
import { toPromise } from '../../images/answer-promise.ts'
import { contentOf } from '../../images/chunk-content.ts'
import type { ChunkStore, ManifestStore } from '../../images/chunk-store.ts'
import { chunkAt, chunkCount, type Manifest } from '../../images/manifest.ts'

export type ImageContent = {
  readonly bytes: number
  /** Reads a range of the image. Bytes beyond the image's end read as zeros. */
  read(position: number, length: number): Promise<Buffer>
}

/** The size of the chunk cache, which is needed because file systems read a chunk in many small parts. */
const CACHED_CHUNKS_MAX = 32

/** Opens an image for reading. The caller must keep the image from being deleted meanwhile. */
export async function openContent(
  { chunks, manifests }: { readonly chunks: ChunkStore; readonly manifests: ManifestStore },
  image: ImageId,
): Promise<ImageContent> {
  const manifest = await toPromise<Manifest>((done) => manifests.get(image, done))
  const { bytes, chunkBytes } = manifest
  const cache = new Map<number, Uint8Array>()
  const chunk = async (index: number): Promise<Uint8Array | undefined> => {
    const id = index < chunkCount(manifest) ? chunkAt(manifest, index) : undefined
    if (id === undefined || cache.has(index)) return cache.get(index)
    const frame = await toPromise<Uint8Array>((done) => chunks.read(id, done, 'any')).catch(
      (error: unknown) => {
        const isMissing = error instanceof GodwitError && error.failure.code === 'CHUNK_MISSING'
        throw isMissing ? new GodwitError({ code: 'CHUNK_MISSING', image, chunks: 1 }) : error
      },
    )
    const content = contentOf({ id, frame })
    if (cache.size >= CACHED_CHUNKS_MAX) cache.delete(cache.keys().next().value as number)
    cache.set(index, content)
    return content
  }
  const read = async (position: number, length: number): Promise<Buffer> => {
    const part = Buffer.alloc(length)
    for (let at = 0; at < length;) {
      const index = Math.floor((position + at) / chunkBytes)
      const start = (position + at) % chunkBytes
      const count = Math.min(length - at, chunkBytes - start)
      const content = await chunk(index)
      if (content !== undefined) part.set(content.subarray(start, start + count), at)
      at += count
    }
    return part
  }
  return { bytes, read }
}
