/** Finds and makes runs of zeros, of any length, with two small buffers. */

/**
 * The zeros with which `isZeros` compares. This buffer is never handed out, so that no caller can change what counts as
 * zeros.
 */
const COMPARED = Buffer.alloc(64 * 1024)
const PIECE = Buffer.alloc(256 * 1024)

export function isZeros(bytes: Uint8Array, start = 0, end = bytes.length): boolean {
  for (let at = start; at < end; at += COMPARED.length) {
    const length = Math.min(COMPARED.length, end - at)
    if (COMPARED.compare(bytes, at, at + length, 0, length) !== 0) return false
  }
  return true
}

/** Yields buffers of zeros that add up to `bytes`. The buffers are shared, and must not be modified. */
export function* zeroPieces(bytes: number): Generator<Buffer> {
  for (let left = bytes; left > 0; left -= PIECE.length) yield PIECE.subarray(0, left)
}
