/**
 * Frames on a stream: four bytes of length, big-endian, then the frame. The reader copies each byte once, into a buffer
 * that belongs to the receiver, which may return it to the buffer pool (buffers.ts).
 */
import { lend } from '../buffers.ts'
import { FRAME_BYTES_MAX } from '../limits.ts'

export const LENGTH_BYTES = 4
/** The most bytes for the id and status that requests put in front of a frame. */
const ENVELOPE_BYTES_MAX = 16
/** The size of the header that yamux adds to each piece that it sends. */
const MUXER_HEADER_BYTES = 12

/**
 * Returns one buffer with the length, `head` and `frame`. The length includes `restBytes`, which the caller writes
 * separately.
 */
export function packFrame(frame: Uint8Array, head: Uint8Array = EMPTY, restBytes = 0): Uint8Array {
  const packed = Buffer.allocUnsafe(LENGTH_BYTES + head.length + frame.length)
  packed.writeUInt32BE(head.length + frame.length + restBytes, 0)
  packed.set(head, LENGTH_BYTES)
  packed.set(frame, LENGTH_BYTES + head.length)
  return packed
}

const EMPTY = new Uint8Array(0)

/** Returns the size of a frame on the wire, without encryption and TCP. */
export const wireBytes = (frameBytes: number): number => LENGTH_BYTES + MUXER_HEADER_BYTES + frameBytes

export class FrameReader {
  readonly #onFrame: (frame: Uint8Array) => void
  readonly #length = Buffer.alloc(LENGTH_BYTES)
  #lengthHave = 0
  #frame: Uint8Array | undefined
  #frameHave = 0

  constructor(onFrame: (frame: Uint8Array) => void) {
    this.#onFrame = onFrame
  }

  /** True in the middle of a frame: a stream that ends here was cut short. */
  get partial(): boolean {
    return this.#lengthHave > 0
  }

  /** The bytes of an incomplete frame that have arrived, including its length prefix. */
  get partialBytes(): number {
    return this.#lengthHave + (this.#frame === undefined ? 0 : this.#frameHave)
  }

  /** Reads received bytes. Returns false if a frame is longer than allowed, after which the stream is unusable. */
  push(chunk: Uint8Array): boolean {
    let at = 0
    while (at < chunk.length) {
      if (this.#frame === undefined) {
        const piece = chunk.subarray(at, at + LENGTH_BYTES - this.#lengthHave)
        this.#length.set(piece, this.#lengthHave)
        this.#lengthHave += piece.length
        at += piece.length
        if (this.#lengthHave < LENGTH_BYTES) return true
        const length = this.#length.readUInt32BE(0)
        if (length > FRAME_BYTES_MAX + ENVELOPE_BYTES_MAX) return false
        // The buffer need not be zeroed, because every byte is written before the frame is passed on.
        this.#frame = lend(length)
        this.#frameHave = 0
      }
      const piece = chunk.subarray(at, at + this.#frame.length - this.#frameHave)
      this.#frame.set(piece, this.#frameHave)
      this.#frameHave += piece.length
      at += piece.length
      if (this.#frameHave < this.#frame.length) return true
      const frame = this.#frame
      this.#frame = undefined
      this.#lengthHave = 0
      this.#onFrame(frame)
    }
    return true
  }
}
