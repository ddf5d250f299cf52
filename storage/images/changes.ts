/**
 * Compares two images of one size by their trees (merkle.ts), so that the work is proportional to the difference.
 *
 * Between peers a *sum* of 4 bytes stands for a leaf or for a *slice*, which is 8 hashes of a part. Sums only guide the
 * transfer: the image's name verifies the result.
 */
import { crc32 } from 'node:zlib'
import { MANIFEST_SLICE_CHUNKS } from '../../protocols/limits.ts'
import type { Manifest } from './manifest.ts'
import {
  chunkCount,
  type DiskSize,
  GROUP_CHUNKS,
  GROUP_PARTS,
  HASH_BYTES,
  PART_BYTES,
  PART_CHUNKS,
} from './merkle.ts'
import { isZeroHash } from './runs.ts'

export const SUM_BYTES = 4
export const SLICE_BYTES = MANIFEST_SLICE_CHUNKS * HASH_BYTES
export const PART_SLICES = PART_CHUNKS / MANIFEST_SLICE_CHUNKS

export const isSameSize = (one: DiskSize, other: DiskSize): boolean =>
  one.bytes === other.bytes && one.chunkBytes === other.chunkBytes

/** Returns whether item `at` is the same in two lists whose items have `bytes` bytes. */
export const isSameAt = (one: Uint8Array, other: Uint8Array, at: number, bytes = HASH_BYTES): boolean =>
  Buffer.compare(one.subarray(at * bytes, (at + 1) * bytes), other.subarray(at * bytes, (at + 1) * bytes)) ===
  0

/**
 * Buffers for copies of manifest pages, because a page of one image is valid only until a page of the other image is
 * read.
 */
const LEAVES = Buffer.alloc(PART_BYTES)
const PART = Buffer.alloc(PART_BYTES)

/** Returns the non-zero chunks of a group that differ from those of `earlier`. Throws as `Hashes.part` does. */
export function changedIn({ hashes }: Manifest, earlier: Manifest, group: number): number[] {
  if (isSameAt(hashes.tops, earlier.hashes.tops, group)) return []
  earlier.hashes.leaves(group).copy(LEAVES)
  const changed: number[] = []
  for (const inGroup of differentIn(hashes.leaves(group), LEAVES)) {
    const part = group * GROUP_PARTS + inGroup
    earlier.hashes.part(part).copy(PART)
    const page = hashes.part(part)
    for (const at of differentIn(page, PART))
      if (!isZeroHash(page, at * HASH_BYTES)) changed.push(part * PART_CHUNKS + at)
  }
  return changed
}

function differentIn(page: Buffer, other: Buffer): number[] {
  const different: number[] = []
  for (let at = 0; at < page.length; at += HASH_BYTES)
    if (page.compare(other, at, at + HASH_BYTES, at, at + HASH_BYTES) !== 0) different.push(at / HASH_BYTES)
  return different
}

/**
 * Returns the first four bytes of each Merkle leaf in one group of a manifest's chunk hashes. Throws as `Hashes.part`
 * does.
 */
export function leafSums({ hashes }: Manifest, group: number): Buffer {
  const leaves = hashes.leaves(group)
  const sums = Buffer.alloc((leaves.length / HASH_BYTES) * SUM_BYTES)
  for (let at = 0; at * HASH_BYTES < leaves.length; at++)
    sums.writeUInt32BE(leaves.readUInt32BE(at * HASH_BYTES), at * SUM_BYTES)
  return sums
}

/**
 * Returns the CRC-32 of each of the PART_SLICES slices (8 chunk hashes each) of a manifest part, with 0 for slices
 * beyond the end of the image.
 */
export function sliceSums(page: Uint8Array): Buffer {
  const sums = Buffer.alloc(PART_SLICES * SUM_BYTES)
  for (let at = 0; at * SLICE_BYTES < page.length; at++)
    sums.writeUInt32BE(crc32(page.subarray(at * SLICE_BYTES, (at + 1) * SLICE_BYTES)), at * SUM_BYTES)
  return sums
}

/**
 * Returns the first chunk and the number of chunks of a slice (8 chunk hashes) of a manifest group, without chunks
 * beyond the end of the image.
 */
export function sliceAt(size: DiskSize, group: number, slice: number): { first: number; chunks: number } {
  const first = group * GROUP_CHUNKS + slice * MANIFEST_SLICE_CHUNKS
  return { first, chunks: Math.max(0, Math.min(MANIFEST_SLICE_CHUNKS, chunkCount(size) - first)) }
}
