/**
 * Chooses whether a download inside a site asks for compressed or for raw chunks. Compression wins while the link is
 * the limit, and loses where the source's CPU is. Nothing tells the two cases apart beforehand, so both forms are timed:
 *
 *   compressed ──▶ a trial of raw ──▶ the faster form ──now and then──▶ a trial of the other
 *                        └──the link is slow──▶ compressed for good
 *
 * The code is pure.
 */
const WINDOW_MS = 500
/** No CPU compresses as slowly as this, which is 24 Mbit/s. So the link is the limit, and raw chunks are not tried. */
const TRIAL_BYTES_PER_MS = 3_000
/** A link that carries no more raw data than this, which is above 100 Mbit/s, is slow. */
const SLOW_BYTES_PER_MS = 15_000
/** The slower form is tried again in one of this many windows, because the data and the load of the hosts change. */
const WINDOWS_PER_TRIAL = 16

export class FrameChoice {
  isRaw = false
  /** The content that each form has delivered in its newest window, for each millisecond. */
  readonly #speeds = { compressed: 0, raw: Infinity }
  #window: { readonly beganMs: number; wireBytes: number; contentBytes: number } | undefined
  #windows = 0
  /** The highest speed of raw chunks so far, which the link can carry at least. */
  #linkSpeed: number | undefined

  /** Notes the arrival of a chunk. */
  received(nowMs: number, wireBytes: number, contentBytes: number): void {
    const window = (this.#window ??= { beganMs: nowMs, wireBytes: 0, contentBytes: 0 })
    window.wireBytes += wireBytes
    window.contentBytes += contentBytes
    const passedMs = nowMs - window.beganMs
    if (passedMs < WINDOW_MS) return
    this.#window = undefined
    this.#speeds[this.isRaw ? 'raw' : 'compressed'] = window.contentBytes / passedMs
    if (this.isRaw) this.#linkSpeed = Math.max(this.#linkSpeed ?? 0, this.#speeds.raw)
    const isRawFaster = this.#speeds.raw > this.#speeds.compressed
    const isTrial = ++this.#windows % WINDOWS_PER_TRIAL === 0
    const isSlow =
      (this.#linkSpeed ?? Infinity) <= SLOW_BYTES_PER_MS || window.wireBytes / passedMs <= TRIAL_BYTES_PER_MS
    this.isRaw = !isSlow && isRawFaster !== isTrial
  }
}
