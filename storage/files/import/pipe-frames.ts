/**
 * Frames a byte stream between a command and its peer, so that a closed connection is not mistaken for the end of the
 * data:
 *
 *   u32 length, bytes │ u32 length, bytes │ ... │ u32 0: the end
 *
 * If the last frame is missing, the sender was stopped.
 */
import { u32 } from '../../../protocols/big-endian.ts'
import { ByteStream, type Parts } from './byte-stream.ts'

export async function* framed(parts: Parts): Parts {
  for await (const part of parts) {
    if (part.length === 0) continue
    yield u32(part.length)
    yield part
  }
  yield u32(0)
}

/**
 * Yields the data of a framed stream.
 * @throws Error `early` when the last frame is missing.
 */
export async function* unframed(from: Parts, early: Error): Parts {
  const frames = new ByteStream(from)
  for (;;) {
    const head = await frames.read(4)
    if (head.length < 4) throw early
    const length = head.readUInt32BE()
    if (length === 0) return
    let left = length
    for await (const part of frames.take(length)) {
      left -= part.length
      yield part
    }
    if (left > 0) throw early
  }
}
