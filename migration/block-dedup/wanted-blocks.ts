/**
 * Finds out which blocks of missing chunks this peer holds, in any image at any place.
 *
 * The index contains the *wanted* blocks, a window of chunks at a time, and the bases' block lists are compared with
 * it. So the window bounds its memory (26 bytes a block, 1.7 MiB), whatever the peer holds. 100 GiB of images have 150
 * MiB of lists; reading all of them for a window would take one core a second. Open addressing with linear probing, at
 * most half full.
 *
 *   windowOf(fingerprints of missing chunks) -> seek(block list of one base) … -> planOf(each chunk)
 */
import assert from 'node:assert/strict'
import { BASES_MAX, WINDOW_BLOCKS_MAX } from '../../protocols/limits.ts'
import { set } from '../../protocols/swarm/have-map.ts'
import { FINGERPRINT_BYTES, fingerprintAt } from '../../storage/images/fingerprint.ts'

type Window = {
  /** The fingerprint in each slot, or 0 if the slot is free. */
  readonly keys: Float64Array
  /**
   * The similar local image (base) in which each slot's block was found, counted from 1, or 0 if it is not found yet.
   * `places` has the block's position in that image's block list.
   */
  readonly bases: Uint8Array
  readonly places: Uint32Array
  /** The number of distinct blocks that are not found yet. */
  missing: number
}

/**
 * Blocks [at, at + count) of a chunk are blocks [place, place + count) in the block list of a similar local image (a
 * base).
 */
export type Copy = {
  readonly at: number
  readonly count: number
  readonly base: number
  readonly place: number
}

export type Plan = {
  /** One bit for each block that has to be fetched. */
  readonly lacking: Uint8Array
  /**
   * The blocks to copy from images that this peer holds, in the order of the chunk. Neighbouring blocks share one
   * `Copy` where possible.
   */
  readonly copies: readonly Copy[]
}

/** Builds the hash table of wanted blocks from the fingerprints of missing chunks, at most WINDOW_BLOCKS_MAX of them. */
export function windowOf(prints: readonly Uint8Array[]): Window {
  const blocks = prints.reduce((sum, list) => sum + list.length / FINGERPRINT_BYTES, 0)
  assert(blocks <= WINDOW_BLOCKS_MAX)
  const slots = 2 ** Math.ceil(Math.log2(Math.max(2, blocks * 2)))
  const window: Window = {
    keys: new Float64Array(slots),
    bases: new Uint8Array(slots),
    places: new Uint32Array(slots),
    missing: 0,
  }
  for (const list of prints)
    for (let at = 0; at < list.length / FINGERPRINT_BYTES; at++) {
      const fingerprint = fingerprintAt(list, at)
      if (fingerprint === 0) continue
      const slot = slotOf(window, fingerprint)
      if (window.keys[slot] === fingerprint) continue
      window.keys[slot] = fingerprint
      window.missing++
    }
  return window
}

/**
 * Searches a part of the block fingerprints of a base (a similar local image) for the wanted blocks in `window`.
 * `first` is the position of the part's first block. The first match of a block wins, so search the most similar base
 * first.
 * @param base 0..BASES_MAX - 1
 */
export function seek(window: Window, base: number, list: Uint8Array, first = 0): void {
  assert(base >= 0 && base < BASES_MAX)
  for (let at = 0; at < list.length / FINGERPRINT_BYTES && window.missing > 0; at++) {
    const fingerprint = fingerprintAt(list, at)
    if (fingerprint === 0) continue
    const slot = slotOf(window, fingerprint)
    if (window.keys[slot] !== fingerprint || window.bases[slot] !== 0) continue
    window.bases[slot] = base + 1
    window.places[slot] = first + at
    window.missing--
  }
}

/**
 * Plans one chunk of the window (a group of missing chunks that are searched together): which of its blocks are zeros,
 * are copied from similar local images, or have to be fetched.
 */
export function planOf(window: Window, list: Uint8Array): Plan {
  const blocks = list.length / FINGERPRINT_BYTES
  const lacking = new Uint8Array(Math.ceil(blocks / 8))
  const copies: Copy[] = []
  for (let at = 0; at < blocks; at++) {
    const fingerprint = fingerprintAt(list, at)
    if (fingerprint === 0) continue
    const slot = slotOf(window, fingerprint)
    const base = (window.bases[slot] as number) - 1
    if (base < 0) {
      set(lacking, at)
      continue
    }
    const place = window.places[slot] as number
    const last = copies.at(-1)
    const follows = last?.base === base && last.at + last.count === at && last.place + last.count === place
    if (follows) copies[copies.length - 1] = { ...last, count: last.count + 1 }
    else copies.push({ at, count: 1, base, place })
  }
  return { lacking, copies }
}

/**
 * Returns the slot of a fingerprint, or the free slot where it belongs. A fingerprint is a hash already, so its low
 * bits index the table.
 */
function slotOf({ keys }: Window, fingerprint: number): number {
  const mask = keys.length - 1
  let slot = (fingerprint >>> 0) & mask
  for (; keys[slot] !== 0 && keys[slot] !== fingerprint; slot = (slot + 1) & mask);
  return slot
}
