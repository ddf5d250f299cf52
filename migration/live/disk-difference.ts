/**
 * Encodes changed parts of disks as an XOR with what the destination has: the version that was sent last, or the disk's
 * image. Databases and logs change a few bytes of a block, so most of the XOR is zeros.
 *
 *   u32 CRC-32 of the changed blocks │ zstd, with a checksum, of: u8 for each block: how it is sent │ the sent blocks
 *
 * Blocks are aligned to the disk, so the first and the last block of a part may be short.
 */
import assert from 'node:assert/strict'
import { constants, crc32, zstdCompressSync, zstdDecompressSync, type ZstdOptions } from 'node:zlib'
import { GodwitError } from '../../protocols/errors.ts'
import { BLOCK_BYTES } from '../../storage/images/fingerprint.ts'
import type { BlockReference } from '../ram/encoder.ts'
import { isZeros } from '../../storage/zeros.ts'
import { DISK_VERSIONS_MAX, DiskVersions, keyOf } from './disk-versions.ts'
import type { FoundBlocks } from './image-blocks.ts'

export type DiskPart = { readonly disk: number; readonly position: number; readonly content: Uint8Array }
export type DiskRange = { readonly disk: number; readonly position: number; readonly length: number }
export type EncodedPart = DiskRange & { readonly data: Uint8Array }
export type ReadImages = (references: readonly BlockReference[]) => FoundBlocks

/** How a block is sent. An `UNCHANGED` block is omitted, because the destination has it already. */
const FORM = { UNCHANGED: 0, PLAIN: 1, DIFFERENCE: 2 } as const
const SUM_BYTES = 4
/** The largest part of a disk that is encoded at once. It fits in a frame even if nothing can be compressed. */
export const PART_BYTES_MAX = 512 * 1024
const OPTIONS: ZstdOptions = {
  params: { [constants.ZSTD_c_compressionLevel]: 3, [constants.ZSTD_c_checksumFlag]: 1 },
}
/**
 * The most sent blocks that the encoder tracks, which is 4 GiB of changes. Beyond that, it assumes that every block has
 * been sent.
 */
const SENT_MAX = 2 ** 20

/**
 * A block within a changed part of a disk: its number on the disk, its bounds in the part, and where it begins in the
 * whole block.
 */
type Block = {
  readonly key: number
  readonly block: number
  readonly from: number
  readonly to: number
  readonly start: number
}

function blocksOf(disk: number, position: number, length: number): Block[] {
  const blocks: Block[] = []
  for (let from = 0; from < length;) {
    const block = Math.floor((position + from) / BLOCK_BYTES)
    const to = Math.min(length, (block + 1) * BLOCK_BYTES - position)
    blocks.push({ key: keyOf(disk, block), block, from, to, start: (position + from) % BLOCK_BYTES })
    from = to
  }
  return blocks
}

const within = (whole: Uint8Array, { from, to, start }: Block): Uint8Array =>
  whole.subarray(start, start + to - from)

/**
 * Returns the reference content of each block, at full length: its last sent version, or else the image's block. An
 * entry is undefined if the image cannot be read.
 */
function earlier(
  blocks: readonly Block[],
  disk: number,
  versions: DiskVersions,
  read: ReadImages,
): (Uint8Array | undefined)[] {
  const found = blocks.map(({ key }) => versions.at(key))
  const others = blocks.flatMap(({ block }, at) => (found[at] === undefined ? [{ at, block }] : []))
  if (others.length === 0) return found
  const { content, missing } = read(others.map(({ block }) => ({ image: disk, block })))
  const unknown = new Set(missing)
  for (const [next, { at }] of others.entries())
    if (!unknown.has(next)) found[at] = content.subarray(next * BLOCK_BYTES, (next + 1) * BLOCK_BYTES)
  return found
}

export class DiskEncoder {
  readonly #read: ReadImages
  readonly #versions: DiskVersions
  readonly #sent = new Set<number>()

  constructor(read: ReadImages, versionsMax = DISK_VERSIONS_MAX) {
    this.#read = read
    this.#versions = new DiskVersions(versionsMax)
  }

