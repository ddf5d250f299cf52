/**
 * The format of a frame of a guest's memory:
 *
 *   u32 CRC-32 of the stream so far │ u32 length │ zstd, with a checksum, of:
 *     u8 1 when the stream ends here │ u32 length, layout (layout.ts) │ u32 length, sources │ u32 length, bytes │ pages and differences
 *
 * The sources tell for each page where its content comes from: runs of a kind, a count and, except for PLAIN, the
 * signed distance of the run's first slot or block from the end of the previous run of that kind.
 */
import { constants, zstdCompressSync, zstdDecompressSync, type ZstdOptions } from 'node:zlib'
import { u32 } from '../../protocols/big-endian.ts'
import { free } from '../../protocols/buffers.ts'
import { invalidFrame } from './invalid-frame.ts'
import { NumberReader, NumberWriter } from './numbers.ts'

export const SOURCE = {
  /** The page's content is in this frame. */
  PLAIN: 0,
  /** The page's content is in this frame, and both ends keep it in a slot of their cache of sent pages. */
  KEPT: 1,
  /**
   * This frame has the page's XOR with an earlier version, which both ends keep in a slot. The new content then
   * replaces that version.
   */
  CHANGED: 2,
  /** The page equals an earlier page version that both ends keep in a numbered slot. */
  SAME: 3,
  /** The page equals a block of image 0. The kind for image n is `IMAGE + n`. */
  IMAGE: 4,
} as const

/** Where the content of a page comes from. `place` is the number of a version slot or of an image's block. */
export type Source = { readonly kind: number; readonly place: number }

export type Frame = {
  readonly isLast: boolean
  /** The CRC-32 of QEMU's stream from its beginning to the end of this frame. */
  readonly checksum: number
  readonly layout: Uint8Array
  readonly sources: Uint8Array
  readonly bytes: Uint8Array
  readonly pages: Uint8Array
}

/** The default zstd level. migration/live/effort.ts may choose another level to suit the link. */
export const LEVEL = 3
const HEAD_BYTES = 8
/** Extra space in an output buffer. It covers zstd's overhead on incompressible content, and zlib's minimum buffer size. */
const SPARE_BYTES = 8 * 1024
/**
 * The largest uncompressed frame: its part of the stream, and as much again for the worst layout, in which no pages are
 * consecutive.
 */
const CONTENT_BYTES_MAX = 2 * 1024 * 1024

/** Serialises a frame without compressing it. `packFrame` compresses such frames, on any thread and in any order. */
export function layFrame(
  frame: Omit<Frame, 'pages'> & { readonly pages: readonly Uint8Array[] },
): Uint8Array {
  const lanes = [frame.layout, frame.sources, frame.bytes].flatMap((part) => [u32(part.length), part])
  const parts = [Buffer.of(frame.isLast ? 1 : 0), ...lanes, ...frame.pages]
  const length = parts.reduce((sum, part) => sum + part.length, 0)
  return Buffer.concat([u32(frame.checksum), u32(length), ...parts])
}

/** Compresses a frame from `layFrame`, and frees `laid`. */
export function packFrame(laid: Uint8Array, level = LEVEL): Uint8Array {
  return joinFrame(laid, zstdCompressSync(...packing(laid, level)))
}

/** Returns the arguments for compressing a frame with zstd. */
export function packing(laid: Uint8Array, level: number): [content: Uint8Array, options: ZstdOptions] {
  const content = laid.subarray(HEAD_BYTES)
  const options: ZstdOptions & { readonly pledgedSrcSize: number } = {
    params: { [constants.ZSTD_c_compressionLevel]: level, [constants.ZSTD_c_checksumFlag]: 1 },
    // A buffer of this size lets zlib handle the whole frame in one call, instead of one call for each 16 KiB.
    chunkSize: content.length + SPARE_BYTES,
    // With the size known zstd is a fifth faster. Node passes the option on, but its types lack it.
    pledgedSrcSize: content.length,
  }
  return [content, options]
}

/** Joins the header of `laid` with its compressed content, and frees both inputs. */
export function joinFrame(laid: Uint8Array, packed: Uint8Array): Uint8Array {
  const frame = Buffer.concat([laid.subarray(0, HEAD_BYTES), packed])
  free(laid)
  free(packed)
  return frame
}

/**
 * Decompresses and parses a frame.
 * @throws GodwitError FRAME_INVALID, and no other error, whatever the bytes are.
 */
export function decodeFrame(encoded: Uint8Array): Frame {
  const head = Buffer.from(encoded.buffer, encoded.byteOffset, encoded.length)
  if (head.length < HEAD_BYTES) return invalidFrame()
  const length = head.readUInt32BE(HEAD_BYTES - 4)
  const content = unpack(head.subarray(HEAD_BYTES), length)
  let at = 1
  const next = (): Buffer => {
    if (at + 4 > content.length) return invalidFrame()
    const end = at + 4 + content.readUInt32BE(at)
    if (end > content.length) return invalidFrame()
    const part = content.subarray(at + 4, end)
    at = end
    return part
  }
  const layout = next()
  const sources = next()
  const bytes = next()
  return {
    isLast: content[0] === 1,
    checksum: head.readUInt32BE(0),
    layout,
    sources,
    bytes,
    pages: content.subarray(at),
  }
}

function unpack(packed: Uint8Array, length: number): Buffer {
  if (length > CONTENT_BYTES_MAX) return invalidFrame()
  try {
    const content = zstdDecompressSync(packed, {
      chunkSize: length + SPARE_BYTES,
      maxOutputLength: length + 1,
    })
    return content.length === length ? content : invalidFrame()
  } catch {
    return invalidFrame()
  }
}

export function encodeSources(sources: readonly Source[]): Uint8Array {
  const numbers = new NumberWriter()
  const expected: number[] = []
  for (let at = 0; at < sources.length;) {
    const { kind, place } = sources[at] as Source
    let count = 1
    for (; follows(sources[at + count], kind, place + count); count++);
    numbers.put(kind)
    numbers.put(count)
    if (kind !== SOURCE.PLAIN) numbers.putSigned(place - (expected[kind] ?? 0))
    expected[kind] = place + count
    at += count
  }
  return numbers.take()
}

const follows = (source: Source | undefined, kind: number, place: number): boolean =>
  source?.kind === kind && (kind === SOURCE.PLAIN || source.place === place)

/**
 * Decodes the source of each page in a frame.
 * @throws GodwitError FRAME_INVALID if the bytes are malformed or describe more than `pagesMax` pages.
 */
export function decodeSources(encoded: Uint8Array, pagesMax: number): Source[] {
  const numbers = new NumberReader(encoded)
  const sources: Source[] = []
  const expected = new Map<number, number>()
  while (!numbers.isAtEnd) {
    const kind = numbers.next()
    const count = numbers.next()
    if (sources.length + count > pagesMax) return invalidFrame()
    const place = kind === SOURCE.PLAIN ? 0 : (expected.get(kind) ?? 0) + numbers.nextSigned()
    if (place < 0) return invalidFrame()
    for (let at = 0; at < count; at++) sources.push({ kind, place: place + at })
    expected.set(kind, place + count)
  }
  return sources
}
