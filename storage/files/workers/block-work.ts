/**
 * Runs the CPU work on blocks (storage/images/block-work.ts) on worker threads. Deltas are unpacked in libuv's pool,
 * one part at a time: they arrive over seconds, and would block a worker meanwhile.
 */
import { createZstdDecompress, type ZstdDecompress } from 'node:zlib'
import { noteBulk } from '../../../protocols/engine-flags.ts'
import { CHUNK_BYTES } from '../../../protocols/limits.ts'
import type { Done, Outcome } from '../../../protocols/outcome.ts'
import { answer } from '../../images/answer-promise.ts'
import type { BlockWork, StoredChunk, DeltaDecoder } from '../../images/block-work.ts'
import { decoding, refuseDelta } from '../../images/delta.ts'
import { inWorker } from './pack-pool.ts'

export const blockWork: BlockWork = {
  // The full chunk size is reported to `noteBulk`, because the unpacked content fills the heap, however small the frame
  // is.
  unpack(chunk, done) {
    noteBulk(CHUNK_BYTES, { leavesGarbage: true })
    answer(done, async () => (await inWorker('unpack', [chunk]))[0] ?? new Uint8Array())
  },
  fingerprints(chunk, done) {
    noteBulk(CHUNK_BYTES)
    answer(done, () => inWorker('fingerprints', chunk))
  },
  seal(id, content, done) {
    noteBulk(content.length, { leavesGarbage: true })
    answer(done, async () => (await inWorker('seal', { id, content }, [content.buffer as ArrayBuffer]))[0])
  },
  encodeDelta: (pressed, done) =>
    answer(done, () => inWorker('press', pressed, [pressed.literals.buffer as ArrayBuffer])),
  decodeDelta: (bytes, dictionary) => new StreamDecoder(bytes, dictionary),
}

class StreamDecoder implements DeltaDecoder {
  readonly #bytes: number
  readonly #dictionary: readonly StoredChunk[]
  #stream: ZstdDecompress | undefined
  #read: Uint8Array[] = []
  #readBytes = 0
  #closed = false

  constructor(bytes: number, dictionary: readonly StoredChunk[]) {
    this.#bytes = bytes
    this.#dictionary = dictionary
  }

  feed(part: Uint8Array, last: boolean, done: Done<Uint8Array>): void {
    answer(
      (outcome: Outcome<Uint8Array>) => {
        if (!this.#closed) done(outcome)
      },
      async () => {
        const stream = (this.#stream ??= await this.#open())
        await writePart(stream, part, last)
        const read = Buffer.concat(this.#read)
        this.#read = []
        if (last && this.#readBytes !== this.#bytes) refuseDelta()
        return read
      },
    )
  }

  close(): void {
    this.#closed = true
    this.#stream?.destroy()
  }

  async #open(): Promise<ZstdDecompress> {
    const contents = this.#dictionary.length === 0 ? [] : await inWorker('unpack', this.#dictionary)
    const stream = createZstdDecompress(decoding(this.#bytes, contents))
    // `writePart` reports errors to the caller. This listener covers the time between two parts, when no caller is
    // waiting.
    stream.on('error', () => {})
    stream.on('data', (some: Uint8Array) => {
      this.#readBytes += some.length
      // Stops a small frame that unpacks to more than was requested.
      if (this.#readBytes > this.#bytes) stream.destroy()
      else this.#read.push(some)
    })
    if (this.#closed) stream.destroy()
    return stream
  }
}

/** Writes a part to the decompressor, and resolves when all of its output has been read. */
function writePart(stream: ZstdDecompress, part: Uint8Array, last: boolean): Promise<void> {
  return new Promise((resolve, reject) => {
    const refuse = (): void => {
      try {
        refuseDelta()
      } catch (error) {
        reject(error)
      }
    }
    if (stream.destroyed) return refuse()
    stream.once('error', refuse)
    stream.once('close', refuse)
    const over = (): void => {
      stream.off('error', refuse)
      stream.off('close', refuse)
      resolve()
    }
    if (last) {
      stream.once('end', over)
      stream.end(part)
    } else stream.write(part, (error) => (error ? refuse() : over()))
  })
}
