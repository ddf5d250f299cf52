/** Unpacks chunks that the store has verified, for work whose result is verified again. */
import { zstdDecompressSync } from 'node:zlib'
import { GodwitError } from '../../protocols/errors.ts'
import { CHUNK_BYTES, CHUNK_BYTES_MAX } from '../../protocols/limits.ts'
import type { StoredChunk } from './block-work.ts'

/** Decompresses a frame on the calling thread, without checking its hash. Returns `undefined` if the frame is damaged. */
export function unpackChunk(frame: Uint8Array): Uint8Array | undefined {
  try {
    return zstdDecompressSync(frame, { maxOutputLength: CHUNK_BYTES_MAX, chunkSize: CHUNK_BYTES + 64 })
  } catch {
    return undefined
  }
}

/**
 * Unpacks a stored chunk without hashing it.
 * @throws GodwitError CHUNK_CORRUPT
 */
export function storedContent({ id, frame }: StoredChunk): Uint8Array {
  const content = unpackChunk(frame)
  if (content === undefined) throw new GodwitError({ code: 'CHUNK_CORRUPT', chunk: id, from: 'the disk' })
  return content
}
