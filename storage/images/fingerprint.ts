/**
 * Fingerprints of a disk's blocks, by which the same content is found at another offset of another disk.
 *
 * A fingerprint is the first 48 bits of a block's SHA-256, or zero for a block of zeros. 48 bits fit a number exactly,
 * and suffice: between 100 GiB of new and 100 GiB of known blocks, two or three match by chance. Such a match does no
 * harm, whether by chance or by attack, because each chunk is verified by its own SHA-256: it costs a second request.
 *
 * A list has 6 bytes for each block, big-endian, in the order of the blocks, on disk, on the wire and in memory (1.5
 * MiB for each GiB of content).
 */
import { hash } from 'node:crypto'
import { isZeros } from '../zeros.ts'
import type { Extent } from './image-reader.ts'

/**
 * The size of a block. File systems align data to 4 KiB, so the same file on another disk is shifted by a multiple of
 * this size.
 */
export const BLOCK_BYTES = 4_096
export const FINGERPRINT_BYTES = 6

/** Returns the number of blocks in `bytes` bytes, counting a short last block. */
export const blockCount = (bytes: number): number => Math.ceil(bytes / BLOCK_BYTES)

/** Returns the numbers of the blocks that these extents touch. */
export function blocksIn(extents: readonly Extent[]): number[] {
  const blocks = new Set<number>()
  for (const { length, start } of extents)
    for (let block = Math.floor(start / BLOCK_BYTES); block < blockCount(start + length); block++)
      blocks.add(block)
  return [...blocks]
}

/** Computes the fingerprint of each block on the calling thread, which takes 0.7 ms for each MiB that is not zeros. */
export function fingerprintsOf(content: Uint8Array): Uint8Array {
  const bytes = Buffer.from(content.buffer, content.byteOffset, content.length)
  const list = Buffer.alloc(blockCount(bytes.length) * FINGERPRINT_BYTES)
  for (let from = 0, at = 0; from < bytes.length; from += BLOCK_BYTES, at += FINGERPRINT_BYTES) {
    const block = bytes.subarray(from, from + BLOCK_BYTES)
    if (isZeros(block)) continue
    // The digest is requested as a binary string, which needs no buffer for each block and is a quarter faster.
    list.write(hash('sha256', block, 'binary'), at, FINGERPRINT_BYTES, 'binary')
    // Zero means a block of zeros, so the one block in 2^48 that hashes to zero gets the fingerprint 1.
    if (fingerprintAt(list, at / FINGERPRINT_BYTES) === 0) list[at + FINGERPRINT_BYTES - 1] = 1
  }
  return list
}

/** Returns the fingerprint of block `index`, an integer below 2^48. */
export function fingerprintAt(list: Uint8Array, index: number): number {
  const at = index * FINGERPRINT_BYTES
  const high = ((list[at] as number) << 8) | (list[at + 1] as number)
  const low =
    ((list[at + 2] as number) << 24) |
    ((list[at + 3] as number) << 16) |
    ((list[at + 4] as number) << 8) |
    (list[at + 5] as number)
  return high * 2 ** 32 + (low >>> 0)
}

/** Writes the fingerprint of block `index`. */
export function setFingerprint(list: Uint8Array, index: number, fingerprint: number): void {
  const at = index * FINGERPRINT_BYTES
  const high = Math.floor(fingerprint / 2 ** 32)
  const low = fingerprint >>> 0
  list[at] = high >>> 8
  list[at + 1] = high & 0xff
  list[at + 2] = low >>> 24
  list[at + 3] = (low >>> 16) & 0xff
  list[at + 4] = (low >>> 8) & 0xff
  list[at + 5] = low & 0xff
}
