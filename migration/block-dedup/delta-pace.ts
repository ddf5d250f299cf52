/**
 * Chooses the level of zstd for the batches of a move, which should finish as soon as possible. Other downloads should
 * send as little as possible, so their level depends on the link alone (cost-benefit.ts).
 *
 * The downloader sees the speed of the source's CPU in the time from a request to the first part of its answer. That is
 * exact if the link was idle before that part. Otherwise the answer has also waited for the batch before it, and the
 * time is only an upper bound.
 */
import { SWARM_PART_BYTES } from '../../protocols/limits.ts'
import { isHardSooner } from '../hard-compression.ts'
import { LEVELS, type LinkRate } from './cost-benefit.ts'

const MIB = 1024 ** 2
/** How many times longer a source takes to compress a batch at the hard zstd level than at the usual level. */
const HARD_FACTOR = 3
/** The assumed compression time at the high zstd level until the source is measured. It is the speed of a recent server. */
const FIRST_MS_PER_BYTE = 30 / MIB
/** The smallest batch from which the source's speed is measured. The time of a smaller batch is mostly a round trip. */
const MEASURED_BYTES_MIN = 4 * MIB
/** The link counts as having been idle if the gap before a part exceeds the part's transfer time by this much. */
const IDLE_MS = 100
/** The bytes to measure before the link's rate is used. They are enough to tell a slow link from a fast link. */
const RATE_BYTES_MIN = MIB / 4

export type AskedBatch = { readonly atMs: number; readonly level: number; readonly literalBytes: number }

export class DeltaPace {
  readonly #rate: LinkRate
  #hardMsPerByte = FIRST_MS_PER_BYTE
  /** The compression ratio of the last batch: its bytes on the wire divided by the uncompressed size of its blocks. */
  #wireShare = 0

  constructor(rate: LinkRate) {
    this.#rate = rate
  }

  /**
   * Updates the estimate of the source's speed when the first part of an answer arrives. Call it before adding that
   * part to the `LinkRate`.
   */
  answered({ atMs, level, literalBytes }: AskedBatch, wireBytes: number, nowMs: number): void {
    this.#wireShare = wireBytes / literalBytes
    const bytesPerS = this.#rate.bytesPerS(1)
    // The source's compression speed is not estimated until the link's rate is known, because the transfer time of the
    // answer's first part must be subtracted from the time that the source took.
    if (literalBytes < MEASURED_BYTES_MIN || bytesPerS === 0) return
    const partMs = (1_000 * SWARM_PART_BYTES) / bytesPerS
    const workMs = Math.max(0, nowMs - atMs - partMs)
    const msPerByte = ((level === LEVELS.hard ? 1 : HARD_FACTOR) * workMs) / literalBytes
    const isExact = nowMs - this.#rate.lastPartMs > partMs + IDLE_MS
    this.#hardMsPerByte = isExact ? msPerByte : Math.min(this.#hardMsPerByte, msPerByte)
  }

  get level(): number {
    const bytesPerS = this.#rate.bytesPerS(RATE_BYTES_MIN)
    const isHard = bytesPerS > 0 && isHardSooner(this.#hardMsPerByte, (1_000 * this.#wireShare) / bytesPerS)
    return isHard ? LEVELS.hard : LEVELS.usual
  }
}
