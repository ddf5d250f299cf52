/**
 * Packs chunks into frames, and verifies frames from other peers: a frame's content must match the chunk's id. Memory
 * is bounded whatever the frame contains. A frame is one zstd frame, of any compression level.
 */
import { hash, subtle } from 'node:crypto'
import { promisify } from 'node:util'
import { constants, zstdCompressSync, zstdDecompress, zstdDecompressSync, type ZstdOptions } from 'node:zlib'
import { free, giveBack, lend } from '../../protocols/buffers.ts'
import type { ChunkId } from '../../protocols/ids.ts'
import { GodwitError } from '../../protocols/errors.ts'
import { CHUNK_BYTES_MAX, CHUNK_FRAME_SLACK } from '../../protocols/limits.ts'
import { rawBlocks } from './raw-frame.ts'
import { unpackChunk } from './stored-content.ts'

export const chunkIdOf = (content: Uint8Array): ChunkId => hash('sha256', content)

/**
 * The default zstd level. Level 1 takes three quarters of the time for 3 % more bytes, level 9 four times as long for 4
 * % less (docs/internals/decisions/0014-ingest.md).
 */
export const LEVEL = 3

/** Compresses a chunk into a frame on the calling thread, which takes 0.7 ms for 256 KiB. */
export function pack(content: Uint8Array, level: number = LEVEL): Uint8Array {
  const options: ZstdOptions & { readonly pledgedSrcSize: number } = {
    params: { [constants.ZSTD_c_compressionLevel]: level },
    // This buffer size lets zlib make the whole frame in one call, instead of one call for each 16 KiB.
    chunkSize: content.length + CHUNK_FRAME_SLACK,
    // With the size known zstd is a fifth faster. Node passes the option on, but its types lack it.
    pledgedSrcSize: content.length,
  }
  return zstdCompressSync(content, options)
}

/**
 * Unpacks a frame whose size is unknown, on the calling thread.
 *
 * @throws GodwitError CHUNK_CORRUPT when the content does not match `id`.
 */
export function contentOf({ id, frame }: { readonly id: ChunkId; readonly frame: Uint8Array }): Uint8Array {
  const content = unpackChunk(frame)
  if (content !== undefined && chunkIdOf(content) === id) return content
  throw new GodwitError({ code: 'CHUNK_CORRUPT', chunk: id, from: 'the disk' })
}

/**
 * Unpacks a frame on the calling thread, which takes 0.5 ms for 256 KiB. Returns `undefined` if the content does not
 * match `id`.
 */
export function unpackSync(id: ChunkId, frame: Uint8Array, chunkBytes: number): Uint8Array | undefined {
  if (!fits(frame, chunkBytes)) return undefined
  try {
    const content = zstdDecompressSync(frame, bounded(chunkBytes))
    return content.length === chunkBytes && chunkIdOf(content) === id ? content : undefined
  } catch {
    return undefined
  }
}

/** Does what `unpackSync` does, but unpacks and hashes in libuv's thread pool, where it takes one thread at a time. */
export async function unpack(
  id: ChunkId,
  frame: Uint8Array,
  chunkBytes: number,
): Promise<Uint8Array | undefined> {
  if (!fits(frame, chunkBytes)) return undefined
  const blocks = rawBlocks(frame, chunkBytes)
  const content = blocks
    ? Buffer.concat(blocks)
    : await decompressInPool(frame, bounded(chunkBytes)).catch(() => undefined)
  return content?.length === chunkBytes && (await chunkIdInPool(content)) === id ? content : undefined
}

/** Returns whether the content of a frame matches `id`. The work takes one thread of libuv's pool at a time. */
export async function isFrameOf(id: ChunkId, frame: Uint8Array, chunkBytes: number): Promise<boolean> {
  const blocks = fits(frame, chunkBytes) ? rawBlocks(frame, chunkBytes) : undefined
  if (blocks === undefined) {
    const content = await unpack(id, frame, chunkBytes)
    if (content !== undefined) free(content)
    return content !== undefined
  }
  // Incompressible bytes are stored in the frame as raw blocks, so they need no decoder. The blocks are copied
  // together, because the thread pool hashes only one contiguous buffer.
  const content = lend(chunkBytes)
  let at = 0
  for (const block of blocks) {
    content.set(block, at)
    at += block.length
  }
  const found = await chunkIdInPool(content)
  giveBack(content)
  return found === id
}

const decompressInPool = promisify(zstdDecompress)

/**
 * Hashes a chunk in libuv's thread pool. Without SHA instructions that takes nearly a millisecond, for which the main
 * thread, which renews leases, should not block.
 */
const chunkIdInPool = async (content: Uint8Array): Promise<ChunkId> =>
  Buffer.from(await subtle.digest('SHA-256', content as Uint8Array<ArrayBuffer>)).toString('hex')

const fits = (frame: Uint8Array, chunkBytes: number): boolean =>
  chunkBytes >= 1 && chunkBytes <= CHUNK_BYTES_MAX && frame.length <= chunkBytes + CHUNK_FRAME_SLACK

/**
 * Returns options with which zlib stops at the first byte beyond the chunk's size. The slightly larger buffer saves a
 * second call.
 */
const bounded = (chunkBytes: number): ZstdOptions => ({
  maxOutputLength: chunkBytes,
  chunkSize: chunkBytes + 64,
})
