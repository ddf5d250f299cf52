/**
 * A manifest defines an image: its size, and the SHA-256 of each chunk in order, zeros for a chunk of zeros. The
 * image's name is the Merkle root (merkle.ts), so a name verifies a manifest, and a manifest verifies each chunk.
 *
 * A terabyte has 128 MiB of hashes, so they are read a part at a time: from a file through a cache that all manifests
 * of a peer share (storage/files/manifests/manifest-file.ts), or from memory for small images.
 */
import { GodwitError } from '../../protocols/errors.ts'
import {
  CHUNK_BYTES_MAX,
  CHUNK_BYTES_MIN,
  IMAGE_BYTES_MAX,
  IMAGE_CHUNKS_MAX,
} from '../../protocols/limits.ts'
import type { ChunkId, ImageId } from '../../protocols/ids.ts'
import { isZeros } from '../zeros.ts'
import {
  chunkCount,
  type DiskSize,
  GROUP_CHUNKS,
  GROUP_PARTS,
  groupCount,
  HASH_BYTES,
  imageOf,
  leavesOf,
  nodeOver,
  PART_BYTES,
  PART_CHUNKS,
  partCount,
  ZERO_PART,
} from './merkle.ts'

import { isZeroHash, RunCount, type Runs } from './runs.ts'

export { chunkCount, HASH_BYTES }

export type Hashes = {
  /** The top Merkle node of each group of hashes, 32 bytes each (merkle.ts). */
  readonly tops: Uint8Array
  readonly runs: Runs
  /**
   * Returns the hashes of the chunks of part `part`, 32 bytes each; 32 zero bytes stand for a chunk of zeros. The
   * buffer is valid until the next call for any image.
   *
   * @throws GodwitError DATA_CORRUPT when they changed on disk, IO or NOT_FOUND when they cannot be read
   */
  part(part: number): Buffer
  /**
   * Returns the Merkle leaves of the parts in one group of the manifest's chunk hashes, 32 bytes each. The buffer's
   * lifetime and the errors are the same as for `part`.
   */
  leaves(group: number): Buffer
}

export type Manifest = DiskSize & {
  readonly image: ImageId
  readonly hashes: Hashes
}

/** Returns the size of chunk `index`. Only the last chunk may be smaller than `chunkBytes`. */
export const chunkLength = ({ bytes, chunkBytes }: DiskSize, index: number): number =>
  Math.min(chunkBytes, bytes - index * chunkBytes)

/** Returns the id of chunk `index`, or undefined for a chunk of zeros. Throws as `Hashes.part` does. */
export function chunkAt({ hashes }: Manifest, index: number): ChunkId | undefined {
  const part = hashes.part(Math.floor(index / PART_CHUNKS))
  const at = (index % PART_CHUNKS) * HASH_BYTES
  return isZeroHash(part, at) ? undefined : part.toString('hex', at, at + HASH_BYTES)
}

/**
 * Returns the index of the first chunk with content from `index` on, or the number of chunks when there is none. Groups
 * of zeros are known without reading them, so it takes a few milliseconds at most in the largest image. Throws as
 * `Hashes.part` does.
 */
export function nextContent(manifest: Manifest, index: number): number {
  const count = chunkCount(manifest)
  const { hashes } = manifest
  for (let at = index; at < count;) {
    if (at % GROUP_CHUNKS === 0 && isZeroGroup(hashes.tops, at / GROUP_CHUNKS)) {
      at += GROUP_CHUNKS
      continue
    }
    const part = hashes.part(Math.floor(at / PART_CHUNKS))
    if (at % PART_CHUNKS === 0 && isZeros(part)) {
      at += PART_CHUNKS
      continue
    }
    for (let place = (at % PART_CHUNKS) * HASH_BYTES; place < part.length; place += HASH_BYTES, at++)
      if (!isZeroHash(part, place)) return at
  }
  return count
}

/**
 * Works like `nextContent`, but returns `index` itself if the manifest cannot be read. `readableChunkAt` then finds no
 * chunk at that index.
 */
export function nextReadable(manifest: Manifest, index: number): number {
  try {
    return nextContent(manifest, index)
  } catch {
    return index
  }
}

/**
 * Returns the index at which a scan that began at `index` should yield to the event loop. Until there it reads at most
 * 2 MiB of hashes, which takes a few milliseconds.
 */
export const pauseAfter = (index: number): number => (Math.floor(index / GROUP_CHUNKS) + 1) * GROUP_CHUNKS

let zeroTop: Uint8Array | undefined

/** Returns whether a group of the manifest has the full number of chunks, and all of them are zeros. */
export function isZeroGroup(tops: Uint8Array, group: number): boolean {
  zeroTop ??= nodeOver(leavesOf(Buffer.alloc(GROUP_BYTES)))
  return Buffer.compare(zeroTop, tops.subarray(group * HASH_BYTES, (group + 1) * HASH_BYTES)) === 0
}

/**
 * Works like `chunkAt`, but returns `undefined` if the manifest cannot be read. This peer cannot serve a chunk whose id
 * it cannot read.
 */
export function readableChunkAt(manifest: Manifest, index: number): ChunkId | undefined {
  try {
    return chunkAt(manifest, index)
  } catch {
    return undefined
  }
}

/** Returns the total size of the chunks with content. Throws as `Hashes.part` does. */
export function dataBytesOf(manifest: Manifest): number {
  const last = chunkCount(manifest) - 1
  const short = manifest.chunkBytes - chunkLength(manifest, last)
  const { content } = manifest.hashes.runs
  return content * manifest.chunkBytes - (chunkAt(manifest, last) === undefined ? 0 : short)
}

