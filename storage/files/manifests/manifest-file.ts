/**
 * The file format of manifests, version 2: every hash has a fixed offset, so that any part can be read and verified
 * alone.
 *
 *   0     'GWMF', u8 version, u8 log2 chunkBytes, u16 zero, u64 bytes, 32 bytes image, u32 runs, u32 chunks with content,
 *         u32 CRC-32 of all that
 *   4096  the top of each group, 32 bytes                                         (merkle.ts)
 *   then  the leaf of each part, 32 bytes
 *   then, at a multiple of 4096, the hash of each chunk, 32 bytes; zeros (perhaps a hole) for a chunk of zeros
 *
 * The tops are in memory, 2 KiB for a terabyte, and are verified against the name when the file is opened. The leaves
 * of a group are loaded as a page that is verified against its top, a part as a page that is verified against its leaf.
 * So a cached page is correct whatever happens on disk later.
 */
import { readSync } from 'node:fs'
import type { FileHandle } from 'node:fs/promises'
import { crc32 } from 'node:zlib'
import { GodwitError } from '../../../protocols/errors.ts'
import type { ImageId } from '../../../protocols/ids.ts'
import { type Hashes, sizeFault } from '../../images/manifest.ts'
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
  partCount,
  ZERO_PART,
} from '../../images/merkle.ts'
import type { Runs } from '../../images/runs.ts'
import { readFully } from '../system/bad-sectors.ts'
import { fileFailure } from '../system/durable.ts'
import type { PageCache } from './page-cache.ts'

const MAGIC = 0x47574d46
const VERSION = 2
const BLOCK = 4096
const CRC_AT = 56
export const HEAD_BYTES = 60

export type ManifestHead = {
  readonly size: DiskSize
  readonly image: ImageId
  readonly runs: Runs
  readonly tops: Uint8Array
}

/** Returns the offsets of the sections of a manifest file. */
export function placesOf(size: DiskSize): { tops: number; leaves: number; hashes: number; end: number } {
  const leaves = BLOCK + groupCount(size) * HASH_BYTES
  const hashes = Math.ceil((leaves + partCount(size) * HASH_BYTES) / BLOCK) * BLOCK
  return { tops: BLOCK, leaves, hashes, end: hashes + chunkCount(size) * HASH_BYTES }
}

export function encodeHead({ size, image, runs }: ManifestHead, version = VERSION): Uint8Array {
  const head = Buffer.alloc(HEAD_BYTES)
  head.writeUInt32BE(MAGIC)
  head.writeUInt8(version, 4)
  head.writeUInt8(Math.log2(size.chunkBytes), 5)
  head.writeBigUInt64BE(BigInt(size.bytes), 8)
  head.write(image, 16, 'hex')
  head.writeUInt32BE(runs.runs, 48)
  head.writeUInt32BE(runs.content, 52)
  head.writeUInt32BE(crc32(head.subarray(0, CRC_AT)), CRC_AT)
  return head
}

type NoHead = { version: number } | { why: string }

/**
 * Decodes the header of a manifest file of version `wanted`. Otherwise returns the file's actual version, or why the
 * header is invalid.
 */
export function decodeHead(head: Buffer, wanted: number): Omit<ManifestHead, 'tops'> | NoHead {
  if (head.length < 5 || head.readUInt32BE() !== MAGIC) return { why: 'it is no manifest' }
  const version = head.readUInt8(4)
  if (version !== wanted) return { version }
  if (head.length < HEAD_BYTES || crc32(head.subarray(0, CRC_AT)) !== head.readUInt32BE(CRC_AT))
    return { why: 'its head is damaged' }
  const size = { bytes: Number(head.readBigUInt64BE(8)), chunkBytes: 2 ** head.readUInt8(5) }
  const fault = sizeFault(size)
  if (fault !== undefined) return { why: fault }
  const runs = { runs: head.readUInt32BE(48), content: head.readUInt32BE(52) }
  return { size, image: head.toString('hex', 16, 48), runs }
}

/** Reads and verifies a file's header and the top Merkle nodes of its groups, or returns why they are invalid. */
export async function readHead(file: FileHandle): Promise<ManifestHead | NoHead> {
  const head = decodeHead(await readAt(file, HEAD_BYTES, 0), VERSION)
  if (!('image' in head)) return head
  const { size, image } = head
  const tops = await readAt(file, groupCount(size) * HASH_BYTES, placesOf(size).tops)
  if (tops.length < groupCount(size) * HASH_BYTES || imageOf(size, tops) !== image)
    return { why: 'it is not what its name says' }
  return { ...head, tops }
}

