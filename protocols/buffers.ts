/**
 * A pool of reusable buffers for chunks in transit. V8 counts the bytes of new buffers, and marks its whole heap for
 * every few dozen MiB. Without the pool that takes a third of a downloader's CPU.
 *
 * Code that receives a frame may give it back once, when nothing refers to its bytes any more. A frame that is not
 * given back is left to the garbage collector.
 */
import { CHUNK_BYTES, CHUNK_FRAME_SLACK } from './limits.ts'

/** The size of a pooled buffer, which holds the frame of an incompressible chunk and the message headers before it. */
const BUFFER_BYTES = CHUNK_BYTES + CHUNK_FRAME_SLACK + 64
/** The most idle buffers in the pool. They make 8 MiB, which is what a source on a fast link is asked for at once. */
const SPARE_MAX = 32

const spare: ArrayBuffer[] = []
const lent = new WeakSet<ArrayBufferLike>()

/**
 * Returns a buffer that is not zeroed. It comes from the pool, unless the size is too large or would leave over half of
 * a pooled buffer unused.
 */
export function lend(bytes: number): Uint8Array {
  if (bytes > BUFFER_BYTES || bytes < BUFFER_BYTES / 2)
    return new Uint8Array(Buffer.allocUnsafeSlow(bytes).buffer)
  const buffer = spare.pop() ?? Buffer.allocUnsafeSlow(BUFFER_BYTES).buffer
  lent.add(buffer)
  return new Uint8Array(buffer, 0, bytes)
}

/** Lends a frame that has a buffer of its own, which is then freed as soon as it is given back. */
export function lendOwn(frame: Uint8Array): Uint8Array {
  lent.add(frame.buffer)
  return frame
}

/** Returns a lent frame, or any view into it, to the pool. Ignores buffers that were not lent or are already back. */
export function giveBack(frame: Uint8Array): void {
  const buffer = frame.buffer as ArrayBuffer
  if (!lent.delete(buffer)) return
  if (buffer.byteLength !== BUFFER_BYTES) free(frame)
  else if (spare.length < SPARE_MAX) spare.push(buffer)
}

/**
 * Frees at once a buffer of any size that a library has allocated. Nothing may refer to it any more. Buffers up to the
 * size of Node's shared pool are skipped, because they may be that pool.
 */
export function free({ buffer }: Uint8Array): void {
  if (buffer instanceof ArrayBuffer && buffer.byteLength > Buffer.poolSize) buffer.transfer(0)
}
