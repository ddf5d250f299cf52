/**
 * A patch turns a chunk, its *base*, into another of the same length. It is one zstd frame: a bit for each block of 4 KiB, then the
 * blocks whose bit is set. A *chain* is the frame of a whole chunk, followed by patches in the order in which they apply.
 */
import { zstdDecompressSync } from 'node:zlib'
import { free } from '../../protocols/buffers.ts'
import type { ChunkId } from '../../protocols/ids.ts'
import { CHUNK_BYTES, CHUNK_BYTES_MAX } from '../../protocols/limits.ts'
import { chunkIdOf, pack } from './chunk-content.ts'

export type Chain = readonly Uint8Array[]

const BLOCK_BYTES = 4_096

const bitsBytes = ({ length }: Buffer): number => Math.ceil(length / BLOCK_BYTES / 8)

/**
 * The patch from the end of `base` to `frame`; undefined if more than half of the blocks differ, or the lengths.
 * Neither is hashed, which would take half as long again: the caller has them from a store that checks what it reads.
 */
export function patchBetween(base: Chain, frame: Uint8Array): Uint8Array | undefined {
  const [before, after] = [applied(base), applied([frame])]
  try {
    if (before === undefined || before.length !== after?.length) return undefined
    const bits = Buffer.alloc(bitsBytes(after))
    const blocks: Buffer[] = []
    for (let [block, at] = [0, 0]; at < after.length; block++, at += BLOCK_BYTES) {
      const end = Math.min(at + BLOCK_BYTES, after.length)
      if (after.compare(before, at, end, at, end) === 0) continue
      bits[block >> 3] = (bits[block >> 3] as number) | (1 << (block & 7))
      blocks.push(after.subarray(at, end))
    }
    if (blocks.length * BLOCK_BYTES > after.length / 2) return undefined
    return pack(Buffer.concat([bits, ...blocks]))
  } finally {
    for (const content of [before, after]) if (content !== undefined) free(content)
  }
}

/** The content at the end of a chain; undefined unless it matches `id`. */
export function rebuilt(id: ChunkId, chain: Chain): Uint8Array | undefined {
  const content = applied(chain)
  return content && chunkIdOf(content) === id ? content : undefined
}

function applied([whole, ...patches]: Chain): Buffer | undefined {
  const content = whole && unpacked(whole, CHUNK_BYTES + 64)
  if (content === undefined) return undefined
  for (const frame of patches) {
    const patch = unpacked(frame, 4 * BLOCK_BYTES)
    if (patch === undefined) return undefined
    let from = bitsBytes(content)
    for (let [block, at] = [0, 0]; at < content.length && from < patch.length; block++, at += BLOCK_BYTES)
      if (((patch[block >> 3] as number) >> (block & 7)) & 1)
        from += patch.copy(content, at, from, from + BLOCK_BYTES)
  }
  return content
}

function unpacked(frame: Uint8Array, chunkSize: number): Buffer | undefined {
  try {
    return zstdDecompressSync(frame, { maxOutputLength: CHUNK_BYTES_MAX, chunkSize })
  } catch {
    return undefined
  }
}
