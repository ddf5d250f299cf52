/** Buffers the newest output of a console. Positions count bytes since the console hub was opened. */
import { CONSOLE_KEPT_BYTES } from '../../../protocols/limits.ts'

export class Scrollback {
  /**
   * The buffer is twice as large as the console output that is kept, so that its bytes are moved only once for every
   * CONSOLE_KEPT_BYTES of output.
   */
  readonly #buffer = Buffer.allocUnsafe(2 * CONSOLE_KEPT_BYTES)
  #used = 0
  /** Position of the first byte in the buffer. */
  #base = 0

  get start(): number {
    return Math.max(this.#base, this.end - CONSOLE_KEPT_BYTES)
  }

  get end(): number {
    return this.#base + this.#used
  }

  append(bytes: Uint8Array): void {
    const last = bytes.subarray(-CONSOLE_KEPT_BYTES)
    this.#base += bytes.length - last.length
    if (this.#used + last.length > this.#buffer.length) {
      const kept = Math.min(this.#used, CONSOLE_KEPT_BYTES)
      this.#buffer.copyWithin(0, this.#used - kept, this.#used)
      this.#base += this.#used - kept
      this.#used = kept
    }
    this.#buffer.set(last, this.#used)
    this.#used += last.length
  }

  /** A copy of up to `bytesMax` bytes from a position in `start..end`. */
  read(from: number, bytesMax: number): Uint8Array {
    const at = from - this.#base
    return Uint8Array.from(this.#buffer.subarray(at, Math.min(this.#used, at + bytesMax)))
  }
}
