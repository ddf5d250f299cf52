/**
 * The file format of segments: a sequence of records,
 *
 *   'GWCF', u8 version, u24 key, u32 chunkBytes, u32 frameBytes, 32 bytes chunk id, u32 CRC-32, frameBytes of payload
 *
 * Numbers are big-endian. The CRC covers the 48 bytes before it and the payload, so a segment can be scanned without
 * keys. In version 1 the payload is the frame, and the key 0. In version 2 the frame is encrypted with that key
 * (frame-keys.ts), and the first 48 bytes are authenticated with it. All records of a segment have the same key.
 *
 * Versions 3 and 4 are 1 and 2 with a link before the frame, which is never encrypted:
 *
 *   u8 1, u32 wholeBytes, 32 bytes id of the base       the frame is a patch (storage/images/patch.ts)
 *   u8 2, u32 wholeBytes, u32 file, u48 position, zeros the frame is empty: the chunk is in a held file (../in-place/held-files.ts)
 *
 * If a chunk has several records, the last record counts.
 */
import { crc32 } from 'node:zlib'
import type { ChunkId } from '../../../protocols/ids.ts'
import { CHUNK_BYTES_MAX, CHUNK_FRAME_SLACK } from '../../../protocols/limits.ts'
import { type FrameKey, type FrameKeys, openFrame, SEALED_BYTES, sealFrame } from './frame-keys.ts'

export const HEADER_BYTES = 52
/** The size of the header's first part, which contains the version and the key id. */
export const HEAD_BYTES = 8
const MAGIC = 0x47574346
const PLAIN = 1
const ENCRYPTED = 2
/**
 * The number that is added to a record's version if the record has a link, which points to a patch's base chunk or into
 * a disk's file.
 */
const LINKED = 2
export const LINK_BYTES = 37
const PATCH = 1
const REFERENCE = 2
/** The size of the header before the CRC. */
const ABOUT_BYTES = HEADER_BYTES - 4

/** The location of a frame in a segment. `offset` is that of its header, and `frameBytes` is the size of its payload. */
export type ChunkLocation = {
  readonly segment: number
  readonly offset: number
  readonly frameBytes: number
  readonly chunkBytes: number
  readonly link?: Link
}

/**
 * A pointer to the rest of a chunk: a patch's base, or a position in a disk's file. `wholeBytes` is roughly the size
 * that the chunk would have as a whole frame.
 */
export type Link = { readonly wholeBytes: number } & (
  | { readonly base: ChunkId }
  | { readonly file: number; readonly position: number }
)

export const baseOf = (place: ChunkLocation | undefined): ChunkId | undefined =>
  place?.link !== undefined && 'base' in place.link ? place.link.base : undefined

export const fileOf = (place: ChunkLocation | undefined): number | undefined =>
  place?.link !== undefined && 'file' in place.link ? place.link.file : undefined

/** Returns the chunk's position in a disk's file if the record refers to such a file, or 0 for other records. */
export const positionOf = ({ link }: ChunkLocation): number =>
  link !== undefined && 'file' in link ? link.position : 0

export const isSamePlace = (a: ChunkLocation | undefined, b: ChunkLocation): boolean =>
  a?.segment === b.segment && a.offset === b.offset

export function encodeLink(link: Link): Buffer {
  const bytes = Buffer.alloc(LINK_BYTES)
  bytes.writeUInt8('base' in link ? PATCH : REFERENCE)
  bytes.writeUInt32BE(link.wholeBytes, 1)
  if ('base' in link) bytes.write(link.base, 5, 'hex')
  else bytes.writeUIntBE(link.position, bytes.writeUInt32BE(link.file, 5), 6)
  return bytes
}

export function decodeLink(bytes: Buffer): Link {
  const wholeBytes = bytes.readUInt32BE(1)
  return bytes.readUInt8() === PATCH
    ? { wholeBytes, base: bytes.toString('hex', 5, LINK_BYTES) }
    : { wholeBytes, file: bytes.readUInt32BE(5), position: bytes.readUIntBE(9, 6) }
}

/** An offset in a segment. */
export type Position = { readonly segment: number; readonly offset: number }

