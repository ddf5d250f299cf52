/**
 * A frame of a guest's memory:
 *
 *   u32 CRC-32 of the stream so far │ u32 length │ zstd, with a checksum, of:
 *     u8 1 when the stream ends here │ u32 length, layout (layout.ts) │ u32 length, sources │ u32 length, bytes │ pages and differences
 *
 * The sources tell for each page where its content comes from: runs of a kind, a count and, except for PLAIN, the signed
 * distance of the first place from the one after the last place of that kind.
 */
import { constants, zstdCompressSync, zstdDecompressSync, type ZstdOptions } from 'node:zlib'
import { free } from '../../protocols/buffers.ts'
import { invalidFrame } from './invalid-frame.ts'
import { NumberReader, NumberWriter } from './numbers.ts'

export const SOURCE = {
  /** In this frame. */
  PLAIN: 0,
  /** In this frame, and kept in a slot. */
  KEPT: 1,
  /** The difference from the version in a slot is in this frame. The slot then has the page. */
  CHANGED: 2,
  /** As the version in a slot. */
  SAME: 3,
  /** A block of image 0; other images follow. */
  IMAGE: 4,
} as const

/** Where the content of a page comes from; `place`: a slot or a block. */
export type Source = { readonly kind: number; readonly place: number }

export type Frame = {
  readonly isLast: boolean
  /** Of the stream from its beginning to the end of this frame. */
  readonly checksum: number
  readonly layout: Uint8Array
  readonly sources: Uint8Array
  readonly bytes: Uint8Array
  readonly pages: Uint8Array
}

/** Of zstd, unless the link calls for another (migration/live/effort.ts). */
export const LEVEL = 3
const HEAD_BYTES = 8
/** What zstd adds to content that it cannot compress, and zlib's least size of a buffer. */
const SPARE_BYTES = 8 * 1024
/** The part of the stream, and as much again for a layout in which no page follows another. */
const CONTENT_BYTES_MAX = 2 * 1024 * 1024

/** The frame before zstd. `packFrame` completes it, on any thread and in any order. */
export function layFrame(
  frame: Omit<Frame, 'pages'> & { readonly pages: readonly Uint8Array[] },
): Uint8Array {
  const lanes = [frame.layout, frame.sources, frame.bytes].flatMap((part) => [u32(part.length), part])
  const parts = [Buffer.of(frame.isLast ? 1 : 0), ...lanes, ...frame.pages]
  const length = parts.reduce((sum, part) => sum + part.length, 0)
  return Buffer.concat([u32(frame.checksum), u32(length), ...parts])
}

/** Frees `laid`. */
export function packFrame(laid: Uint8Array, level = LEVEL): Uint8Array {
  return joinFrame(laid, zstdCompressSync(...packing(laid, level)))
}

/** What zstd is called with. */
export function packing(laid: Uint8Array, level: number): [content: Uint8Array, options: ZstdOptions] {
  const content = laid.subarray(HEAD_BYTES)
  const options: ZstdOptions & { readonly pledgedSrcSize: number } = {
    params: { [constants.ZSTD_c_compressionLevel]: level, [constants.ZSTD_c_checksumFlag]: 1 },
    // One call of zlib for the whole frame, not one for each 16 KiB.
    chunkSize: content.length + SPARE_BYTES,
    // With the size known zstd is a fifth faster. Node passes the option on, but its types lack it.
    pledgedSrcSize: content.length,
  }
  return [content, options]
}

/** The frame, from what zstd has made of it. Frees both. */
export function joinFrame(laid: Uint8Array, packed: Uint8Array): Uint8Array {
  const frame = Buffer.concat([laid.subarray(0, HEAD_BYTES), packed])
  free(laid)
  free(packed)
  return frame
}

function u32(value: number): Buffer {
  const bytes = Buffer.alloc(4)
  bytes.writeUInt32BE(value)
  return bytes
}

/** @throws GodwitError FRAME_INVALID, and no other error, whatever the bytes are */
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
  const [layout, sources, bytes] = [next(), next(), next()]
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

/** @throws GodwitError FRAME_INVALID, also when there are more than `pagesMax`. */
export function decodeSources(encoded: Uint8Array, pagesMax: number): Source[] {
  const numbers = new NumberReader(encoded)
  const sources: Source[] = []
  const expected = new Map<number, number>()
  while (!numbers.isAtEnd) {
    const [kind, count] = [numbers.next(), numbers.next()]
    if (sources.length + count > pagesMax) return invalidFrame()
    const place = kind === SOURCE.PLAIN ? 0 : (expected.get(kind) ?? 0) + numbers.nextSigned()
    if (place < 0) return invalidFrame()
    for (let at = 0; at < count; at++) sources.push({ kind, place: place + at })
    expected.set(kind, place + count)
  }
  return sources
}
