/** Passes the arguments and results of a codec between threads. */

/**
 * Prepares a value for `postMessage`: returns an equal value and the list of its buffers to transfer. The calling
 * thread cannot use those buffers afterwards. A view on a small part of a buffer is copied instead.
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