/** Yields the hashes of an image, a part at a time. Groups of zeros are not read. Throws as `Hashes.part` does. */
export function* partsOf(manifest: Manifest): Generator<Buffer> {
  const { hashes } = manifest
  for (let part = 0; part < partCount(manifest); part++)
    yield isZeroGroup(hashes.tops, Math.floor((part * PART_CHUNKS) / GROUP_CHUNKS))
      ? ZERO_PART
      : hashes.part(part)
}

/**
 * The parts of manifests, and the groups of such parts, that a scan of several manifests has finished. Each is
 * identified by the first half of its hash.
 */
export type Seen = Set<string>

/**
 * Yields the manifest's parts that are not in `seen`. A part is added to `seen` when the caller asks for the next part.
 * Throws as `Hashes.part` does.
 */
export function* unseenPartsOf({ hashes }: Manifest, seen: Seen): Generator<Buffer> {
  const keysOf = (digests: Buffer): string[] =>
    Array.from({ length: digests.length / HASH_BYTES }, (_, at) =>
      digests.toString('latin1', at * HASH_BYTES, (at + 0.5) * HASH_BYTES),
    )
  for (const [group, top] of keysOf(Buffer.from(hashes.tops)).entries()) {
    // The top Merkle node of a group of hashes is added to `seen` only after the group's parts, because in a group with
    // one part it equals that part's leaf.
    if (seen.has(top)) continue
    for (const [at, leaf] of keysOf(hashes.leaves(group)).entries()) {
      if (seen.has(leaf)) continue
      yield hashes.part(group * GROUP_PARTS + at)
      seen.add(leaf)
    }
    seen.add(top)
  }
}

/** Returns a copy of one group of the manifest's chunk hashes. Throws as `Hashes.part` does. */
export function groupOf(manifest: Manifest, group: number): Buffer {
  const first = (group * GROUP_CHUNKS) / PART_CHUNKS
  const end = Math.min(partCount(manifest), first + GROUP_CHUNKS / PART_CHUNKS)
  const parts: Buffer[] = []
  for (let part = first; part < end; part++) parts.push(Buffer.from(manifest.hashes.part(part)))
  return Buffer.concat(parts)
}

/**
 * Makes the manifest of an image from hashes in memory.
 *
 * @throws GodwitError IMAGE_INVALID when sizes are out of range or do not fit the hashes.
 */
export function buildManifest(bytes: number, chunkBytes: number, hashes: Uint8Array): Manifest {
  const size = { bytes, chunkBytes }
  const fault =
    sizeFault(size) ??
    (hashes.length === chunkCount(size) * HASH_BYTES ? undefined : 'it has not one hash a chunk')
  if (fault !== undefined) throw invalidImage('a new image', fault)
  const held = new MemoryHashes(hashes)
  return { image: imageOf(size, held.tops), ...size, hashes: held }
}

/** Returns why a manifest does not match its image id, or `undefined` if it matches. Throws as `Hashes.part` does. */
export function verifyManifest({ image, bytes, chunkBytes, hashes }: Manifest): string | undefined {
  const size = { bytes, chunkBytes }
  const fault = sizeFault(size)
  if (fault !== undefined) return fault
  const last = partCount(size) - 1
  if (hashes.part(last).length !== (chunkCount(size) - last * PART_CHUNKS) * HASH_BYTES)
    return 'it has not one hash a chunk'
  const tops = Array.from({ length: groupCount(size) }, (_, group) =>
    nodeOver(leavesOf(groupOf({ image, bytes, chunkBytes, hashes }, group))),
  )
  return imageOf(size, Buffer.concat(tops)) === image ? undefined : 'its Merkle root is another'
}

/** Returns why an image cannot have this size, or `undefined` if the size is valid. */
export function sizeFault({ bytes, chunkBytes }: DiskSize): string | undefined {
  if (!Number.isSafeInteger(bytes) || bytes < 1 || bytes > IMAGE_BYTES_MAX)
    return `its size is not in 1..${IMAGE_BYTES_MAX} bytes`
  if (
    chunkBytes < CHUNK_BYTES_MIN ||
    chunkBytes > CHUNK_BYTES_MAX ||
    !Number.isInteger(Math.log2(chunkBytes))
  )
    return `its chunk size is not a power of two in ${CHUNK_BYTES_MIN}..${CHUNK_BYTES_MAX}`
  if (chunkCount({ bytes, chunkBytes }) > IMAGE_CHUNKS_MAX)
    return `it has more than ${IMAGE_CHUNKS_MAX} chunks`
  return undefined
}

export const invalidImage = (path: string, why: string): GodwitError =>
  new GodwitError({ code: 'IMAGE_INVALID', path, why })

/** The hashes of a small image, held in memory. */
class MemoryHashes implements Hashes {
  readonly bytes: Buffer
  readonly tops: Uint8Array
  readonly #leaves: Buffer[] = []
  #runs: Runs | undefined

  constructor(hashes: Uint8Array) {
    this.bytes = Buffer.from(hashes.buffer, hashes.byteOffset, hashes.length)
    for (let at = 0; at < hashes.length; at += GROUP_BYTES)
      this.#leaves.push(leavesOf(this.bytes.subarray(at, at + GROUP_BYTES)))
    this.tops = Buffer.concat(this.#leaves.map(nodeOver))
  }

  leaves(group: number): Buffer {
    return this.#leaves[group] as Buffer
  }

  get runs(): Runs {
    if (this.#runs !== undefined) return this.#runs
    const count = new RunCount()
    count.add(this.bytes)
    return (this.#runs = count)
  }

  part(part: number): Buffer {
    return this.bytes.subarray(part * PART_BYTES, (part + 1) * PART_BYTES)
  }
}

const GROUP_BYTES = GROUP_CHUNKS * HASH_BYTES
