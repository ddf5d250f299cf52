/** Copies the fingerprints that two images have in common from the block list of one into the draft of the other (block-lists.ts). */
import type { BlockLists, ListDraft } from './block-lists.ts'
import { BLOCK_BYTES, blockCount, FINGERPRINT_BYTES } from './fingerprint.ts'
import { chunkCount, chunkLength, type Manifest, nextReadable, readableChunkAt } from './manifest.ts'

/**
 * The block fingerprints of this many chunks are copied at once, which is about 200 KiB of an image's list of
 * fingerprints.
 */
const COPIED_CHUNKS = 512

type ListCopy = {
  readonly listed: Manifest
  readonly manifest: Manifest
  readonly draft: ListDraft
  /**
   * The copying of block fingerprints calls `pause` between two parts of their list, so that other work can run, and
   * continues when `pause` calls `resume`.
   */
  readonly pause: (resume: () => void) => void
  readonly onCopied?: (index: number) => void
}

/**
 * Copies, from one image's block list into the draft of another image's, the block fingerprints of the chunks that both
 * images have at the same offset. `done` gets false if the list could not be read to its end.
 */
export function copySharedChunks(
  lists: Pick<BlockLists, 'read'>,
  { draft, listed, manifest, onCopied, pause }: ListCopy,
  done: (isComplete: boolean) => void,
): void {
  const blocks = manifest.chunkBytes / BLOCK_BYTES
  const copyFrom = (at: number): void => {
    const first = nextReadable(manifest, at)
    if (first >= chunkCount(manifest)) return done(true)
    const next = (): void => pause(() => copyFrom(first + COPIED_CHUNKS))
    const shared = sharedChunks(manifest, listed, first)
    if (shared.length === 0) return next()
    lists.read(listed.image, first * blocks, COPIED_CHUNKS * blocks, (read) => {
      if (!read.ok) return done(false)
      for (const index of shared) {
        const from = (index - first) * blocks * FINGERPRINT_BYTES
        const length = blockCount(chunkLength(manifest, index)) * FINGERPRINT_BYTES
        draft.set(index, read.value.subarray(from, from + length))
        onCopied?.(index)
      }
      next()
    })
  }
  copyFrom(0)
}

/** Returns the chunks of one manifest part that both images have at the same offset, without those that are zeros. */
function sharedChunks(manifest: Manifest, other: Manifest, first: number): number[] {
  const end = Math.min(first + COPIED_CHUNKS, chunkCount(manifest), chunkCount(other))
  const shared: number[] = []
  for (let index = first; index < end; index++) {
    const id = readableChunkAt(manifest, index)
    if (id !== undefined && id === readableChunkAt(other, index)) shared.push(index)
  }
  return shared
}
