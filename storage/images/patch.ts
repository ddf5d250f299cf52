/**
 * A patch turns a chunk, its *base*, into another of the same length. It is one zstd frame: a bit for each block of 4 KiB, then the
 * blocks whose bit is set. A *chain* is the frame of a whole chunk, followed by patches in the order in which they apply.
 */
import { zstdDecompressSync } from 'node:zlib'
import { free } from '../../protocols/buffers.ts'
import type { ChunkId } from '../../protocols/ids.ts'
import { CHUNK_BYTES, CHUNK_BYTES_MAX } from '../../protocols/limits.ts'
import { isZeros } from '../zeros.ts'
import { chunkIdOf, pack } from './chunk-content.ts'
import type { ChangedExtent, Extent } from './image-reader.ts'

export type Chain = readonly Uint8Array[]

const BLOCK_BYTES = 4_096

const bitsBytes = ({ length }: Buffer): number => Math.ceil(length / BLOCK_BYTES / 8)

/**
 * Returns the patch from the chunk `base` to the chunk in `frame`, or `undefined` if their lengths or too many blocks
 * differ. Frames are not hashed, which would take half as long again. The caller has them from a store that checks what
 * it reads.
 */
export function patchBetween(base: PatchBase, frame: Uint8Array): Uint8Array | undefined {
  const after = applied([frame])
  try {
    return after && patchTo(base, after)
  } finally {
    if (after !== undefined) free(after)
  }
}

/**
 * The base of a new patch. `id` is given if the frames from which the base is rebuilt (`chain`) have no checksums. No
 * patch is then made unless the content matches `id`.
 */
export type PatchBase = { readonly chain: Chain; readonly id?: ChunkId | undefined }

/**
 * Returns the patch from a base to the uncompressed `content`, or `undefined` if their lengths or too many blocks
 * differ.
 */
export function patchTo({ chain, id }: PatchBase, content: Uint8Array): Uint8Array | undefined {
  const before = applied(chain)
  const after = Buffer.from(content.buffer, content.byteOffset, content.length)
  try {
    if (before?.length !== after.length) return undefined
    const differs = (at: number, end: number): boolean => after.compare(before, at, end, at, end) !== 0
    const patch = patchOf(after, differs, after.length / 2)
    return patch && (id === undefined || chunkIdOf(before) === id) ? patch : undefined
  } finally {
    if (before !== undefined) free(before)
  }
}

/**
 * Returns one patch with the same effect as applying `patches` in order, or `undefined` if more than half of the blocks
 * change.
 */
export function joinedPatches(patches: readonly Uint8Array[], chunkBytes: number): Uint8Array | undefined {
  const content = Buffer.alloc(chunkBytes)
  const changed = new Set<number>()
  if (!patches.every((frame) => applyPatch(frame, content, (at) => changed.add(at)))) return undefined
  return patchOf(content, (at) => changed.has(at), chunkBytes / 2)
}

/** Returns a patch that overwrites the extents `runs` (from `differingRuns`) of a chunk with those of `content`. */
export function patchOfRuns(content: Buffer, runs: readonly Extent[]): Uint8Array {
  const has = (at: number): boolean => runs.some(({ length, start }) => at >= start && at < start + length)
  return patchOf(content, has, Infinity) as Uint8Array
}

function patchOf(
  content: Buffer,
  has: (at: number, end: number) => boolean,
  bytesMax: number,
): Uint8Array | undefined {
  const bits = Buffer.alloc(bitsBytes(content))
  const blocks: Buffer[] = []
  for (let block = 0, at = 0; at < content.length; block++, at += BLOCK_BYTES) {
    const end = Math.min(at + BLOCK_BYTES, content.length)
    if (!has(at, end)) continue
    bits[block >> 3] = (bits[block >> 3] as number) | (1 << (block & 7))
    blocks.push(content.subarray(at, end))
  }
  if (blocks.length * BLOCK_BYTES > bytesMax) return undefined
  const plain = Buffer.concat([bits, ...blocks])
  const frame = pack(plain)
  free(plain)
  return frame
}

/**
 * Returns the runs of blocks in which two buffers of equal length differ. `isZeros` marks a run that is all zeros in
 * `after`.
 */
export function differingRuns(before: Buffer, after: Buffer): ChangedExtent[] {
  const runs: ChangedExtent[] = []
  for (let start = 0; start < after.length; start += BLOCK_BYTES) {
    const end = Math.min(start + BLOCK_BYTES, after.length)
    if (after.compare(before, start, end, start, end) === 0) continue
    const zeros = isZeros(after, start, end) || undefined
    const last = runs.at(-1)
    if (last !== undefined && last.isZeros === zeros && last.start + last.length === start)
      runs[runs.length - 1] = { ...last, length: end - last.start }
    else runs.push({ start, length: end - start, ...(zeros && { isZeros: zeros }) })
  }
  return runs
}

/**
 * Rebuilds a chunk from `chain`, which is a whole chunk followed by the patches to apply to it. Returns `undefined`
 * unless the resulting content matches `id`.
 */
export function rebuilt(id: ChunkId, chain: Chain): Uint8Array | undefined {
  const content = applied(chain)
  return content && chunkIdOf(content) === id ? content : undefined
}

function applied([whole, ...patches]: Chain): Buffer | undefined {
  const content = whole && unpacked(whole, CHUNK_BYTES + 64)
  return content && patches.every((frame) => applyPatch(frame, content)) ? content : undefined
}

/** Applies a patch to `content` in place. Returns false if the frame cannot be decompressed. */
export function applyPatch(frame: Uint8Array, content: Buffer, onBlock?: (at: number) => void): boolean {
  const patch = unpacked(frame, 4 * BLOCK_BYTES)
  if (patch === undefined) return false
  let from = bitsBytes(content)
  for (let block = 0, at = 0; at < content.length && from < patch.length; block++, at += BLOCK_BYTES) {
    if ((((patch[block >> 3] as number) >> (block & 7)) & 1) === 0) continue
    from += patch.copy(content, at, from, from + BLOCK_BYTES)
    onBlock?.(at)
  }
  return true
}

function unpacked(frame: Uint8Array, chunkSize: number): Buffer | undefined {
  try {
    return zstdDecompressSync(frame, { maxOutputLength: CHUNK_BYTES_MAX, chunkSize })
  } catch {
    return undefined
  }
}

/**
 * Copies the frames of a chain into one buffer that can be transferred to a worker. Posting the frames directly would
 * copy the whole underlying buffer of each.
 */
export function movable(frames: Chain): { chain: Chain; transfer: ArrayBuffer[] } {
  const room = Buffer.allocUnsafeSlow(frames.reduce((sum, { length }) => sum + length, 0))
  let at = 0
  const copy = (frame: Uint8Array): Uint8Array => {
    room.set(frame, at)
    return room.subarray(at, (at += frame.length))
  }
  return { chain: frames.map(copy), transfer: [room.buffer] }
}
