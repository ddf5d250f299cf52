/** Feeds a parser with a stream: each byte is copied once, into the buffer that the parser has asked for. */
import type { Parser } from './wire.ts'

export class ParserInput {
  readonly #parser: Parser<never>
  #wanted: Uint8Array = new Uint8Array(0)
  #filled = 0

  constructor(parser: Parser<never>) {
    this.#parser = parser
    this.#next()
  }

  /**
   * Passes received bytes to the parser.
   * @throws the parser's error, after which `feed` must not be called again.
   */
  feed(data: Uint8Array): void {
    for (let at = 0; at < data.length;) {
      const part = data.subarray(at, at + this.#wanted.length - this.#filled)
      this.#wanted.set(part, this.#filled)
      this.#filled += part.length
      at += part.length
      if (this.#filled === this.#wanted.length) this.#next()
    }
  }

  #next(): void {
    do this.#wanted = this.#parser.next().value
    while (this.#wanted.length === 0)
    this.#filled = 0
  }
}
