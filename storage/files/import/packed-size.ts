/**
 * Finds a lower bound on the decompressed size of a file, in about a second and without decompressing it. A file that
 * was compressed from a pipe, or joined from several files, states no size in its header, and it takes hours to read
 * terabytes of zeros.
 *
 * Invariant: the result is never too high, so no file within the size limit of an image is refused by it.
 */
import type { FileHandle } from 'node:fs/promises'
import type { Packing } from '../../images/file-kinds.ts'
import type { Extent } from '../../images/image-reader.ts'
import { ByteStream } from './byte-stream.ts'
import { outputOf } from '../workers/subprocess.ts'
import { unpack } from './unpacker.ts'

export type PackedFile = { readonly file: FileHandle; readonly path: string; readonly part: Extent }

/** The compression ratio that each format reaches on zeros, rounded up. */
export const RATIO_MAX: Readonly<Record<Packing, number>> = {
  lzop: 260,
  gzip: 1_100,
  xz: 7_500,
  zstd: 32_768,
  bzip2: 2_500_000,
}

/**
 * Only this many bytes at the start of a file are examined. 16 TiB of zeros take 512 MiB in zstd, and up to 18 MiB in
 * bzip2.
 */
const COUNTED_BYTES = { zstd: 1024 ** 3, bzip2: 64 * 1024 ** 2 }
const READ_BYTES = 1024 ** 2
/** The timeout of `xz --list`, which reads only the index at the end of each stream. */
const LIST_MS = 10_000

export function leastUnpackedBytes(by: Packing, packed: PackedFile): Promise<number> {
  // gzip and lzop get no estimate. gzip stores its size only modulo 4 GiB, and needs a file of 16 GiB to hold 16 TiB.
  // lzop needs an even larger file.
  if (by === 'gzip' || by === 'lzop') return Promise.resolve(0)
  return { xz: ofXz, zstd: ofZstd, bzip2: ofBzip2 }[by](packed)
}

async function ofXz({ part, path }: PackedFile): Promise<number> {
  if (part.start !== 0) return 0
  // A failure is ignored here, because decompression later reports a missing tool or a damaged file.
  const listed = await outputOf(['xz', '--robot', '--list', '--', path], LIST_MS)
  return Number(/^totals(?:\t\d+){3}\t(\d+)/m.exec(listed)?.[1] ?? 0)
}

/**
 * Sums up sizes from the headers of zstd frames and blocks (RFC 8878). Raw and RLE blocks state their size. Compressed
 * blocks count as empty.
 */
async function ofZstd(packed: PackedFile): Promise<number> {
  const end = Math.min(packed.part.length, COUNTED_BYTES.zstd)
  let bytes = 0
  let position = 0
  /** The number of bytes that follow the current frame's last block, or `undefined` between frames. */
  let trailer: number | undefined
  while (position < end) {
    const window = await readAt(packed, position, READ_BYTES)
    // The loop stops 8 bytes early, so that the longest zstd header fits in the bytes that were read. The bytes that
    // this skips at the end of the file are too few to matter.
    const last = window.length - 8
    if (last <= 0) break
    let at = 0
    while (at < last) {
      const word = window.readUInt32LE(at)
      if (trailer !== undefined) {
        const type = (word >> 1) & 3
        const size = (word & 0xff_ffff) >> 3
        if (type === 3 || size > 128 * 1024) return bytes
        if (type !== 2) bytes += size
        at += 3 + (type === 1 ? 1 : size)
        if ((word & 1) === 0) continue
        at += trailer
        trailer = undefined
      } else if (word === 0xfd2f_b528) {
        const flags = window.readUInt8(at + 4)
        const sizeBytes = flags >> 6 === 0 ? (flags >> 5) & 1 : 2 ** (flags >> 6)
        at += 5 + Number((flags & 0x20) === 0) + ((2 ** (flags & 3)) >> 1) + sizeBytes
        trailer = flags & 4
      } else if (word >>> 4 === 0x184_d2a5) at += 8 + window.readUInt32LE(at + 4)
      else return bytes
    }
    position += at
  }
  return bytes
}

