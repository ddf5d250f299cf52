/**
 * Finds pages of guest memory among the blocks of images, by their fingerprints (storage/images/fingerprint.ts). Much of a
 * guest's memory is its page cache, and so consists of 4 KiB blocks of its disk.
 *
 * The index takes 18 to 36 bytes for each block that is not zeros: 5 MiB for 0.8 GiB of files. Open addressing with linear
 * probing, at most half full.
 */
import assert from 'node:assert/strict'
import { free } from '../../protocols/buffers.ts'
import {
  BLOCK_BYTES,
  FINGERPRINT_BYTES,
  fingerprintAt,
  fingerprintsOf,
} from '../../storage/images/fingerprint.ts'
import type { ReadBlocks } from './decoder.ts'
import type { BlockReference, FindBlocks } from './encoder.ts'

/** The most blocks in the index. They cover 16 GiB of files and take 72 MiB of memory. Further blocks are not indexed. */
const BLOCKS_MAX = 2 ** 22
const IMAGES_MAX = 256

export class BlockIndex {
  /**
   * The low 32 bits of each slot's fingerprint, or 0 in a free slot. These bits suffice, because each match is compared
   * with the block itself.
   */
  #prints = new Uint32Array(2 ** 12)
  #blocks = new Uint32Array(2 ** 12)
  #images = new Uint8Array(2 ** 12)
  #size = 0

  /**
   * Adds a part of an image's block list, which begins with block `first`. If several blocks are equal, the index keeps
   * the first.
   */
  add(image: number, first: number, list: Uint8Array): void {
    assert(image < IMAGES_MAX)
    for (let at = 0; at < list.length / FINGERPRINT_BYTES && this.#size < BLOCKS_MAX; at++) {
      const fingerprint = fingerprintAt(list, at)
      if (fingerprint !== 0) this.#put(printOf(fingerprint), image, first + at)
    }
  }

  find(fingerprint: number): BlockReference | undefined {
    if (fingerprint === 0) return undefined
    const slot = this.#slotOf(printOf(fingerprint))
    if (this.#prints[slot] === 0) return undefined
    return { image: this.#images[slot] as number, block: this.#blocks[slot] as number }
  }

  #put(print: number, image: number, block: number): void {
    const slot = this.#slotOf(print)
    if (this.#prints[slot] !== 0) return
    this.#prints[slot] = print
    this.#blocks[slot] = block
    this.#images[slot] = image
    if (++this.#size * 2 > this.#prints.length) this.#grow()
  }

  #grow(): void {
    const prints = this.#prints
    const blocks = this.#blocks
    const images = this.#images
    this.#prints = new Uint32Array(prints.length * 2)
    this.#blocks = new Uint32Array(prints.length * 2)
    this.#images = new Uint8Array(prints.length * 2)
    this.#size = 0
    for (const [at, print] of prints.entries())
      if (print !== 0) this.#put(print, images[at] as number, blocks[at] as number)
  }

  #slotOf(print: number): number {
    const mask = this.#prints.length - 1
    let slot = print & mask
    for (; this.#prints[slot] !== 0 && this.#prints[slot] !== print; slot = (slot + 1) & mask);
    return slot
  }
}

const printOf = (fingerprint: number): number => fingerprint >>> 0 || 1

/** Looks pages up in the index, and compares them with the blocks found. */
export function blockFinder(index: BlockIndex, read: ReadBlocks): FindBlocks {
  return (pages) => {
    const prints = fingerprintsOf(pages)
    const found = Array.from({ length: pages.length / BLOCK_BYTES }, (_, at) =>
      index.find(fingerprintAt(prints, at)),
    )
    const blocks = read(found.filter((reference) => reference !== undefined))
    let next = 0
    const same = found.map((reference, at) => {
      if (reference === undefined) return undefined
      const block = blocks.subarray(next, (next += BLOCK_BYTES))
      return Buffer.compare(block, pages.subarray(at * BLOCK_BYTES, (at + 1) * BLOCK_BYTES)) === 0
        ? reference
        : undefined
    })
    free(blocks)
    return same
  }
}
