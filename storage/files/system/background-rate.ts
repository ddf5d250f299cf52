/** Limits the rate of background work, in real time. */

/** Longest sleep, and so the longest delay when the work is stopped. */
const SLEEP_MS_MAX = 200

/** Resolves when `bytes` more may be processed; `isStopped` ends the wait. */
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
