/**
 * Computes the rate of a job's step, and its remaining time. Each step is measured separately, because different steps
 * count different kinds of bytes.
 */
import type { JobStep, JobView } from '../../rpc/views.ts'

/**
 * The period over which the rate is averaged. Blocks arrive in batches that are seconds apart, so it must span several
 * batches.
 */
const WINDOW_MS = 30_000
const SAMPLE_MS = 500
/** After this long without a byte, the rate is reported as unknown. The mean would only predict ever later ends. */
const STALLED_MS = 10_000

const UNKNOWN = { bytesPerSecond: 0, etaSeconds: null }

export class Pace {
  #step: JobStep | null = null
  /**
   * The samples of the step's byte count. The first sample is the baseline, so bytes that were there before the step do
   * not count.
   */
  #samples: { readonly atMs: number; readonly bytes: number }[] = []
  #risenMs = 0

  note(step: JobStep | null, nowMs: number): void {
    const last = this.#step
    this.#step = step
    if (step === null) return
    if (step.name !== last?.name || step.round !== last.round || step.disk !== last.disk) this.#samples = []
    else if (step.doneBytes > last.doneBytes) {
      // After a long stall, the measurement starts again, so that the stall does not lower the rate.
      if (nowMs - this.#risenMs > WINDOW_MS) this.#samples = []
      this.#risenMs = nowMs
    }
    if (this.#samples.length === 0) this.#risenMs = nowMs
    if (nowMs - (this.#samples.at(-1)?.atMs ?? -Infinity) >= SAMPLE_MS)
      this.#samples.push({ atMs: nowMs, bytes: step.doneBytes })
    while (nowMs - (this.#samples[1]?.atMs ?? nowMs) >= WINDOW_MS) this.#samples.shift()
  }

  at(nowMs: number): Pick<JobView, 'bytesPerSecond' | 'etaSeconds'> {
    const [first] = this.#samples
    if (this.#step === null || first === undefined) return UNKNOWN
    const { doneBytes, totalBytes } = this.#step
    const spanMs = nowMs - first.atMs
    if (spanMs < SAMPLE_MS || nowMs - this.#risenMs > STALLED_MS || doneBytes === totalBytes) return UNKNOWN
    const bytesPerSecond = Math.round(((doneBytes - first.bytes) * 1_000) / spanMs)
    if (bytesPerSecond <= 0) return UNKNOWN
    const etaSeconds = totalBytes === 0 ? null : Math.ceil((totalBytes - doneBytes) / bytesPerSecond)
    return { bytesPerSecond, etaSeconds }
  }
}