/** Reads up to `length` bytes from `position` on, less at the file's end. Uses `buffer` if one is given. */
export async function readAt(
  file: FileHandle,
  length: number,
  position: number,
  buffer: Buffer = Buffer.alloc(length),
): Promise<Buffer> {
  const bytesRead = await readFully(file, position, buffer.subarray(0, length))
  return buffer.subarray(0, bytesRead)
}

/** Reads the pages of one manifest, without verifying them. */
export type Pages = {
  readonly path: string
  leaves(group: number, into: Buffer): void
  part(part: number, into: Buffer): void
}

export function filePages(path: string, size: DiskSize, cache: PageCache): Pages {
  const places = placesOf(size)
  const read = (into: Buffer, position: number): void => {
    const fd = cache.descriptor(path)
    for (let at = 0; at < into.length;) {
      const bytes = readSync(fd, into, at, into.length - at, position + at)
      if (bytes === 0) throw new GodwitError({ code: 'DATA_CORRUPT', what: path, why: 'it ends early' })
      at += bytes
    }
  }
  return {
    path,
    leaves: (group, into) => read(into, places.leaves + group * PART_BYTES),
    part: (part, into) => read(into, places.hashes + part * PART_BYTES),
  }
}

const ZERO_LEAF = leafOf(ZERO_PART)

export class FileHashes implements Hashes {
  readonly tops: Uint8Array
  readonly runs: Runs
  readonly #pages: Pages
  readonly #size: DiskSize
  readonly #cache: PageCache
  readonly #damaged: () => void
  /**
   * The cache key of the first part of the manifest's chunk hashes. Each group of parts has one key for all its Merkle
   * leaves, and those keys follow the keys of all parts.
   */
  readonly #key: number

  /** `damaged` is called when a page has changed, or cannot be read. */
  constructor(pages: Pages, head: ManifestHead, cache: PageCache, damaged: () => void) {
    this.tops = head.tops
    this.runs = head.runs
    this.#pages = pages
    this.#size = head.size
    this.#cache = cache
    this.#damaged = damaged
    this.#key = cache.keys(partCount(head.size) + groupCount(head.size))
  }

  part(part: number): Buffer {
    return this.#cache.get(this.#key + part) ?? this.#loadPart(part)
  }

  leaves(group: number): Buffer {
    const key = this.#key + partCount(this.#size) + group
    return this.#cache.get(key) ?? this.#loadLeaves(key, group)
  }

  #loadPart(part: number): Buffer {
    const at = (part % GROUP_PARTS) * HASH_BYTES
    const found = this.leaves(Math.floor(part / GROUP_PARTS)).subarray(at, at + HASH_BYTES)
    const chunks = partChunks(this.#size, part)
    // A manifest part of zeros is recognized by its Merkle leaf, without a read. Most parts of a sparse disk are zeros.
    if (chunks === PART_CHUNKS && Buffer.compare(ZERO_LEAF, found) === 0) return ZERO_PART
    // The Merkle leaf is copied, because loading the manifest part may evict the leaf's page from the cache.
    const leaf = new Uint8Array(found)
    return this.#load(this.#key + part, chunks, (into) => {
      this.#pages.part(part, into)
      if (Buffer.compare(leafOf(into), leaf) === 0) return
      this.#refuse(`the hashes of chunks ${part * PART_CHUNKS} and after are not what they were`)
    })
  }

  #loadLeaves(key: number, group: number): Buffer {
    return this.#load(key, Math.min(GROUP_PARTS, partCount(this.#size) - group * GROUP_PARTS), (into) => {
      this.#pages.leaves(group, into)
      const top = this.tops.subarray(group * HASH_BYTES, (group + 1) * HASH_BYTES)
      if (Buffer.compare(top, nodeOver(into)) !== 0)
        this.#refuse(`the tree of group ${group} is not what it was`)
    })
  }

  #load(key: number, hashes: number, read: (into: Buffer) => void): Buffer {
    try {
      return this.#cache.fill(key, hashes * HASH_BYTES, read)
    } catch (error) {
      this.#damaged()
      throw new GodwitError(fileFailure(error, this.#pages.path), { cause: error })
    }
  }

  #refuse(why: string): never {
    throw new GodwitError({ code: 'DATA_CORRUPT', what: this.#pages.path, why })
  }
}
