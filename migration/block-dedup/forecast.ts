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
  /** Chunks that come by blocks, and their content; all others come whole. */
  readonly chunks: number
  readonly contentBytes: number
  /** Bytes of the batches, useless ones included. */
  readonly deltaBytes: number
  /** Those of the chunks that were not measured, but assumed to be like the others. */
  readonly guessed: number
  /** Chunks that are assumed to come whole, but may come by blocks, which would transfer less. */
  readonly atMost: number
}

/**
 * Batches that are requested when a download changes to whole chunks: one is in flight, the other is being compressed.
 */
const USELESS_BATCHES = 2
const NONE: Crossing = { chunks: 0, contentBytes: 0, deltaBytes: 0, guessed: 0, atMost: 0 }

export class Forecast {
  readonly #chunks: readonly Planned[]
  readonly #bytesPerS: number
  readonly #standsFor: number
  readonly #waiting: Batch[]
  readonly #measured: { readonly batch: Batch; readonly level: number; readonly bytes: number }[] = []
  /** Bytes that have shown the link's rate when the next batch is requested; the last batch is still in flight then. */
  #rateBytes = 0
  #inFlightBytes = 0

  /**
   * @param windows    Chunks whose fingerprints are requested together; each stands for `standsFor`.
   * @param bytesPerS  The link's rate; 0 when too little is transferred to measure it.
   */
  constructor(windows: readonly (readonly Planned[])[], standsFor: number, bytesPerS: number) {
    this.#standsFor = standsFor
    this.#chunks = windows.flat()
    this.#bytesPerS = bytesPerS
    this.#waiting = spread(windows.flatMap((window) => batchesOf(window)))
  }

  /** The next batch to measure; undefined when no more is needed. */
  next(): { readonly batch: Batch; readonly level: number } | undefined {
    const method = this.#method()
    const [batch] = this.#waiting
    return method.kind === 'frames' || batch === undefined ? undefined : { batch, level: method.level }
  }

  /** The compressed size of the batch that `next` returned. */
  addMeasured(level: number, bytes: number): void {
    const batch = this.#waiting.shift() as Batch
    this.#measured.push({ batch, level, bytes })
    this.#rateBytes += this.#inFlightBytes
    this.#inFlightBytes = Math.max(0, bytes - SWARM_PART_BYTES)
  }

  /** The prediction from what is measured so far. */
  crossing(): Crossing {
    const method = this.#method()
    const bytes = sum(this.#measured, (each) => each.bytes)
    const here = this.#chunks.filter(({ chunkBytes, plan }) => literalBytes(plan.lacking, chunkBytes) === 0)
    const all = contentOf(this.#chunks)
    const times = (value: number): number => Math.round(value * this.#standsFor)
    if (method.kind === 'frames') {
      const kept = this.#measured.slice(0, -USELESS_BATCHES).flatMap(({ batch }) => batch.chunks)
      const made = contentOf([...kept, ...here])
      // Not scaled up: a download whose CPU is busy sees a slower link, and may continue by blocks.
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
 * An order in which every beginning is spread evenly over all items: by the fractions of multiples of the golden ratio.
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
