/**
 * A delta holds the blocks of 4 KiB in which a disk differs from an earlier state (docs/internals/decisions/0030-deltas.md). It is stored,
 * sent and collected as an ordinary image, whose content is:
 *
 *   header   'GWDL', u32 version, u64 size of the disk, u32 number of extents
 *   table    for each extent a u32 first block, and a u32 number of blocks whose top bit means zeros; ascending, padded to a whole block
 *   data     the blocks of the extents that are not zeros, in the order of the table
 *
 * Numbers are big-endian. The last block of a disk may be short, and is padded with zeros. This file is pure.
 *
 * Invariant: a delta may come from a site that is not trusted, so its table leads only to places inside the disk and inside the delta.
 */
import { GodwitError } from '../../protocols/errors.ts'
import { DELTA_EXTENTS_MAX } from '../../protocols/limits.ts'
import { BLOCK_BYTES } from './fingerprint.ts'
import type { ChangedExtent, Extent } from './image-reader.ts'

const MAGIC = 0x4757_444c
const VERSION = 1
const AT = { version: 4, diskBytes: 8, extents: 16 }
export const DELTA_HEADER_BYTES = 20
const ENTRY_BYTES = 8
const ZEROS = 2 ** 31
/**
 * The longest extent in one entry of a disk delta's table. A longer extent is split, because its block count would
 * reach the bit that marks zeros.
 */
const EXTENT_BYTES_MAX = 2 ** 30 * BLOCK_BYTES

/**
 * A part of a disk that is stored in a delta (the blocks that changed since an earlier state). Its data is at `offset`
 * in the delta with the number `delta`; a piece without `offset` is zeros.
 */
export type Piece = Extent & { readonly delta: number; readonly offset: number | undefined }

/** `head` is the delta's header and its table of changed extents. `bytes` is the size of the whole delta. */
export type DeltaLayout = { readonly head: Buffer; readonly pieces: Piece[]; readonly bytes: number }

/**
 * Returns the layout of a delta.
 * @param changed The changed extents, in any order and without overlaps. Each begins at a block boundary, and ends at a
 * block boundary or at the end of the disk.
 */
export function layOutDelta(diskBytes: number, changed: readonly ChangedExtent[]): DeltaLayout {
  const extents = joined(changed.toSorted((a, b) => a.start - b.start))
  const head = Buffer.alloc(headBytesOf(extents.length))
  head.writeUInt32BE(MAGIC)
  head.writeUInt32BE(VERSION, AT.version)
  head.writeBigUInt64BE(BigInt(diskBytes), AT.diskBytes)
  head.writeUInt32BE(extents.length, AT.extents)
  for (const [index, { isZeros, length, start }] of extents.entries()) {
    const at = DELTA_HEADER_BYTES + index * ENTRY_BYTES
    head.writeUInt32BE(start / BLOCK_BYTES, at)
    head.writeUInt32BE(Math.ceil(length / BLOCK_BYTES) + (isZeros ? ZEROS : 0), at + 4)
  }
  return { head, ...parseDelta(head, diskBytes, 0) }
}

/**
 * Returns the size of the header and the table, from the first DELTA_HEADER_BYTES.
 * @throws GodwitError IMAGE_INVALID
 */
export function deltaHeadBytes(header: Buffer): number {
  if (header.readUInt32BE(0) !== MAGIC || header.readUInt32BE(AT.version) !== VERSION)
    throw invalidDelta('it is not of a format that this version reads')
  const extents = header.readUInt32BE(AT.extents)
  if (extents > DELTA_EXTENTS_MAX) throw invalidDelta(`it has more than ${DELTA_EXTENTS_MAX} extents`)
  return headBytesOf(extents)
}

/**
 * Parses and checks a delta's header and table.
 * @param delta The delta's number, which is recorded in each piece.
 * @throws GodwitError IMAGE_INVALID
 */
