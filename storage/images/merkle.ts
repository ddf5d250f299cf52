/**
 * The Merkle tree whose root names an image. It is built so that a large manifest can be read, sent and verified with
 * the hashes of one part in memory.
 *
 *   part  = hashes of PART_CHUNKS chunks in order, the last part of what is left (at least one chunk)
 *   leaf  = SHA-256(0x00, part)
 *   node  = SHA-256(0x01, left, right); an odd last one is passed up as it is
 *   group = 256 leaves in order; its top is the node over them, eight levels up
 *   image = SHA-256(0x02, 'godwit image 1', u32 chunkBytes, u64 bytes, the node over all tops)
 *
 * Numbers are big-endian. Size and chunk size determine the shape of the tree, so no other tree has the same root.
 * Because 256 is a power of two, hashing group by group gives the same nodes as hashing level by level.
 */
import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import type { ImageId } from '../../protocols/ids.ts'
import { MANIFEST_GROUP_CHUNKS } from '../../protocols/limits.ts'

export const HASH_BYTES = 32
/**
 * The number of chunk hashes under one leaf. They take 8 KiB, the smallest part that can be verified alone. One leaf
 * for each chunk would take a hundred times as much hashing (seconds of the main thread for a terabyte instead of 0.3
 * s), to verify parts that are never sent alone.
 */
export const PART_CHUNKS = 256
export const PART_BYTES = PART_CHUNKS * HASH_BYTES
/**
 * A manifest part (the chunk hashes under one leaf) with only zero hashes. The buffer is shared, and must not be
 * modified.
 */
export const ZERO_PART = Buffer.alloc(PART_BYTES)
export const GROUP_PARTS = 256
/**
 * The number of chunks in one group, which has 2 MiB of hashes and covers 16 GiB of an image. The groups' top nodes
 * take 2 KiB for a terabyte.
 */
export const GROUP_CHUNKS = MANIFEST_GROUP_CHUNKS
assert(GROUP_CHUNKS === GROUP_PARTS * PART_CHUNKS)

/** The sizes of a disk and its chunks, which determine the shape of its Merkle tree. */
export type DiskSize = {
  /** The size of the disk in bytes. Its last chunk may be short. */
  readonly bytes: number
  /** The size of a chunk: a power of two in CHUNK_BYTES_MIN..CHUNK_BYTES_MAX. */
  readonly chunkBytes: number
}

/** The upper part of an image's Merkle tree, with which any group of its hashes can be verified. */
export type Tree = DiskSize & {
  readonly image: ImageId
  /** The top Merkle node of each group of chunk hashes, 32 bytes each. */
  readonly tops: Uint8Array
}

export const chunkCount = ({ bytes, chunkBytes }: DiskSize): number => Math.ceil(bytes / chunkBytes)
export const partCount = (size: DiskSize): number => Math.ceil(chunkCount(size) / PART_CHUNKS)
export const groupCount = (size: DiskSize): number => Math.ceil(chunkCount(size) / GROUP_CHUNKS)
/** Returns the number of chunks in the manifest's group of hashes with the index `group`. */
export const groupChunks = (size: DiskSize, group: number): number =>
  Math.min(GROUP_CHUNKS, chunkCount(size) - group * GROUP_CHUNKS)

/**
 * Returns the number of chunks in a part of an image's manifest. A part is the run of chunk hashes under one Merkle
 * leaf.
 */
export const partChunks = (size: DiskSize, part: number): number =>
  Math.min(PART_CHUNKS, chunkCount(size) - part * PART_CHUNKS)

/** Returns the Merkle leaves of a manifest's group of chunk hashes that has only zeros, without hashing 2 MiB. */
export function zeroLeaves(size: DiskSize, group: number): Buffer {
  const parts = Math.ceil(groupChunks(size, group) / PART_CHUNKS)
  const leaves = Buffer.alloc(parts * HASH_BYTES, leafOf(ZERO_PART))
  const last = Buffer.alloc(partChunks(size, group * GROUP_PARTS + parts - 1) * HASH_BYTES)
  leaves.set(leafOf(last), leaves.length - HASH_BYTES)
  return leaves
}

let topOfZeros: Uint8Array | undefined

export const zeroTop = (size: DiskSize, group: number): Uint8Array =>
  groupChunks(size, group) === GROUP_CHUNKS
    ? (topOfZeros ??= nodeOver(zeroLeaves(size, group)))
    : nodeOver(zeroLeaves(size, group))

export function leafOf(part: Uint8Array): Uint8Array {
  LEAF.set(part, 1)
  return hash('sha256', LEAF.subarray(0, 1 + part.length), 'buffer')
}

/** The reused buffer for a leaf's input. Otherwise a terabyte would allocate 16,384 buffers of 8 KiB outside the heap. */
const LEAF = Buffer.alloc(1 + PART_BYTES)

/** Returns the concatenated Merkle leaves over one group of an image's chunk hashes. */
export function leavesOf(hashes: Uint8Array): Buffer {
  const leaves: Uint8Array[] = []
  for (let at = 0; at < hashes.length; at += PART_BYTES)
    leaves.push(leafOf(hashes.subarray(at, at + PART_BYTES)))
  return Buffer.concat(leaves)
}

/**
 * Returns the Merkle root of concatenated 32-byte digests: the leaves of a group, or the top nodes of an image's
 * groups.
 */
export function nodeOver(digests: Uint8Array): Uint8Array {
  let level: Uint8Array[] = []
  for (let at = 0; at < digests.length; at += HASH_BYTES) level.push(digests.subarray(at, at + HASH_BYTES))
  while (level.length > 1) {
    const above: Uint8Array[] = []
    for (let at = 0; at < level.length; at += 2) {
      const left = level[at] as Uint8Array
      const right = level[at + 1]
      above.push(right === undefined ? left : digest(1, left, right))
    }
    level = above
  }
  return level[0] as Uint8Array
}

export function imageOf({ bytes, chunkBytes }: DiskSize, tops: Uint8Array): ImageId {
  const head = Buffer.alloc(14 + 4 + 8)
  head.write('godwit image 1')
  head.writeUInt32BE(chunkBytes, 14)
  head.writeBigUInt64BE(BigInt(bytes), 18)
  return Buffer.from(digest(2, head, nodeOver(tops))).toString('hex')
}

/** Returns whether a manifest's Merkle tree matches its image id. The caller must have checked the tree's size. */
export const isTree = (tree: Tree): boolean =>
  tree.tops.length === groupCount(tree) * HASH_BYTES && imageOf(tree, tree.tops) === tree.image

/** Returns whether the chunk hashes of one group of a manifest match that group's top node in the image's Merkle tree. */
export function isGroup({ tops }: Tree, group: number, hashes: Uint8Array): boolean {
  const top = tops.subarray(group * HASH_BYTES, (group + 1) * HASH_BYTES)
  return Buffer.compare(top, nodeOver(leavesOf(hashes))) === 0
}

const digest = (domain: number, ...parts: Uint8Array[]): Uint8Array =>
  hash('sha256', Buffer.concat([Uint8Array.of(domain), ...parts]), 'buffer')
