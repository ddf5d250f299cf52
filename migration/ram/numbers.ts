/** Encodes whole numbers below 2^53 in as few bytes as they need: seven bits in each, the lowest first (LEB128). */
import { invalidFrame } from './invalid-frame.ts'

export class NumberWriter {
  #bytes = Buffer.alloc(1024)
  #length = 0

  put(value: number): void {
    if (this.#length + 8 > this.#bytes.length) this.#bytes = Buffer.concat([this.#bytes, this.#bytes])
    let rest = value
    for (; rest > 127; rest = Math.floor(rest / 128)) this.#bytes[this.#length++] = (rest % 128) | 128
    this.#bytes[this.#length++] = rest
  }

  /** Writes a signed number in zigzag encoding, so that small numbers of either sign take few bytes. */
  putSigned(value: number): void {
    this.put(value < 0 ? -2 * value - 1 : 2 * value)
  }

  /** Returns what was written, and resets the writer. */
  take(): Buffer {
    const taken = Buffer.from(this.#bytes.subarray(0, this.#length))
    this.#length = 0
    return taken
  }
}

/**
 * Reads what a NumberWriter wrote.
 * @throws GodwitError FRAME_INVALID when reading past the end, and for a number that is too long.
 */
export class NumberReader {
  readonly #bytes: Uint8Array
  #at = 0

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes
  }

  get isAtEnd(): boolean {
    return this.#at === this.#bytes.length
  }

  next(): number {
    let value = 0
    for (let scale = 1; scale <= 2 ** 49; scale *= 128) {
      const byte = this.#bytes[this.#at++]
      if (byte === undefined) break
      value += (byte & 127) * scale
      if (byte < 128) return Number.isSafeInteger(value) ? value : invalidFrame()
    }
    return invalidFrame()
  }

  nextSigned(): number {
    const value = this.next()
    return value % 2 === 0 ? value / 2 : -(value + 1) / 2
  }
}
