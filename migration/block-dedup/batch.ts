/**
 * Groups chunks whose missing blocks are compressed together, and chooses the dictionary of each batch.
 *
 * Chunks stay in the order of the image, because related files lie together. The dictionary consists of chunks of the
 * bases: those from which blocks of the batch are copied (around an unchanged block lies the older version of what
 * surrounds it now), and the chunk at the same index of the most similar base (which holds what was overwritten in
 * place). Chunks with the most such blocks are chosen.
 */
import {
  BATCH_BYTES_MAX,
  BATCH_CHUNKS_MAX,
  DICTIONARY_BYTES_MAX,
  DICTIONARY_CHUNKS_MAX,
} from '../../protocols/limits.ts'
import { BLOCK_BYTES } from '../../storage/images/fingerprint.ts'
import { literalBytes } from './delta.ts'
import type { Plan } from './wanted-blocks.ts'

export type Planned = { readonly index: number; readonly chunkBytes: number; readonly plan: Plan }

/** A chunk of a similar local image (a base), by its index in that image. */
export type BaseChunk = { readonly base: number; readonly index: number }

export type Batch = {
  readonly chunks: readonly Planned[]
  /** Size of the missing blocks of all chunks. */
  readonly literalBytes: number
}

/**
 * Returns the size of batches while this many downloads run. The decoder of a batch holds all of it in memory until its last
 * part has arrived, so more than two downloads share the memory of two. A quarter of the full size costs a tenth more bytes.
 */
export const batchBytesAmong = (downloads: number): number =>
  BATCH_BYTES_MAX * Math.max(1 / 4, Math.min(1, 2 / downloads))

/**
 * Groups the chunks into batches, in order. Chunks without missing blocks are in no batch. A chunk that is larger than
 * `batchBytes` gets a batch of its own.
 */
export function batchesOf(chunks: readonly Planned[], batchBytes = BATCH_BYTES_MAX): Batch[] {
  const batches: Batch[] = []
  let open: Planned[] = []
  let bytes = 0
  const close = (): void => {
    if (open.length > 0) batches.push({ chunks: open, literalBytes: bytes })
    open = []
    bytes = 0
  }
  for (const chunk of chunks) {
    const more = literalBytes(chunk.plan.lacking, chunk.chunkBytes)
    if (more === 0) continue
    if (bytes + more > batchBytes || open.length === BATCH_CHUNKS_MAX) close()
    open.push(chunk)
    bytes += more
  }
  close()
  return batches
}

/** Chooses the dictionary of a batch. The best chunk comes last, because zstd refers to nearer content with fewer bits. */
export function dictionaryOf(
  { chunks }: Batch,
  bases: {
    /**
     * Returns the number of blocks in one chunk of a base, which is a local image that resembles the image being
     * downloaded.
     */
    blocksOfChunk(base: number): number
    /**
     * Returns the chunk at the same index of the most similar local image, or undefined if that chunk does not exist or
     * is all zeros.
     */
    sameIndex(index: number): BaseChunk | undefined
  },
): BaseChunk[] {
  const votes = new Map<string, { readonly chunk: BaseChunk; count: number }>()
  const vote = (chunk: BaseChunk, count: number): void => {
    const key = `${chunk.base}/${chunk.index}`
    const row = votes.get(key) ?? { chunk, count: 0 }
    row.count += count
    votes.set(key, row)
  }
  for (const { index, chunkBytes, plan } of chunks) {
    const missingBlocks = literalBytes(plan.lacking, chunkBytes) / BLOCK_BYTES
    const same = bases.sameIndex(index)
    if (same !== undefined) vote(same, missingBlocks)
    for (const { base, place } of plan.copies)
      vote({ base, index: Math.floor(place / bases.blocksOfChunk(base)) }, Math.min(missingBlocks, 1))
  }
  const dictionary: BaseChunk[] = []
  let bytes = 0
  for (const { chunk } of [...votes.values()].sort((a, b) => a.count - b.count).reverse()) {
    bytes += bases.blocksOfChunk(chunk.base) * BLOCK_BYTES
    if (dictionary.length === DICTIONARY_CHUNKS_MAX || bytes > DICTIONARY_BYTES_MAX) break
    dictionary.unshift(chunk)
  }
  return dictionary
}
