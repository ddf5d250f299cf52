/**
 * A token bucket, as the generic cell rate algorithm (ITU-T I.371): instead of tokens it keeps the time at which all
 * that was taken would have been sent at the rate. More may be sent once that time has passed.
 *
 *   clear ──take──▶ busy until clearMs ──time──▶ clear
 *
 * Invariant: over any time t at one rate, at most rate x (t + burstMs) is sent, and the last piece.
 */
export type Bucket = {
  bytesPerMs: number
  /** The burst that may be sent at once after a pause, expressed as its duration at the bucket's rate. */
  burstMs: number
  clearMs: number
}

export function bucket(bytesPerMs: number, burstMs: number): Bucket {
  return { bytesPerMs, burstMs, clearMs: -Infinity }
}

/** Returns the time at which all the buckets allow sending again. */
export function readyMs(buckets: readonly Bucket[]): number {
  let ready = -Infinity
  for (const { clearMs } of buckets) if (clearMs > ready) ready = clearMs
  return ready
}

/** Charges bytes that are sent now to every bucket, even when that is more than a bucket allows. */
export function take(buckets: readonly Bucket[], bytes: number, nowMs: number): void {
  for (const each of buckets)
    each.clearMs = Math.max(each.clearMs, nowMs - each.burstMs) + bytes / each.bytesPerMs
}

/**
 * Takes the whole amount from the bucket, or takes nothing and returns false if too little of the burst is left. It
 * serves requests that are refused instead of delayed.
 */
export function takeWhole(each: Bucket, amount: number, nowMs: number): boolean {
  // The token bucket's debt is computed relative to now, so that an amount as large as the whole burst does not fail by
  // rounding.
  const owedMs = Math.max(each.clearMs - nowMs, -each.burstMs) + amount / each.bytesPerMs
  if (owedMs > 0) return false
  each.clearMs = nowMs + owedMs
  return true
}

/** Returns whether the bucket's whole burst is available. */
export const isFull = ({ clearMs, burstMs }: Bucket, nowMs: number): boolean => clearMs <= nowMs - burstMs

/** Changes a bucket's rate. Its debt stays the same in bytes, so the sender neither gains nor loses by the change. */
export function setRate(each: Bucket, bytesPerMs: number, nowMs: number): void {
  const owedMs = each.clearMs - nowMs
  if (owedMs > 0) each.clearMs = nowMs + (owedMs * each.bytesPerMs) / bytesPerMs
  each.bytesPerMs = bytesPerMs
}

/** Returns the most bytes to write at once: a few ms at the slowest rate, so that a slow link is not blocked for long. */
export function quantum(buckets: readonly Bucket[]): number {
  return Math.max(QUANTUM_BYTES_MIN, Math.floor(slowest(buckets) * QUANTUM_MS))
}

/** Returns the lowest rate of the buckets in bytes per ms, or Infinity if there are no buckets. */
export function slowest(buckets: readonly Bucket[]): number {
  let least = Infinity
  for (const { bytesPerMs } of buckets) if (bytesPerMs < least) least = bytesPerMs
  return least
}

/**
 * The duration of one write at the paced rate. Timers are mostly a millisecond late, so smaller writes would not be
 * spread more evenly.
 */
const QUANTUM_MS = 4
/** The smallest paced write, about three packets. A smaller write is not worth its overhead. */
const QUANTUM_BYTES_MIN = 4_200
