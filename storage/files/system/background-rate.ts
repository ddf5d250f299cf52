/** Limits the rate of background work, in real time. */

/** The longest single sleep, which bounds how long it takes to notice that the work was stopped. */
const SLEEP_MS_MAX = 200

/** Returns a function that waits until `bytes` more may be processed. The wait ends early when `isStopped` returns true. */
export function limitRate(
  bytesPerSecondMax: number,
  isStopped: () => boolean,
): (bytes: number) => Promise<void> {
  let freeAtMs = performance.now()
  return async (bytes) => {
    const nowMs = performance.now()
    freeAtMs = Math.max(freeAtMs, nowMs) + (bytes / bytesPerSecondMax) * 1_000
    while (!isStopped()) {
      const waitMs = freeAtMs - performance.now()
      // Timers are a few ms late, so shorter waits are skipped.
      if (waitMs < SLEEP_MS_MAX / 10) return
      await new Promise((resolve) => setTimeout(resolve, Math.min(waitMs, SLEEP_MS_MAX)))
    }
  }
}
