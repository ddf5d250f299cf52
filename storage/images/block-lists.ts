/**
 * Port: the lists of block fingerprints of the images on this peer (block-list.ts), each with its sketch, a sample by
 * which similar images are found. Every implementation passes test/contracts/block-lists.ts. A lost or damaged list
 * does no harm: downloads transfer more until it is made again.
 */
import type { ImageId } from '../../protocols/ids.ts'
import type { Done } from '../../protocols/outcome.ts'
import { BLOCK_BYTES } from './fingerprint.ts'
import { type Manifest, nextReadable } from './manifest.ts'
import type { Sketch } from './sketch.ts'

export type BlockLists = {
  /** Returns the images that have a block list, sorted. */
  list(): ImageId[]
  /**
   * Returns an image's sketch, which is a sample from the list of its blocks' fingerprints. Fails with NOT_FOUND, or
   * with DATA_CORRUPT if that list has changed on disk. A damaged list is also removed.
   */
  sketch(image: ImageId, done: Done<Sketch>): void
  /** Returns the fingerprints of `count` blocks from `first` on, or fewer at the disk's end. Fails as `sketch` does. */
  read(image: ImageId, first: number, count: number, done: Done<Uint8Array>): void
  /** Starts a new list of block fingerprints, for an image with chunks of this size. */
  draft(chunkBytes: number): ListDraft
  remove(image: ImageId, done: Done<void>): void
}

/**
 * The draft of an image's list of block fingerprints, while it is being written. Its owner must call `finish` or
 * `drop`. A crash also drops the draft.
 */
export type ListDraft = {
  /**
   * Sets the fingerprints of all blocks of chunk `index`. Chunks may be set in any order, and chunks that are not set
   * are zeros.
   */
  set(index: number, fingerprints: Uint8Array): void
  /**
   * Stores the list of block fingerprints, replacing any earlier list of the image, and calls `done` when it is on
   * disk.
   */
  finish(of: Pick<Manifest, 'image' | 'bytes'>, done: Done<void>): void
  drop(): void
}

/** The number of fingerprints that are read from a list at once, which is about 1 ms of work. */
export const LIST_PART_BLOCKS = 32 * 1024

/**
 * Returns the first part of an image's list of block fingerprints, from `part` on, that has non-zero blocks. This skips
 * most of a large disk, which is empty.
 */
export function nextListPart(manifest: Manifest, part: number): number {
  const blocksOfChunk = manifest.chunkBytes / BLOCK_BYTES
  const chunk = nextReadable(manifest, Math.floor((part * LIST_PART_BLOCKS) / blocksOfChunk))
  return Math.max(part, Math.floor((chunk * blocksOfChunk) / LIST_PART_BLOCKS))
}
