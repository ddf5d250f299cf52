/**
 * An incomplete manifest: a file in its final format (manifest-file.ts). Hashes arrive in any order; at the end the
 * tree is computed from the file, a group at a time. The store renames the file once all of it is on disk.
 */
import { type FileHandle, open, unlink } from 'node:fs/promises'
import { GodwitError } from '../../../protocols/errors.ts'
import type { ImageId } from '../../../protocols/ids.ts'
import { invalidImage } from '../../images/manifest.ts'
import {
  type DiskSize,
  groupChunks,
  groupCount,
  GROUP_CHUNKS,
  HASH_BYTES,
  imageOf,
  leavesOf,
  nodeOver,
  PART_BYTES,
  type Tree,
  zeroLeaves,
  zeroTop,
} from '../../images/merkle.ts'
import { RunCount } from '../../images/runs.ts'
import { isZeros } from '../../zeros.ts'
import { fileFailure } from '../system/durable.ts'
import { encodeHead, type ManifestHead, placesOf, readAt } from './manifest-file.ts'
import { writeAtSync } from '../system/full-writes.ts'

/**
 * The cached Merkle leaves of a group of zeros. Most groups of a large sparse disk are zeros, and this saves hashing 2
 * MiB for each.
 */
let leavesOfZeros: Buffer | undefined

export class DraftFile {
  readonly path: string
  readonly size: DiskSize
  readonly #file: FileHandle
  /**
   * Whether a sync has failed. Another sync would succeed without writing the lost pages, so the file must not be used
   * further.
   */
  isDoubtful = false
  /**
   * The manifest's groups of chunks that have non-zero hashes, or `undefined` for a resumed file, in which they are
   * unknown.
   */
  readonly #written: Set<number> | undefined

  constructor(path: string, size: DiskSize, file: FileHandle, isNew: boolean) {
    this.path = path
    this.size = size
    this.#file = file
    this.#written = isNew ? new Set() : undefined
  }

  /** Writes hashes of chunks from `index` on. Chunks that are not set are zeros. Throws GodwitError DISK_FULL or IO. */
  set(index: number, hashes: Uint8Array): void {
    const first = placesOf(this.size).hashes + index * HASH_BYTES
    // The hashes are split at the boundaries of the manifest's parts, so that no piece spans two groups.
    for (
      let at = 0, end = PART_BYTES - ((index * HASH_BYTES) % PART_BYTES);
      at < hashes.length;
      at = end, end += PART_BYTES
    ) {
      const part = hashes.subarray(at, end)
      const group = Math.floor((index + at / HASH_BYTES) / GROUP_CHUNKS)
      if (this.#written?.has(group) === false && isZeros(part)) continue
      this.#write(part, first + at)
      this.#written?.add(group)
    }
  }

  /**
   * Computes the manifest's Merkle tree, and syncs and closes the file.
   *
   * @throws GodwitError IMAGE_INVALID when the result is not `image`
   */
  async seal(image: ImageId | undefined): Promise<ManifestHead> {
    const places = placesOf(this.size)
    const runs = new RunCount()
    const tops: Uint8Array[] = []
    const groupBuffer = this.groupBuffer()
    for (let readGroup = 0; readGroup < groupCount(this.size); readGroup++) {
      const isUnwritten = this.#written?.has(readGroup) === false
      const isFull = groupChunks(this.size, readGroup) === GROUP_CHUNKS
      const hashes = isUnwritten && isFull ? undefined : await this.readGroup(readGroup, groupBuffer)
      const isZero = hashes === undefined || (isFull && isZeros(hashes))
      if (isZero) runs.addZeros(GROUP_CHUNKS)
      else runs.add(hashes)
      const leaves = isZero ? (leavesOfZeros ??= zeroLeaves(this.size, readGroup)) : leavesOf(hashes)
      tops.push(isZero ? zeroTop(this.size, readGroup) : nodeOver(leaves))
      this.#write(leaves, places.leaves + readGroup * PART_BYTES)
    }
    const top = Buffer.concat(tops)
    const named = imageOf(this.size, top)
    if (image !== undefined && named !== image) throw invalidImage(image, 'its Merkle root is another')
    const { content } = runs
    const head = { size: this.size, image: named, runs: { runs: runs.runs, content }, tops: top }
    this.#write(top, places.tops)
    this.#write(encodeHead(head), 0)
    this.isDoubtful = true
    await this.#file.sync()
    this.isDoubtful = false
    await this.#file.close()
    return head
  }

  close(): Promise<void> {
    return this.#file.close()
  }

  async remove(): Promise<void> {
    await this.#file.close()
    await unlink(this.path)
  }

  /**
   * Writes the header and the top Merkle node of each group before the hashes are known, so that an unfinished file
   * identifies its image.
   */
  writeTree({ image, tops }: Tree): void {
    this.#write(tops, placesOf(this.size).tops)
    this.#write(encodeHead({ size: this.size, image, tops, runs: { runs: 0, content: 0 } }), 0)
  }

  /** Reads one group of the manifest's chunk hashes, as far as they have arrived, into `groupBuffer`. */
  readGroup(readGroup: number, groupBuffer: Buffer): Promise<Buffer> {
    const bytes = groupChunks(this.size, readGroup) * HASH_BYTES
    return readAt(
      this.#file,
      bytes,
      placesOf(this.size).hashes + readGroup * GROUP_CHUNKS * HASH_BYTES,
      groupBuffer,
    )
  }

  /** Returns a buffer of up to 2 MiB for successive calls of `readGroup`. */
  groupBuffer(): Buffer {
    return Buffer.alloc(groupChunks(this.size, 0) * HASH_BYTES)
  }

  #write(bytes: Uint8Array, position: number): void {
    try {
      writeAtSync(this.#file.fd, bytes, position)
    } catch (error) {
      throw new GodwitError(fileFailure(error, this.path), { cause: error })
    }
  }
}

/** Opens a new or an unfinished manifest file. */
export async function openDraft(path: string, size: DiskSize, isNew: boolean): Promise<DraftFile> {
  const file = await open(path, isNew ? 'wx+' : 'r+')
  try {
    await file.truncate(placesOf(size).end)
  } catch (error) {
    await file.close()
    throw error
  }
  return new DraftFile(path, size, file, isNew)
}
