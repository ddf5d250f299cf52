/**
 * Port: CPU work on blocks, away from the main thread where that is possible. Implemented by
 * storage/files/workers/block-work.ts.
 *
 * Chunks are given as the store has read them. It verified each against its id when it was written, and notices a change on
 * disk. So only `seal` hashes a chunk, which is also the only way from here into a store. A frame that cannot be unpacked
 * fails with CHUNK_CORRUPT. The caller must not use buffers of contents and literals after the call.
 */
import type { ChunkId } from '../../protocols/ids.ts'
import type { Done } from '../../protocols/outcome.ts'

export type StoredChunk = { readonly id: ChunkId; readonly frame: Uint8Array }

export type BlockWork = {
  unpack(chunk: StoredChunk, done: Done<Uint8Array>): void
  /** Fingerprints of the chunk's blocks, in order (fingerprint.ts). */
  fingerprints(chunk: StoredChunk, done: Done<Uint8Array>): void
  /** Packs a chunk for the store; undefined when the content does not match `id`. */
  seal(id: ChunkId, content: Uint8Array, done: Done<Uint8Array | undefined>): void
  /** Makes a delta of the literals (delta.ts), of at most BATCH_BYTES_MAX. */
  encodeDelta(pressed: DeltaInput, done: Done<Uint8Array>): void
  /** Unpacks a delta of `bytes` as it arrives, of at most BATCH_BYTES_MAX. */
  decodeDelta(bytes: number, dictionary: readonly StoredChunk[]): DeltaDecoder
}

export type DeltaInput = {
  readonly literals: Uint8Array
  readonly level: number
  readonly dictionary: readonly StoredChunk[]
}

export type DeltaDecoder = {
  /**
   * Unpacks the next part of the frame; one call at a time. `last`: the frame ends with it. Answers with the content so
   * far. FRAME_INVALID when it is no delta, or unpacks to another size than `bytes`.
   */
  feed(part: Uint8Array, last: boolean, done: Done<Uint8Array>): void
  /** No answer follows. */
  close(): void
}
