/** Reads a stream of bytes in parts of chosen sizes, and lets the start be looked at without taking it. */

export type Parts = AsyncIterable<Uint8Array>

export class ByteStream {
  readonly #parts: AsyncIterator<Uint8Array>
  /** Received and not taken. */
  #held: Buffer[] = []
  #heldBytes = 0
  #hasEnded = false
  /** Bytes taken so far. */
  position = 0

  constructor(parts: Parts) {
    this.#parts = parts[Symbol.asyncIterator]()
  }

  /** The next `bytes` without taking them; fewer only at the end. */
  async peek(bytes: number): Promise<Buffer> {
    await this.#fill(bytes)
    if ((this.#held[0]?.length ?? 0) < Math.min(bytes, this.#heldBytes))
      this.#held = [Buffer.concat(this.#held)]
    return (this.#held[0] ?? Buffer.alloc(0)).subarray(0, bytes)
  }

  /** Fewer bytes only at the end. */
  async read(bytes: number): Promise<Buffer> {
    const taken = await this.peek(bytes)
    this.#drop(taken.length)
    return taken
  }

  /** Fills `into`, and returns the number of bytes; fewer than fit only at the end. */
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

  /** The next part as it arrived, at most `bytesMax` of it; undefined at the end. */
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

  /** The next `bytes` as a stream of their own. */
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