export type Header = {
  readonly id: ChunkId
  /** The id of the encryption key, or 0 if the frame is not encrypted. */
  readonly key: number
  readonly frameBytes: number
  readonly chunkBytes: number
  readonly crc: number
  /** The size of the record's link (its pointer to a base chunk or into a disk's file), or 0 if it has none. */
  readonly linkBytes: number
}

/** Encodes a record; returns its parts in order. An encrypted frame is in a new buffer. */
export function encodeRecord(
  id: ChunkId,
  frame: Uint8Array,
  chunkBytes: number,
  key: FrameKey | undefined,
  link?: Link,
): Uint8Array[] {
  const linked = link === undefined ? [] : [encodeLink(link)]
  const header = Buffer.alloc(HEADER_BYTES)
  header.writeUInt32BE(MAGIC)
  header.writeUInt8((key === undefined ? PLAIN : ENCRYPTED) + linked.length * LINKED, 4)
  header.writeUIntBE(key?.id ?? 0, 5, 3)
  header.writeUInt32BE(chunkBytes, 8)
  header.writeUInt32BE(linked.length * LINK_BYTES + frame.length + (key === undefined ? 0 : SEALED_BYTES), 12)
  header.write(id, 16, 'hex')
  const sealed = key === undefined ? [frame] : sealFrame(key, header.subarray(0, ABOUT_BYTES), frame)
  const payload = [...linked, ...sealed].filter(({ length }) => length > 0)
  header.writeUInt32BE(checksum(header, ...payload), ABOUT_BYTES)
  return [header, ...payload]
}

/**
 * Returns the key id from a record's first bytes: 0 if the record is not encrypted, and `undefined` if the bytes are
 * not a header.
 */
export function keyIn(head: Buffer): number | undefined {
  if (head.length < HEAD_BYTES || head.readUInt32BE(0) !== MAGIC) return undefined
  const version = head.readUInt8(4)
  const key = head.readUIntBE(5, 3)
  const expected = key === 0 ? PLAIN : ENCRYPTED
  return version === expected || version === expected + LINKED ? key : undefined
}

/** Decodes a record's header without checking the CRC. Returns `undefined` for bytes that cannot be a header. */
export function decodeHeader(bytes: Buffer): Header | undefined {
  const key = keyIn(bytes)
  if (key === undefined || bytes.length < HEADER_BYTES) return undefined
  const chunkBytes = bytes.readUInt32BE(8)
  const frameBytes = bytes.readUInt32BE(12)
  const linkBytes = bytes.readUInt8(4) > LINKED ? LINK_BYTES : 0
  const added = linkBytes + (key === 0 ? 0 : SEALED_BYTES)
  if (chunkBytes < 1 || chunkBytes > CHUNK_BYTES_MAX || frameBytes < added) return undefined
  if (frameBytes > chunkBytes + CHUNK_FRAME_SLACK + added) return undefined
  return {
    id: bytes.toString('hex', 16, ABOUT_BYTES),
    key,
    chunkBytes,
    frameBytes,
    crc: bytes.readUInt32BE(ABOUT_BYTES),
    linkBytes,
  }
}

/**
 * Returns the frame of a record, or `undefined` if the record is damaged, belongs to another chunk, or needs a missing
 * key.
 */
export function frameIn(record: Buffer, id: ChunkId, keys: FrameKeys): Uint8Array | undefined {
  const header = decodeHeader(record)
  if (header === undefined || header.id !== id) return undefined
  const payload = record.subarray(HEADER_BYTES, HEADER_BYTES + header.frameBytes)
  if (payload.length !== header.frameBytes || checksum(record, payload) !== header.crc) return undefined
  const frame = payload.subarray(header.linkBytes)
  if (header.key === 0) return frame
  const key = keys.byId.get(header.key)
  return key && openFrame(key, record.subarray(0, ABOUT_BYTES), frame)
}

export const checksum = (header: Uint8Array, ...payload: readonly Uint8Array[]): number =>
  payload.reduce((sum, part) => crc32(part, sum), crc32(header.subarray(0, ABOUT_BYTES)))
