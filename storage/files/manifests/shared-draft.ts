/**
 * An incomplete manifest of version 3 (shared-manifests.ts). It starts as its base, and copies a part to a slot of its
 * own when a hash in that part changes. Its cost is proportional to the number of changed parts.
 *
 * Invariant: until `release` it holds a reference to every slot that it has written or shares, so its base may be
 * deleted meanwhile.
 */
import { setImmediate } from 'node:timers/promises'
import { GodwitError } from '../../../protocols/errors.ts'
import type { ImageId } from '../../../protocols/ids.ts'
import { type Hashes, invalidImage } from '../../images/manifest.ts'
import {
  chunkCount,
  type DiskSize,
  GROUP_PARTS,
  groupCount,
  HASH_BYTES,
  imageOf,
  leafOf,
  nodeOver,
  PART_BYTES,
  PART_CHUNKS,
  partChunks,
  ZERO_PART,
  zeroLeaves,
  zeroTop,
} from '../../images/merkle.ts'
import { isZeroHash } from '../../images/runs.ts'
import type { PartFile } from './part-file.ts'
import { encodeTable, readTable, releaseTables, retainTables, type SharedHead } from './shared-manifests.ts'

type Base = { readonly hashes: Hashes; readonly tables: readonly number[] }

const PAGE = Buffer.alloc(PART_BYTES)

export class SharedDraft {
  readonly #file: PartFile
  readonly #size: DiskSize
  readonly #base: Base
  readonly #failedSyncs: number
  /** For each changed part of the manifest, its slot in the file of shared pages. */
  readonly #changed = new Map<number, number>()
  /** The slots and the tables in the file of shared manifest pages to which this incomplete manifest holds references. */
  readonly #slots: number[] = []
  readonly #tables: number[]
  #isReleased = false

  /**
   * Starts a new manifest from `base`, a manifest of the same size whose pages are in `file`. Without `base`, all
   * chunks are zeros.
   */
  constructor(file: PartFile, size: DiskSize, base: Base = zerosOf(size)) {
    retainTables(file, base.tables)
    this.#file = file
    this.#size = size
    this.#base = base
    this.#tables = [...base.tables]
    this.#failedSyncs = file.failedSyncs
  }

  /** Writes hashes of chunks from `index` on. Throws GodwitError DISK_FULL, IO, or DATA_CORRUPT for a damaged base. */
  set(index: number, hashes: Uint8Array): void {
    // A manifest draft must not write after `release`, because its slots in the file may already belong to another
    // manifest.
    if (this.#isReleased) throw new GodwitError({ code: 'CANCELLED', what: 'the manifest' })
    for (let at = 0; at < hashes.length;) {
      const position = index * HASH_BYTES + at
      const offset = position % PART_BYTES
      const piece = hashes.subarray(at, at + PART_BYTES - offset)
      this.#setInPart(Math.floor(position / PART_BYTES), offset, piece)
      at += piece.length
    }
  }

  #setInPart(part: number, offset: number, piece: Uint8Array): void {
    const own = this.#changed.get(part)
    if (own !== undefined) return this.#file.write(own, piece, offset)
    const before = this.#base.hashes.part(part)
    if (before.compare(piece, 0, piece.length, offset, offset + piece.length) === 0) return
    const page = PAGE.subarray(0, before.copy(PAGE))
    page.set(piece, offset)
    this.#changed.set(part, this.#store(page))
  }

