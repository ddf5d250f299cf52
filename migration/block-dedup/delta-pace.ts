/**
 * Chooses the level of zstd for the batches of a move, which is to end soon. Other downloads are to send little, so their level depends on
 * the link alone (cost-benefit.ts).
 *
 * The downloader sees the speed of the source's CPU in the time from a request to the first part of its answer. That is exact if the link was
 * idle before that part. Otherwise the answer has also waited for the batch before it, and the time is only an upper bound.
 */
import { SWARM_PART_BYTES } from '../../protocols/limits.ts'
import { isHardSooner } from '../hard-compression.ts'
import { LEVELS, type LinkRate } from './cost-benefit.ts'

const MIB = 1024 ** 2
/** A source takes this many times as long for a batch at the hard level. */
const HARD_FACTOR = 3
/** At the hard level, until a source is measured: the speed of a recent server. */
const FIRST_MS_PER_BYTE = 30 / MIB
/** The time of a smaller batch is mostly a round trip. */
const MEASURED_BYTES_MIN = 4 * MIB
/** The link counts as idle if a part is later than it needs by this much. */
const IDLE_MS = 100
/** Enough to tell a slow link from a fast one. */
const RATE_BYTES_MIN = MIB / 4

export type AskedBatch = { readonly atMs: number; readonly level: number; readonly literalBytes: number }

export class DeltaPace {
  readonly #rate: LinkRate
  #hardMsPerByte = FIRST_MS_PER_BYTE
  /** The part of its literals that the last batch has on the wire. */
  #wireShare = 0

  constructor(rate: LinkRate) {
    this.#rate = rate
  }

  /** The first part of an answer has arrived. Call it before the link's rate is told of that part. */
  answered({ atMs, level, literalBytes }: AskedBatch, wireBytes: number, nowMs: number): void {
    this.#wireShare = wireBytes / literalBytes
    const bytesPerS = this.#rate.bytesPerS(1)
    // The first part's own time on the link is no work, and without a rate it is not known.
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