export function parseDelta(head: Buffer, diskBytes: number, delta: number): Omit<DeltaLayout, 'head'> {
  let bytes = deltaHeadBytes(head)
  if (head.readBigUInt64BE(AT.diskBytes) !== BigInt(diskBytes))
    throw invalidDelta('it is of a disk of another size')
  const pieces: Piece[] = []
  let end = 0
  for (let index = 0; index < head.readUInt32BE(AT.extents); index++) {
    const at = DELTA_HEADER_BYTES + index * ENTRY_BYTES
    const start = head.readUInt32BE(at) * BLOCK_BYTES
    const isZeros = head.readUInt32BE(at + 4) >= ZEROS
    const padded = (head.readUInt32BE(at + 4) % ZEROS) * BLOCK_BYTES
    if (start < end || padded === 0 || start + padded >= diskBytes + BLOCK_BYTES)
      throw invalidDelta('its extents overlap, or lie outside the disk')
    end = start + padded
    pieces.push({
      start,
      length: Math.min(end, diskBytes) - start,
      delta,
      offset: isZeros ? undefined : bytes,
    })
    if (!isZeros) bytes += padded
  }
  return { pieces, bytes }
}

/**
 * Returns the disk extents of `older` and `newer`, without the parts of `older` that `newer` covers. Both inputs and
 * the result are in ascending order.
 */
export function overlaid(older: readonly Piece[], newer: readonly Piece[]): Piece[] {
  const all: Piece[] = []
  let next = 0
  let covered = 0
  for (const piece of older) {
    const end = endOf(piece)
    for (let cover = newer[next]; cover !== undefined && cover.start < end; cover = newer[++next]) {
      const start = Math.max(piece.start, covered)
      if (start < cover.start) all.push(partOf(piece, start, cover.start))
      all.push(cover)
      covered = endOf(cover)
    }
    if (covered < end) all.push(partOf(piece, Math.max(piece.start, covered), end))
  }
  return all.concat(newer.slice(next))
}

/** Returns the parts of ascending pieces that lie in an extent. */
export function piecesIn(pieces: readonly Piece[], extent: Extent): Piece[] {
  const parts: Piece[] = []
  const first = firstWhere(pieces, (piece) => endOf(piece) > extent.start)
  for (let index = first; (pieces[index]?.start ?? Infinity) < endOf(extent); index++) {
    const piece = pieces[index] as Piece
    parts.push(partOf(piece, Math.max(piece.start, extent.start), Math.min(endOf(piece), endOf(extent))))
  }
  return parts
}

/** Returns a function that finds the parts of the disk whose data lie in an extent of this delta. */
export function placesOfData({ pieces }: DeltaLayout): (extent: Extent) => Piece[] {
  const swapped = (piece: Piece): Piece => ({ ...piece, start: piece.offset as number, offset: piece.start })
  const byOffset = pieces.filter(({ offset }) => offset !== undefined).map(swapped)
  return (extent) => piecesIn(byOffset, extent).map(swapped)
}

export const extentOf = ({ length, offset, start }: Piece): ChangedExtent =>
  offset === undefined ? { start, length, isZeros: true } : { start, length }

export const invalidDelta = (why: string): GodwitError =>
  new GodwitError({ code: 'IMAGE_INVALID', path: 'the delta of a recovery point', why })

const headBytesOf = (extents: number): number =>
  Math.ceil((DELTA_HEADER_BYTES + extents * ENTRY_BYTES) / BLOCK_BYTES) * BLOCK_BYTES

const endOf = ({ length, start }: Extent): number => start + length

function partOf(piece: Piece, start: number, end: number): Piece {
  if (start === piece.start && end === endOf(piece)) return piece
  const offset = piece.offset === undefined ? undefined : piece.offset + start - piece.start
  return { start, length: end - start, delta: piece.delta, offset }
}

/** Joins adjacent extents that are both data or both zeros, and splits extents that are too long for a table entry. */
function joined(extents: readonly ChangedExtent[]): ChangedExtent[] {
  const all: ChangedExtent[] = []
  for (const extent of extents) {
    const last = all.at(-1)
    const isNext = last !== undefined && endOf(last) === extent.start && last.isZeros === extent.isZeros
    const start = isNext ? last.start : extent.start
    if (isNext) all.pop()
    for (let at = start; at < endOf(extent); at += EXTENT_BYTES_MAX)
      all.push({ ...extent, start: at, length: Math.min(EXTENT_BYTES_MAX, endOf(extent) - at) })
  }
  return all
}

/**
 * Returns the index of the first piece for which `isPast` is true, by binary search. `isPast` must be false for a first
 * part of the pieces, and true for the rest.
 */
function firstWhere(pieces: readonly Piece[], isPast: (piece: Piece) => boolean): number {
  let low = 0
  for (let high = pieces.length; low < high;) {
    const middle = (low + high) >>> 1
    if (isPast(pieces[middle] as Piece)) high = middle
    else low = middle + 1
  }
  return low
}
