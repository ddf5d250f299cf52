/** Passes the arguments and results of a codec between threads. */

/**
 * The same value, and its buffers, which are handed to the other thread without a copy: they are of no more use here. What is
 * a small part of a buffer is copied.
 */
export function handOver(value: unknown): { readonly value: unknown; readonly transfer: ArrayBuffer[] } {
  const transfer: ArrayBuffer[] = []
  const detach = (each: unknown): unknown => {
    if (each instanceof Uint8Array) {
      const isPart = each.length < each.buffer.byteLength / 2 || each.buffer.byteLength <= Buffer.poolSize
      const whole = isPart ? new Uint8Array(each) : each
      transfer.push(whole.buffer as ArrayBuffer)
      return new Uint8Array(whole.buffer, whole.byteOffset, whole.length)
    }
    if (Array.isArray(each)) return each.map(detach)
    if (each instanceof SharedArrayBuffer) return each
    if (typeof each !== 'object' || each === null) return each
    return Object.fromEntries(Object.entries(each).map(([key, inner]) => [key, detach(inner)]))
  }
  return { value: detach(value), transfer }
}
