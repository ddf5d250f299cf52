/**
 * Decides whether fetching by blocks is worth its CPU time, and with which compression level: by the link's rate alone,
 * except for a move (delta-pace.ts). What the first chunks save says nothing about the others, which lie elsewhere on the disk.
 *
 * Stored frames cost a source only reads. Blocks cost it unpacking and compression; they cost the downloader unpacking
 * bases, examining every block, and compressing the result for its own store. The link is the bottleneck below half the
 * rate at which one core does that.
 */

export type Method =
  /** Whole chunks, as they are stored. */
  | { readonly kind: 'frames' }
  /** Only the blocks that are in none of the downloader's similar images are sent, compressed with zstd at `level`. */
  | { readonly kind: 'blocks'; readonly level: number }

const MIB = 1024 ** 2
export const LEVELS = { usual: 3, hard: 9 }

/**
 * The first row whose rate is above the link's applies. One core compresses 8 MiB/s of output at level 9 (33 MiB/s of
 * content at a ratio of four) and 29 MiB/s at level 3; the rates are half of that.
 */
const METHODS: readonly (readonly [bytesPerS: number, method: Method])[] = [
  [4 * MIB, { kind: 'blocks', level: LEVELS.hard }],
  [14 * MIB, { kind: 'blocks', level: LEVELS.usual }],
  [Infinity, { kind: 'frames' }],
]

/**
 * Returns the transfer method that suits a link.
 * @param bytesPerS The rate of the link to the source, or 0 while it is unknown.
 */
export const methodOf = (bytesPerS: number): Method =>
  (METHODS.find(([below]) => bytesPerS < below) as (typeof METHODS)[number])[1]

/** The fewest bytes that show how fast a link is. A link of 32 Mbit/s transfers them in a second. */
export const RATE_BYTES_MIN = 4 * MIB

/**
 * Measures a link's rate between the parts of a message. The time before the first part is the source's work, so it
 * does not count. The rate is an average over all parts, because parts that waited for this process arrive together.
 */
export class LinkRate {
  #bytes = 0
  #ms = 0
  #lastMs = 0

  /**
   * Records the arrival of a part. `stalledMs` is how long this process did not read before the part, which may thus
   * have arrived that much earlier.
   */
  addPart(isFirst: boolean, bytes: number, nowMs: number, stalledMs = 0): void {
    if (!isFirst) {
      this.#bytes += bytes
      this.#ms += nowMs - this.#lastMs
    }
    this.#lastMs = isFirst ? nowMs - stalledMs : nowMs
  }

  get lastPartMs(): number {
    return this.#lastMs
  }

  /** Returns the measured rate, or 0 while fewer than `minBytes` were measured. */
  bytesPerS(minBytes: number): number {
    return this.#bytes < minBytes ? 0 : (this.#bytes * 1000) / Math.max(1, this.#ms)
  }
}
