/**
 * Predicts what a download by blocks (migration/swarm/block-fetch.ts) will transfer, by the same rules. Pure: the
 * planned chunks and the link's rate go in, then the size of each batch as it is requested; `crossing` gives the result
 * at any time.
 *
 * Batches are sampled evenly, so those that are not measured are like those that are; a download starts at a random
 * place, too. A download compresses with a high level until it has measured the link's rate, then with the level that
 * suits the rate. It requests a batch while the previous one is in flight: when it changes to whole chunks, the last
 * two batches were useless.
 */
import { SWARM_PART_BYTES } from '../../protocols/limits.ts'
import { type Batch, batchesOf, type Planned } from './batch.ts'
import { literalBytes } from './delta.ts'
import { type Method, methodOf, RATE_BYTES_MIN } from './cost-benefit.ts'

export type Crossing = {
  /**
   * The number of chunks of which only the missing blocks are fetched. Their uncompressed size is `contentBytes`. All
   * other chunks are fetched whole.
   */
  readonly chunks: number
  readonly contentBytes: number
  /**
   * The compressed size of all batches of blocks in a download, including the batches wasted by a switch to whole
   * chunks.
   */
  readonly deltaBytes: number
  /** The number of chunks whose cost was not measured, but extrapolated from the measured chunks. */
  readonly guessed: number
  /** The number of chunks that are counted at full size, but may be fetched by blocks, which would transfer less. */
  readonly atMost: number
}

/**
 * The number of batches that a download wastes when it switches to whole chunks: one is in flight, and one is being
 * compressed.
 */
const USELESS_BATCHES = 2
const NONE: Crossing = { chunks: 0, contentBytes: 0, deltaBytes: 0, guessed: 0, atMost: 0 }

export class Forecast {
  readonly #chunks: readonly Planned[]
  readonly #bytesPerS: number
  readonly #standsFor: number
  readonly #waiting: Batch[]
  readonly #measured: { readonly batch: Batch; readonly level: number; readonly bytes: number }[] = []
  /**
   * The bytes over which a download has measured the link's rate when it requests the next batch. They exclude the last
   * batch, which is still in flight then.
   */
  #rateBytes = 0
  #inFlightBytes = 0

  /**
   * @param windows The groups of chunks whose fingerprints are requested together. Each chunk represents `standsFor`
   * chunks of the download.
   * @param bytesPerS The link's rate, or 0 if too little is transferred to measure it.
   */
  constructor(windows: readonly (readonly Planned[])[], standsFor: number, bytesPerS: number) {
    this.#standsFor = standsFor
    this.#chunks = windows.flat()
    this.#bytesPerS = bytesPerS
    this.#waiting = spread(windows.flatMap((window) => batchesOf(window)))
  }

  /**
   * Returns the next batch of blocks whose compressed size should be measured, or undefined if no more measurements are
   * needed.
   */
  next(): { readonly batch: Batch; readonly level: number } | undefined {
    const method = this.#method()
    const [batch] = this.#waiting
    return method.kind === 'frames' || batch === undefined ? undefined : { batch, level: method.level }
  }

  /** Records the compressed size of the batch that `next` returned. */
  addMeasured(level: number, bytes: number): void {
    const batch = this.#waiting.shift() as Batch
    this.#measured.push({ batch, level, bytes })
    this.#rateBytes += this.#inFlightBytes
    this.#inFlightBytes = Math.max(0, bytes - SWARM_PART_BYTES)
  }

  /** Returns the predicted transfer, from the batches measured so far. */
  crossing(): Crossing {
    const method = this.#method()
    const bytes = sum(this.#measured, (each) => each.bytes)
    const here = this.#chunks.filter(({ chunkBytes, plan }) => literalBytes(plan.lacking, chunkBytes) === 0)
    const all = contentOf(this.#chunks)
    const times = (value: number): number => Math.round(value * this.#standsFor)
    if (method.kind === 'frames') {
      const kept = this.#measured.slice(0, -USELESS_BATCHES).flatMap(({ batch }) => batch.chunks)
      const made = contentOf([...kept, ...here])
      // The download is expected to switch to whole chunks, so the measured batches of blocks are not extrapolated. The
      // other chunks count as an upper bound, because a download whose CPU is busy sees a slower link, and may continue
      // to fetch only missing blocks.
      return { ...made, deltaBytes: bytes, guessed: 0, atMost: times(all.chunks) - made.chunks }
    }
    const known = here.length + sum(this.#measured, ({ batch }) => batch.chunks.length)
    if (this.#measured.length === 0 && this.#waiting.length > 0) return { ...NONE, atMost: times(all.chunks) }
    // The batches to come are compressed with the same level as the last ones.
    const alike = this.#measured.filter(({ level }) => level === this.#measured.at(-1)?.level)
    const share = sum(alike, (each) => each.bytes) / sum(alike, ({ batch }) => batch.literalBytes)
    const left = sum(this.#waiting, ({ literalBytes: literals }) => literals)
    return {
      chunks: times(all.chunks),
      contentBytes: times(all.contentBytes),
      deltaBytes: times(bytes + (left === 0 ? 0 : left * share)),
      guessed: times(all.chunks) - known,
      atMost: 0,
    }
  }

  #method(): Method {
    return methodOf(this.#rateBytes < RATE_BYTES_MIN ? 0 : this.#bytesPerS)
  }
}

/**
 * Reorders the items so that every prefix of the result is spread evenly over the input. It sorts by the fractional
 * parts of multiples of the golden ratio.
 */
export const spread = <T>(items: readonly T[]): T[] =>
  items
    .map((item, at) => ({ item, place: (at * 0.618_034) % 1 }))
    .sort((a, b) => a.place - b.place)
    .map(({ item }) => item)

const sum = <T>(some: readonly T[], of: (each: T) => number): number =>
  some.reduce((all, each) => all + of(each), 0)

const contentOf = (chunks: readonly Planned[]): { chunks: number; contentBytes: number } => ({
  chunks: chunks.length,
  contentBytes: sum(chunks, ({ chunkBytes }) => chunkBytes),
})
