/**
 * Builds the substitute that an export with `--skip-damaged` writes for a damaged chunk: its intact blocks, and zeros
 * for the other blocks.
 */
import type { ChunkId } from '../../../protocols/ids.ts'
import { toPromise } from '../../images/answer-promise.ts'
import type { BlockLists } from '../../images/block-lists.ts'
import { BLOCK_BYTES, blockCount, fingerprintAt, fingerprintsOf } from '../../images/fingerprint.ts'
import type { Extent } from '../../images/image-reader.ts'
import { chunkAt, chunkCount, chunkLength, type Manifest } from '../../images/manifest.ts'
import type { Stores } from '../import/ingest.ts'

type Sources = Stores & { readonly lists: BlockLists }

/**
 * Returns a damaged chunk with its bad blocks zeroed.
 * @param onSkipped Receives each extent of the disk that was zeroed.
 */
export async function soundBlocksOf(
  sources: Sources,
  manifest: Manifest,
  index: number,
  onSkipped: (extent: Extent) => void,
): Promise<Uint8Array> {
  const id = chunkAt(manifest, index) as ChunkId
  const chunkBytes = chunkLength(manifest, index)
  const blocks = Array.from({ length: blockCount(chunkBytes) }, (_, block) => block)
  const remains = await sources.chunks.salvage?.remainsOf(id, chunkBytes)
  const content = new Uint8Array(chunkBytes)
  content.set(remains?.content ?? [])
  const known = await fingerprintsFor(sources, id, index)
  const found = fingerprintsOf(content)
  const wrong = known && blocks.filter((block) => fingerprintAt(known, block) !== fingerprintAt(found, block))
  for (const block of wrong ?? remains?.lost ?? blocks) {
    const start = block * BLOCK_BYTES
    const length = Math.min(BLOCK_BYTES, chunkBytes - start)
    content.fill(0, start, start + length)
    onSkipped({ start: index * manifest.chunkBytes + start, length })
  }
  return content
}

/**
 * Returns the fingerprints of a chunk's blocks, from the block list of any image that has the same chunk at `index`.
 * They show which blocks are wrong, which the chunk's hash cannot.
 */
async function fingerprintsFor(
  sources: Sources,
  id: ChunkId,
  index: number,
): Promise<Uint8Array | undefined> {
  for (const image of sources.lists.list())
    try {
      const listed = await toPromise<Manifest>((done) => sources.manifests.get(image, done))
      if (index >= chunkCount(listed) || chunkAt(listed, index) !== id) continue
      const first = (index * listed.chunkBytes) / BLOCK_BYTES
      const count = blockCount(chunkLength(listed, index))
      return await toPromise<Uint8Array>((done) => sources.lists.read(image, first, count, done))
    } catch {
      // The image was deleted meanwhile, or its list of block fingerprints is damaged too. Another image may have the
      // chunk.
    }
  return undefined
}