/** The 48-bit magic numbers that mark a block of bzip2, and the end of a stream. They may begin at any bit. */
const BLOCK = 0x3141_5926_5359n
const END = 0x1772_4538_5090n
/**
 * Only bzip2 blocks up to this compressed size are counted. A block that expands to megabytes of one byte value takes
 * about 35 bytes.
 */
const RUN_BYTES_MAX = 64
/** The most distinct bzip2 blocks that are decompressed to estimate a file's size, which takes a tenth of a second each. */
const RUNS_MAX = 8

/**
 * Returns a lower bound on the decompressed size of a bzip2 file. Blocks state no size, but equal blocks have equal
 * checksums. So one instance of each frequent block is decompressed, and its size is multiplied by its count.
 */
async function ofBzip2(packed: PackedFile): Promise<number> {
  const kinds = new Map<number, { count: number; readonly bits: string }>()
  for (
    let position = 0;
    position < Math.min(packed.part.length, COUNTED_BYTES.bzip2);
    position += READ_BYTES
  ) {
    const window = await readAt(packed, position, READ_BYTES)
    const marks = [...marksIn(window, BLOCK), ...marksIn(window, END)].toSorted((a, b) => a.bit - b.bit)
    for (const [index, { bit, magic }] of marks.entries()) {
      const length = (marks[index + 1]?.bit ?? Infinity) - bit
      if (magic !== BLOCK || length < 128 || length > 8 * RUN_BYTES_MAX) continue
      const checksum = Math.floor(window.readUIntBE((bit >> 3) + 6, 5) / 2 ** (8 - (bit & 7))) % 2 ** 32
      const kind = kinds.get(checksum)
      if (kind !== undefined) kind.count++
      else if (kinds.size < 1_024) kinds.set(checksum, { count: 1, bits: bitsOf(window, bit, length) })
    }
  }
  let bytes = 0
  for (const { bits, count } of [...kinds.values()].toSorted((a, b) => b.count - a.count).slice(0, RUNS_MAX))
    bytes += count * (await bytesOfBlock(bits))
  return bytes
}

/** Yields the bit positions of a magic number, by searching for five whole bytes of it at each of the eight bit shifts. */
function* marksIn(window: Buffer, magic: bigint): Generator<{ bit: number; magic: bigint }> {
  for (let shift = 0; shift < 8; shift++) {
    const shifted = Buffer.alloc(8)
    shifted.writeBigUInt64BE(magic << BigInt(16 - shift))
    const middle = shifted.subarray(1, 6)
    for (let at = window.indexOf(middle, 1); at !== -1; at = window.indexOf(middle, at + 1))
      yield { bit: 8 * (at - 1) + shift, magic }
  }
}

const bitsOf = (bytes: Buffer, first: number, length: number): string =>
  [...bytes.subarray(first >> 3, ((first + length) >> 3) + 1)]
    .map((byte) => byte.toString(2).padStart(8, '0'))
    .join('')
    .slice(first & 7, (first & 7) + length)

/**
 * Returns the decompressed size of one bzip2 block, or 0 if the bits are not a block. The block is wrapped in a stream
 * of its own, whose checksum is that of the block.
 */
async function bytesOfBlock(block: string): Promise<number> {
  const bits = `${block}${END.toString(2).padStart(48, '0')}${block.slice(48, 80)}`
  const body = (bits.match(/.{1,8}/g) ?? []).map((byte) => Number.parseInt(byte.padEnd(8, '0'), 2))
  const alone = (async function* () {
    yield Buffer.from([...Buffer.from('BZh9'), ...body])
  })()
  const stream = new ByteStream(unpack('bzip2', alone, '').parts)
  return stream.skip(Infinity).then(
    () => stream.position,
    () => 0,
  )
}

async function readAt({ file, part }: PackedFile, position: number, bytes: number): Promise<Buffer> {
  const room = Buffer.allocUnsafe(Math.min(bytes, part.length - position))
  const { bytesRead } = await file.read(room, 0, room.length, part.start + position)
  return room.subarray(0, bytesRead)
}