  /**
   * Computes the manifest's Merkle tree, and syncs its pages.
   * @throws GodwitError IMAGE_INVALID when the result is not `image`
   */
  async seal(image: ImageId | undefined): Promise<SharedHead> {
    const { hashes } = this.#base
    const tops = new Uint8Array(hashes.tops)
    const tables = [...this.#base.tables]
    const runs = { runs: hashes.runs.runs, content: hashes.runs.content }
    const borders = new Set<number>()
    for (const [group, parts] of Map.groupBy(this.#changed, ([part]) => Math.floor(part / GROUP_PARTS))) {
      await setImmediate()
      const leaves = Buffer.from(hashes.leaves(group))
      const slots = readTable(this.#file, tables[group] ?? 0)
      for (const [part, slot] of parts) {
        const before = countOf(hashes.part(part))
        const page = this.#file.read(slot, PAGE.subarray(0, partChunks(this.#size, part) * HASH_BYTES))
        const after = countOf(page)
        runs.content += after.content - before.content
        runs.runs += after.ends - before.ends
        if (before.startsWithZeros !== after.startsWithZeros) borders.add(part * PART_CHUNKS)
        if (before.endsWithZeros !== after.endsWithZeros) borders.add((part + 1) * PART_CHUNKS)
        leaves.set(leafOf(page), (part % GROUP_PARTS) * HASH_BYTES)
        slots[1 + (part % GROUP_PARTS)] = after.content === 0 ? 0 : slot
      }
      tops.set(nodeOver(leaves), group * HASH_BYTES)
      slots[0] = this.#store(leaves)
      tables[group] = this.#storeTable(slots)
    }
    for (const border of borders) runs.runs += this.#endsGainedAt(border)
    const named = imageOf(this.#size, tops)
    if (image !== undefined && named !== image) throw invalidImage(image, 'its Merkle root is another')
    if (this.#changed.size > 0) await this.#file.sync()
    if (this.#file.failedSyncs !== this.#failedSyncs)
      throw new GodwitError({ code: 'IO', path: this.#file.path, why: 'a sync has failed' })
    return { size: this.#size, image: named, runs, tops, tables }
  }

  /** Frees those of this draft's slots in the file of shared pages that no manifest has retained. */
  release(): void {
    if (this.#isReleased) return
    this.#isReleased = true
    for (const slot of this.#slots) this.#file.release(slot)
    releaseTables(this.#file, this.#tables)
  }

  #store(page: Uint8Array): number {
    const slot = this.#file.allocate()
    this.#slots.push(slot)
    this.#file.write(slot, page)
    return slot
  }

  #storeTable(slots: readonly number[]): number {
    const table = this.#store(encodeTable(slots))
    this.#slots.pop()
    for (const slot of slots) this.#file.retain(slot)
    this.#tables.push(table)
    return table
  }

  /**
   * Returns the change in a manifest's number of runs (zero chunks followed by chunks with data) at the boundary
   * between two of its parts, before chunk `index`: 1 if the draft manifest adds a transition from data to zeros there,
   * -1 if it removes one, and otherwise 0.
   */
  #endsGainedAt(index: number): number {
    if (index === 0 || index >= chunkCount(this.#size)) return 0
    const wasZeros = (at: number): boolean =>
      isZeroHash(this.#base.hashes.part(Math.floor(at / PART_CHUNKS)), (at % PART_CHUNKS) * HASH_BYTES)
    const isZerosNow = (at: number): boolean => {
      const slot = this.#changed.get(Math.floor(at / PART_CHUNKS))
      if (slot === undefined) return wasZeros(at)
      return isZeroHash(
        this.#file.read(slot, PAGE.subarray(0, HASH_BYTES), (at % PART_CHUNKS) * HASH_BYTES),
        0,
      )
    }
    return (
      Number(!isZerosNow(index - 1) && isZerosNow(index)) - Number(!wasZeros(index - 1) && wasZeros(index))
    )
  }
}

/**
 * Counts the non-zero chunks in a page of hashes. `ends` is the number of positions where zeros follow data, each of
 * which starts a run (runs.ts).
 */
function countOf(page: Buffer) {
  const startsWithZeros = isZeroHash(page, 0)
  let content = 0
  let ends = 0
  let endsWithZeros = true
  for (let at = 0; at < page.length; at += HASH_BYTES) {
    const zeros = isZeroHash(page, at)
    if (!zeros) content++
    else if (!endsWithZeros) ends++
    endsWithZeros = zeros
  }
  return { content, ends, startsWithZeros, endsWithZeros }
}

function zerosOf(size: DiskSize): Base {
  const tables = Array.from({ length: groupCount(size) }, () => 0)
  const hashes: Hashes = {
    tops: Buffer.concat(tables.map((_, group) => zeroTop(size, group))),
    runs: { runs: 1, content: 0 },
    leaves: (group) => zeroLeaves(size, group),
    part: (part) => ZERO_PART.subarray(0, partChunks(size, part) * HASH_BYTES),
  }
  return { hashes, tables }
}
