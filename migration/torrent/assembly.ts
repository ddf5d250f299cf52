/**
 * Assembles the chunks of a file from the pieces of its torrent. A file may start and end inside a piece, and a piece
 * may be smaller or larger than a chunk, and no power of two.
 *
 * Invariant: each piece is added once, so a chunk is complete when it has all of its bytes. Bound: incomplete chunks
 * are those of the requested pieces (chunk-window.ts), and two more at the ends of each.
 */
import { CHUNK_BYTES } from '../../protocols/limits.ts'
import { chunkCount, chunkLength } from '../../storage/images/manifest.ts'

/** Position of a file in its torrent. */
export type FilePosition = {
  /** The offset of the file's first byte in the torrent. */
  readonly offset: number
  /** Size of the file. */
  readonly bytes: number
  readonly pieceBytes: number
  /** Size of the torrent. */
  readonly torrentBytes: number
}

export type Span = { readonly from: number; readonly to: number }
export type CompleteChunk = { readonly index: number; readonly content: Uint8Array }

/** Returns the first and the last piece that contain bytes of chunk `index`. */
export function piecesOf(placed: FilePosition, index: number): Span {
  const start = placed.offset + index * CHUNK_BYTES
  const end = start + chunkLength(diskOf(placed), index)
  return {
    from: Math.floor(start / placed.pieceBytes),
    to: Math.floor((end - 1) / placed.pieceBytes),
  }
}

/** Returns the range of chunks that contain bytes of `piece`. `to` is below `from` if the piece lies outside the file. */
export function chunksOf(placed: FilePosition, piece: number): Span {
  const { start, end } = partIn(placed, piece)
  if (start >= end) return { from: 0, to: -1 }
  return { from: Math.floor(start / CHUNK_BYTES), to: Math.floor((end - 1) / CHUNK_BYTES) }
}

/** Returns the byte range of the file that lies in a torrent piece, counted from the file's start. */
function partIn(
  { offset, bytes, pieceBytes, torrentBytes }: FilePosition,
  piece: number,
): { start: number; end: number } {
  const start = piece * pieceBytes
  const end = Math.min(start + pieceBytes, torrentBytes)
  return { start: Math.max(0, start - offset), end: Math.min(bytes, end - offset) }
}

const diskOf = ({ bytes }: Pick<FilePosition, 'bytes'>): { bytes: number; chunkBytes: number } => ({
  bytes,
  chunkBytes: CHUNK_BYTES,
})
export const chunksIn = (placed: FilePosition): number => chunkCount(diskOf(placed))

export class Assembly {
  readonly #position: FilePosition
  readonly #incomplete = new Map<number, { readonly content: Uint8Array; filled: number }>()

  constructor(placed: FilePosition) {
    this.#position = placed
  }

  /** Memory taken by incomplete chunks. */
  get incompleteBytes(): number {
    return this.#incomplete.size * CHUNK_BYTES
  }

  /** Adds a verified piece; returns the chunks that it completes. */
  add(piece: number, content: Uint8Array): CompleteChunk[] {
    const { offset, pieceBytes } = this.#position
    const { start, end } = partIn(this.#position, piece)
    const { from, to } = chunksOf(this.#position, piece)
    const complete: CompleteChunk[] = []
    for (let index = from; index <= to; index++) {
      const length = chunkLength(diskOf(this.#position), index)
      const first = Math.max(start, index * CHUNK_BYTES)
      const last = Math.min(end, index * CHUNK_BYTES + length)
      const part = content.subarray(first + offset - piece * pieceBytes, last + offset - piece * pieceBytes)
      if (part.length === length) {
        complete.push({ index, content: part })
        continue
      }
      const chunk = this.#incomplete.get(index) ?? { content: new Uint8Array(length), filled: 0 }
      chunk.content.set(part, first - index * CHUNK_BYTES)
      chunk.filled += part.length
      if (chunk.filled === length) {
        this.#incomplete.delete(index)
        complete.push({ index, content: chunk.content })
      } else this.#incomplete.set(index, chunk)
    }
    return complete
  }
}
