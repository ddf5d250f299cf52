/** Reads a stream of bytes in parts of chosen sizes, and can peek at the next bytes without consuming them. */

export type Parts = AsyncIterable<Uint8Array>

export class ByteStream {
  readonly #parts: AsyncIterator<Uint8Array>
  /** The buffers that were received but not yet consumed. */
  #held: Buffer[] = []
  #heldBytes = 0
  #hasEnded = false
  /** The number of bytes consumed so far. */
  position = 0

  constructor(parts: Parts) {
    this.#parts = parts[Symbol.asyncIterator]()
  }

  /** Returns the next `bytes` bytes without consuming them, or fewer at the end of the stream. */
  async peek(bytes: number): Promise<Buffer> {
    await this.#fill(bytes)
    if ((this.#held[0]?.length ?? 0) < Math.min(bytes, this.#heldBytes))
      this.#held = [Buffer.concat(this.#held)]
    return (this.#held[0] ?? Buffer.alloc(0)).subarray(0, bytes)
  }

  /** Consumes and returns the next `bytes` bytes, or fewer at the end of the stream. */
  async read(bytes: number): Promise<Buffer> {
    const taken = await this.peek(bytes)
    this.#drop(taken.length)
    return taken
  }

  /**
   * Fills `into`, and returns the number of bytes read. The number is smaller than `into` only at the end of the
   * stream.
   */
  async readInto(into: Uint8Array): Promise<number> {
    let at = 0
    while (at < into.length) {
      const part = await this.next(into.length - at)
      if (part === undefined) break
      into.set(part, at)
      at += part.length
    }
    return at
  }

  /** Returns at most `bytesMax` of the next part that has arrived, or `undefined` at the end of the stream. */
  async next(bytesMax = Infinity): Promise<Buffer | undefined> {
    await this.#fill(1)
    const part = this.#held[0]?.subarray(0, bytesMax)
    if (part !== undefined) this.#drop(part.length)
    return part
  }

  async skip(bytes: number): Promise<void> {
    for (let left = bytes; left > 0;) {
      const part = await this.next(left)
      if (part === undefined) return
      left -= part.length
    }
  }

  /** Yields the next `bytes` bytes as a stream of their own. */
  async *take(bytes = Infinity): Parts {
    for (let left = bytes; left > 0;) {
      const part = await this.next(left)
      if (part === undefined) return
      left -= part.length
      yield part
    }
  }

  async #fill(bytes: number): Promise<void> {
    while (this.#heldBytes < bytes && !this.#hasEnded) {
      const { done, value } = await this.#parts.next()
      if (done === true) this.#hasEnded = true
      else if (value.length > 0) {
        this.#held.push(Buffer.from(value.buffer, value.byteOffset, value.length))
        this.#heldBytes += value.length
      }
    }
  }

  #drop(bytes: number): void {
    this.position += bytes
    this.#heldBytes -= bytes
    for (let left = bytes; left > 0;) {
      const [first = Buffer.alloc(0)] = this.#held
      if (first.length > left) this.#held[0] = first.subarray(left)
      else this.#held.shift()
      left -= Math.min(left, first.length)
    }
  }
}
