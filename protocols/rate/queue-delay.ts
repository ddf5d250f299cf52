/**
 * The queueing delay of messages from another peer: how much longer they take than the base delay, the least that was
 * seen. The clocks of both peers are monotonic, so their constant difference cancels out.
 *
 * The base is forgotten after `memoryMs`, as routes change. That is right only where the queue becomes empty more often
 * than that; where it may last, the memory is Infinity, or the queue would become a part of the base.
 */
export type QueueDelay = {
  readonly memoryMs: number
  /** The lowest delay seen in the current period of `memoryMs`, and in the previous period. */
  baseMs: readonly [current: number, previous: number]
  periodEndMs: number
  sampledMs: number
  /** The most recent one-way delays, oldest first. */
  readonly samples: { readonly atMs: number; readonly tookMs: number }[]
}

/**
 * The highest rate at which two clocks drift apart. A base delay that is never forgotten rises at this rate, or the
 * drift would look like a queue.
 */
const CLOCK_DRIFT = 1e-4
/** The time for which a sample of the queueing delay is used. An older sample says nothing about the current queue. */
const RECENT_MS = 150
const SAMPLES_MAX = 8

export const newQueueDelay = (memoryMs: number): QueueDelay => ({
  memoryMs,
  baseMs: [Infinity, Infinity],
  periodEndMs: -Infinity,
  sampledMs: -Infinity,
  samples: [],
})

/**
 * Records the one-way delay of a message. `tookMs` is its arrival time by this peer's clock minus its send time by the
 * sender's clock.
 */
export function addSample(delay: QueueDelay, tookMs: number, nowMs: number): void {
  if (nowMs > delay.periodEndMs) {
    delay.baseMs = [Infinity, delay.baseMs[0]]
    delay.periodEndMs = nowMs + delay.memoryMs
  }
  const [current, previous] = delay.baseMs
  const driftMs = delay.memoryMs < Infinity ? 0 : CLOCK_DRIFT * (nowMs - delay.sampledMs)
  delay.baseMs = [Math.min(current + driftMs, tookMs), previous]
  delay.sampledMs = nowMs
  delay.samples.push({ atMs: nowMs, tookMs })
  if (delay.samples.length > SAMPLES_MAX) delay.samples.shift()
}

/**
 * Returns the queueing delay, or undefined without a recent sample. It uses the quickest recent sample, because a busy
 * host reads some messages late.
 */
export function queueMs({ baseMs, samples }: QueueDelay, nowMs: number): number | undefined {
  let quickestMs = Infinity
  for (const { atMs, tookMs } of samples)
    if (nowMs - atMs <= RECENT_MS && tookMs < quickestMs) quickestMs = tookMs
  return quickestMs === Infinity ? undefined : Math.max(0, quickestMs - Math.min(...baseMs))
}
