/**
 * Port: CPU work on blocks, away from the main thread where that is possible. Implemented by
 * storage/files/workers/block-work.ts.
 *
 * Chunks are given as the store has read them. The store verified each against its id when it was written, and notices
 * a change on disk. So only `seal` hashes a chunk, which is also the only way from here into a store. A frame that
 * cannot be unpacked fails with CHUNK_CORRUPT. The caller must not use buffers of contents and literals after the call.
 */
import type { ChunkId } from '../../protocols/ids.ts'
import type { Done } from '../../protocols/outcome.ts'

export type StoredChunk = { readonly id: ChunkId; readonly frame: Uint8Array }

export type BlockWork = {
  unpack(chunk: StoredChunk, done: Done<Uint8Array>): void
  /** Computes the fingerprints of the chunk's blocks, in order (fingerprint.ts). */
  fingerprints(chunk: StoredChunk, done: Done<Uint8Array>): void
  /** Compresses a chunk for the store. The result is `undefined` if the content does not match `id`. */
  seal(id: ChunkId, content: Uint8Array, done: Done<Uint8Array | undefined>): void
  /** Compresses the blocks that a downloader lacks, at most BATCH_BYTES_MAX, into a delta (delta.ts). */
  encodeDelta(pressed: DeltaInput, done: Done<Uint8Array>): void
  /** Returns a streaming decoder for a delta that unpacks to `bytes`, which is at most BATCH_BYTES_MAX. */
  decodeDelta(bytes: number, dictionary: readonly StoredChunk[]): DeltaDecoder
}

export type DeltaInput = {
  readonly literals: Uint8Array
  readonly level: number
  readonly dictionary: readonly StoredChunk[]
}

export type DeltaDecoder = {
  /**
   * Decompresses the next part of the frame, and returns the content that this part yields. Make one call at a time,
   * and set `last` for the final part. Fails with FRAME_INVALID if the frame is not a delta, or unpacks to another size
   * than `bytes`.
   */
  feed(part: Uint8Array, last: boolean, done: Done<Uint8Array>): void
  /** Stops the decoder. A pending `feed` gets no answer. */
  close(): void
}