  /**
   * Encodes the changed blocks in a part of a disk.
   * @returns undefined if the destination has the part's content already.
   */
  encode({ disk, position, content }: DiskPart): EncodedPart | undefined {
    assert(content.length <= PART_BYTES_MAX)
    const blocks = blocksOf(disk, position, content.length)
    const before = earlier(blocks, disk, this.#versions, this.#read)
    const forms = new Uint8Array(blocks.length)
    const sent: Uint8Array[] = []
    let sum = 0
    for (const [at, block] of blocks.entries()) {
      const now = content.subarray(block.from, block.to)
      const whole = before[at]
      const old = whole && within(whole, block)
      if (old !== undefined && this.#isThere(block.key) && Buffer.compare(now, old) === 0) continue
      const difference = old && !isZeros(now) ? xor(now, old) : undefined
      const isSmaller = difference !== undefined && zerosIn(difference) > zerosIn(now)
      forms[at] = isSmaller ? FORM.DIFFERENCE : FORM.PLAIN
      sent.push(isSmaller ? difference : now)
      sum = crc32(now, sum)
      this.#versions.sent(block.key, now)
      if (this.#sent.size < SENT_MAX) this.#sent.add(block.key)
    }
    if (sent.length === 0) return undefined
    const packed = zstdCompressSync(Buffer.concat([forms, ...sent]), OPTIONS)
    const data = new Uint8Array(SUM_BYTES + packed.length)
    new DataView(data.buffer).setUint32(0, sum)
    data.set(packed, SUM_BYTES)
    return { disk, position, length: content.length, data }
  }

  /** Returns whether no block of the range has been sent, so that the destination still has the image's content there. */
  isUntouched({ disk, position, length }: DiskRange): boolean {
    if (this.#sent.size >= SENT_MAX) return false
    for (let block = Math.floor(position / BLOCK_BYTES); block * BLOCK_BYTES < position + length; block++)
      if (this.#sent.has(keyOf(disk, block))) return false
    return true
  }

  /**
   * Returns whether the destination's disk holds the content that `earlier` returns for the block. That is so if the
   * block's last version is cached, or if the block was never sent.
   */
  #isThere(key: number): boolean {
    return this.#versions.at(key) !== undefined || (this.#sent.size < SENT_MAX && !this.#sent.has(key))
  }
}

export class DiskDecoder {
  readonly #read: ReadImages
  readonly #versions: DiskVersions

  constructor(read: ReadImages, versionsMax = DISK_VERSIONS_MAX) {
    this.#read = read
    this.#versions = new DiskVersions(versionsMax)
  }

  /**
   * Decodes an encoded part of a disk, and returns its changed ranges in the order of the disk.
   * @throws GodwitError FRAME_INVALID, or CHUNK_MISSING when the disk's image cannot be read here
   */
  decode({ disk, position, length, data }: EncodedPart): DiskPart[] {
    if (length > PART_BYTES_MAX || data.length <= SUM_BYTES) return refuse()
    const blocks = blocksOf(disk, position, length)
    const unpacked = unpack(data.subarray(SUM_BYTES), blocks.length + length)
    if (unpacked.length < blocks.length) return refuse()
    const different = blocks.filter((_, at) => unpacked[at] === FORM.DIFFERENCE)
    const before = earlier(different, disk, this.#versions, this.#read)
    const parts: { disk: number; position: number; contents: Uint8Array[] }[] = []
    let next = blocks.length
    let beforeAt = 0
    let sum = 0
    let end = -1
    for (const [at, block] of blocks.entries()) {
      const form = unpacked[at]
      if (form === FORM.UNCHANGED) continue
      const { from, to, key } = block
      const sent = unpacked.subarray(next, (next += to - from))
      if (sent.length !== to - from || (form !== FORM.PLAIN && form !== FORM.DIFFERENCE)) return refuse()
      const whole = form === FORM.PLAIN ? undefined : before[beforeAt++]
      if (form === FORM.DIFFERENCE && whole === undefined)
        throw new GodwitError({ code: 'CHUNK_MISSING', image: `of disk ${disk}`, chunks: 1 })
      const now = whole === undefined ? sent : xor(sent, within(whole, block))
      sum = crc32(now, sum)
      this.#versions.sent(key, now)
      if (end === from) parts.at(-1)?.contents.push(now)
      else parts.push({ disk, position: position + from, contents: [now] })
      end = to
    }
    const expected = new DataView(data.buffer, data.byteOffset).getUint32(0)
    if (next !== unpacked.length || sum !== expected) return refuse()
    return parts.map(({ contents, ...part }) => ({ ...part, content: Buffer.concat(contents) }))
  }
}

function xor(a: Uint8Array, b: Uint8Array): Uint8Array {
  const out = new Uint8Array(a.length)
  for (let at = 0; at < a.length; at++) out[at] = (a[at] as number) ^ (b[at] as number)
  return out
}

function zerosIn(bytes: Uint8Array): number {
  let count = 0
  for (let at = 0; at < bytes.length; at++) if (bytes[at] === 0) count++
  return count
}

function unpack(packed: Uint8Array, bytesMax: number): Uint8Array {
  try {
    return zstdDecompressSync(packed, { maxOutputLength: bytesMax })
  } catch {
    return refuse()
  }
}

const refuse = (): never => {
  throw new GodwitError({ code: 'FRAME_INVALID', at: 'passage.blocks', expected: 'changed blocks' })
}
