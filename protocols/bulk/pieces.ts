/**
 * Carries the frames of one channel over several sockets, its lanes (docs/internals/decisions/0012-bulk-sockets.md).
 * Frames are split into numbered pieces, which are sent over any lane and put in order at the other end. On its lane a
 * piece is a frame:
 *
 *   kind, 1 byte │ number, 4 bytes, wraps at 2^32 │ bytes
 *
 *   more     PIECE_BYTES of a frame; the rest follows, with the next numbers
 *   last     the rest of a frame, or all of it
 *   end      no more frames follow
 *   ack      acknowledges the piece of this number on this lane; the bytes are the send time in µs, by a steady clock
 *
 * A piece that is late is sent again over another lane; the first copy to arrive counts.
 *
 * Invariant (test/protocols/bulk/pieces.test.ts): however lanes overtake each other, frames come out once and in order,
 * and at most BULK_AHEAD_PIECES of PIECE_BYTES are held ahead of their turn.
 */
import { lend } from '../buffers.ts'
import { BULK_AHEAD_PIECES, FRAME_BYTES_MAX } from '../limits.ts'

const KINDS = ['more', 'last', 'end', 'ack'] as const
export type Kind = (typeof KINDS)[number]

const HEADER_BYTES = 5
/** The size of an acknowledgement's timestamp in µs, which is enough for nine years. */
const TIME_BYTES = 6
/** The size of the pieces into which a channel's frames are split. With its headers a piece fills one TLS record. */
export const PIECE_BYTES = 16 * 1024 - 4 - HEADER_BYTES

export type Piece = { readonly kind: Kind; readonly number: number; readonly bytes: Uint8Array }

/** Returns the header of a piece, followed by `first`, the beginning of the piece's data. */
export function packPiece(kind: Kind, number: number, first: Uint8Array = EMPTY): Uint8Array {
  const packed = Buffer.allocUnsafe(HEADER_BYTES + first.length)
  packed.writeUInt8(KINDS.indexOf(kind), 0)
  packed.writeUInt32BE(number, 1)
  packed.set(first, HEADER_BYTES)
  return packed
}

/** Parses a piece, whose bytes are a view into `frame`. Returns undefined if the frame is not a piece. */
export function readPiece(frame: Uint8Array): Piece | undefined {
  const kind = KINDS[frame[0] ?? KINDS.length]
  if (kind === undefined || frame.length < HEADER_BYTES) return undefined
  const number = new DataView(frame.buffer, frame.byteOffset).getUint32(1)
  return { kind, number, bytes: frame.subarray(HEADER_BYTES) }
}

export function packAck(number: number, nowMs: number): Uint8Array {
  const time = Buffer.allocUnsafe(TIME_BYTES)
  time.writeUIntBE(Math.round(nowMs * 1_000), 0, TIME_BYTES)
  return packPiece('ack', number, time)
}

/** Returns the send time of an acknowledgement in ms, or undefined if it has none. */
export function ackTimeMs({ bytes }: Piece): number | undefined {
  if (bytes.length !== TIME_BYTES) return undefined
  return Buffer.from(bytes.buffer, bytes.byteOffset).readUIntBE(0, TIME_BYTES) / 1_000
}

const EMPTY = new Uint8Array(0)

export const after = (number: number, count = 1): number => (number + count) >>> 0
/** Returns how far one piece number is ahead of another, modulo 2^32. */
export const ahead = (number: number, of: number): number => (number - of) >>> 0

export const isBefore = (number: number, other: number): boolean => ahead(number, other) >= 2 ** 31

/** Puts the numbered pieces that arrive over a channel's parallel sockets in order, and joins them into frames. */
export class Reassembly {
  readonly #on: { frame(frame: Uint8Array): void; end(): void }
  /** The pieces that arrived out of order, by number. */
  readonly #early = new Map<number, Piece>()
  #next: number
  #parts: Uint8Array[] = []

  constructor(on: { frame(frame: Uint8Array): void; end(): void }, next = 0) {
    this.#on = on
    this.#next = next
  }

  /** The bytes that are buffered in incomplete frames and in pieces that arrived out of order. */
  get arrivingBytes(): number {
    let bytes = this.#parts.length * PIECE_BYTES
    for (const piece of this.#early.values()) bytes += piece.bytes.length
    return bytes
  }

  /** Adds a received piece. Returns false if the sender breaks the protocol, after which the channel is unusable. */
  add(piece: Piece): boolean {
    if (piece.number === this.#next) {
      for (let now: Piece | undefined = piece; now !== undefined; now = this.#early.get(this.#next)) {
        this.#early.delete(this.#next)
        this.#next = after(this.#next)
        if (!this.#append(now)) return false
      }
      return true
    }
    if (isBefore(piece.number, this.#next) || this.#early.has(piece.number)) return true
    if (ahead(piece.number, this.#next) >= BULK_AHEAD_PIECES || piece.bytes.length > PIECE_BYTES) return false
    this.#early.set(piece.number, piece)
    return true
  }

  #append({ kind, bytes }: Piece): boolean {
    if (this.#parts.length * PIECE_BYTES + bytes.length > FRAME_BYTES_MAX) return false
    if (kind === 'end') {
      if (this.#parts.length > 0) return false
      this.#on.end()
      return true
    }
    this.#parts.push(bytes)
    if (kind === 'more') return bytes.length === PIECE_BYTES
    this.#on.frame(join(this.#parts.splice(0)))
    return true
  }
}

function join(parts: readonly Uint8Array[]): Uint8Array {
  const [first = EMPTY] = parts
  if (parts.length === 1) return first
  const whole = lend(parts.reduce((sum, { length }) => sum + length, 0))
  let at = 0
  for (const part of parts) {
    whole.set(part, at)
    at += part.length
  }
  return whole
}
