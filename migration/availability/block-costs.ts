/**
 * Estimates the bytes that a transfer by blocks (decision 13) would take from one source. It runs the steps of a
 * download, with the same bases, fingerprints, batches and dictionaries, but the source sends only the size of the
 * blocks (protocols/swarm/cost-messages.ts).
 *
 *   sketch ──▶ bases ──▶ fingerprints, batch by batch ──▶ speed of the link ──▶ size of each batch of blocks ──▶ done
 *                └── no similar image: all chunks are sent whole ──────────────────────────────────────────────▶ done
 *
 * Bounds: COST_WINDOWS_MAX batches of fingerprints, and `withinMs`, half of it for fingerprints. Beyond that, the
 * chunks that were asked about are spread evenly over the image and represent the others.
 *
 * The estimate for a move must be quick, whatever the size of the disk. It asks about SAMPLE.chunks only, at the usual
 * level of zstd, and does not measure the link, which its caller takes into account.
 */
import type { Clock } from '../../protocols/clock.ts'
import type { PeerId } from '../../protocols/ids.ts'
import {
  COST_SAMPLE_BYTES_MAX,
  COST_WINDOWS_MAX,
  LEND_CHUNKS_MIN,
  PRINTS_CHUNKS_MAX,
} from '../../protocols/limits.ts'
import type { CostAnswer } from '../../protocols/swarm/cost-messages.ts'
import { oneByOne } from '../../protocols/tasks.ts'
import type { Transport } from '../../protocols/transport.ts'
import type { Manifest } from '../../storage/images/manifest.ts'
import { decodeSketch, type Sketch } from '../../storage/images/sketch.ts'
import { blocksOf, plannedOf, printsIn, windowFrom } from '../block-dedup/block-questions.ts'
import { type BasePorts, Bases } from '../block-dedup/bases.ts'
import type { Planned } from '../block-dedup/batch.ts'
import { literalBytes } from '../block-dedup/delta.ts'
import { type Crossing, Forecast, spread } from '../block-dedup/forecast.ts'
import { LEVELS, LinkRate, RATE_BYTES_MIN } from '../block-dedup/cost-benefit.ts'
import { CostChannel } from './cost-channel.ts'

export type BlockCost = Omit<Crossing, 'deltaBytes'> & {
  /** The estimated traffic of a block-level transfer, in both directions. */
  readonly wireBytes: number
  /** The traffic of the estimate itself. */
  readonly askedBytes: number
}

export type BlockCostPorts = BasePorts & {
  readonly transport: Pick<Transport, 'open'>
  readonly clock: Clock
}

const WHOLE: BlockCost = {
  chunks: 0,
  contentBytes: 0,
  wireBytes: 0,
  guessed: 0,
  atMost: 0,
  askedBytes: 0,
}
/** The size of the sample that measures the link's speed, as a fraction of the bytes of the missing blocks. */
const SAMPLE_SHARE = 1 / 128
/**
 * The sample for the estimate of a move. 128 chunks of the usual size are 32 MiB, which take a slow source about a
 * second. The chunks are picked in short runs, because neighbours compress better together.
 */
const SAMPLE = { chunks: 128, run: 2 }

type Asked = {
  readonly peer: PeerId
  readonly indexes: readonly number[]
  readonly withinMs: number
  readonly isForMove?: boolean | undefined
}

export function costByBlocks(
  ports: BlockCostPorts,
  manifest: Manifest,
  asked: Asked,
  done: (cost: BlockCost) => void,
): void {
  const { peer, indexes, withinMs, isForMove = false } = asked
  if (!Bases.haveLists(ports, manifest.image)) return done(WHOLE)
  CostChannel.open(ports, peer, withinMs, (channel) => {
    if (channel === undefined) return done({ ...WHOLE, atMost: indexes.length })
    const untilMs = ports.clock.nowMs() + withinMs / 2
    new BlockCostEstimate(ports, manifest, channel, isForMove).run(indexes, untilMs, (cost) => {
      channel.close()
      done({ ...cost, askedBytes: channel.wireBytes() })
    })
  })
}

/** Returns at most SAMPLE.chunks of the given chunks, spread evenly over the list. */
function sampleOf(indexes: readonly number[]): readonly number[] {
  if (indexes.length <= SAMPLE.chunks) return indexes
  const runs = SAMPLE.chunks / SAMPLE.run
  const firsts = Array.from({ length: runs }, (_, nth) => Math.floor((nth * indexes.length) / runs))
  return firsts.flatMap((first) => indexes.slice(first, first + SAMPLE.run))
}

class BlockCostEstimate {
  readonly #ports: BlockCostPorts
  readonly #manifest: Manifest
  readonly #channel: CostChannel
  readonly #bases: Bases
  readonly #isForMove: boolean

  constructor(ports: BlockCostPorts, manifest: Manifest, channel: CostChannel, isForMove: boolean) {
    this.#isForMove = isForMove
    this.#ports = ports
    this.#manifest = manifest
    this.#channel = channel
    this.#bases = new Bases(ports, manifest)
  }

  /**
   * Estimates the cost of the given chunks. `untilMs` is the deadline for fingerprints. The later steps may run until
   * the channel closes.
   */
  run(indexes: readonly number[], untilMs: number, done: (cost: BlockCost) => void): void {
    const unknown = { ...WHOLE, atMost: indexes.length }
    const windows = this.#isForMove
      ? [windowFrom(this.#manifest, sampleOf(indexes))]
      : spread(this.#windowsOf(indexes)).slice(0, COST_WINDOWS_MAX)
    this.#findBases(windows[0] ?? [], (found) => {
      if (found !== true) return done(found === false ? WHOLE : unknown)
      this.#plan(windows, untilMs, (planned) => {
        const chunks = planned.flat()
        if (chunks.length === 0) return done(unknown)
        const scale = indexes.length / chunks.length
        const lacking = chunks.reduce(
          (sum, each) => sum + literalBytes(each.plan.lacking, each.chunkBytes),
          0,
        )
        // A real download would exchange the same messages except the speed sample, so the sample's bytes are counted
        // separately.
        const askedBytes = this.#channel.wireBytes()
        this.#measureLink(lacking * scale, (bytesPerS) => {
          const sampleBytes = this.#channel.wireBytes() - askedBytes
          const forecast = new Forecast(planned, scale, bytesPerS)
          this.#askSizes(forecast, () => {
            const { deltaBytes, ...made } = forecast.crossing()
            const messageBytes = (this.#channel.wireBytes() - sampleBytes) * scale
            done({ ...WHOLE, ...made, wireBytes: Math.round(deltaBytes + messageBytes) })
          })
        })
      })
    })
  }

  /** Splits the chunks into the same batches of fingerprints as a download does. The first batch is small. */
  #windowsOf(indexes: readonly number[]): number[][] {
    const windows = [windowFrom(this.#manifest, indexes.slice(0, LEND_CHUNKS_MIN))]
    for (let at = windows[0]?.length ?? 0; at < indexes.length; at += windows.at(-1)?.length ?? 1)
      windows.push(windowFrom(this.#manifest, indexes.slice(at, at + PRINTS_CHUNKS_MAX)))
    return windows
  }

  /**
   * Looks for local images that are similar to the wanted image. `found` is undefined if the source gives no usable
   * answer.
   */
  #findBases(first: readonly number[], done: (found: boolean | undefined) => void): void {
    this.#channel.ask({ kind: 'of', image: this.#manifest.image }, (answer) => {
      if (answer?.kind !== 'sketch') return done(undefined)
      // The source has no sketch (a sample of block fingerprints) of the image, so this peer makes a sketch from the
      // first fingerprints.
      if (answer.data.length === 0)
        return this.#print(first, (_, prints) =>
          prints.length === 0 ? done(undefined) : this.#bases.findByPrints(prints, done),
        )
      let target: Sketch
      try {
        target = decodeSketch(answer.data)
      } catch {
        return done(undefined)
      }
      this.#bases.find(target, done)
    })
  }

  /**
   * Plans which blocks of each chunk are copied locally and which are fetched, for the batches whose fingerprints
   * arrive in time.
   */
  #plan(
    windows: readonly (readonly number[])[],
    untilMs: number,
    done: (planned: Planned[][]) => void,
  ): void {
    const planned: Planned[][] = []
    const plan = (window: readonly number[], next: () => void): void => {
      if (this.#ports.clock.nowMs() > untilMs) return next()
      this.#print(window, (indexes, prints) =>
        this.#bases.plan(indexes, prints, (plans) => {
          planned.push(plannedOf(this.#manifest, indexes, plans))
          next()
        }),
      )
    }
    oneByOne(windows, plan, () => done(planned))
  }

  #print(
    window: readonly number[],
    done: (indexes: readonly number[], prints: readonly Uint8Array[]) => void,
  ): void {
    const receive = (answer: CostAnswer | undefined): void => {
      // An answer of kind `plain` names the chunks that the source no longer has. The block fingerprints of the other
      // chunks follow in the next answer.
      if (answer?.kind === 'plain' && answer.indexes.length < window.length)
        return this.#channel.next(receive)
      const prints =
        answer?.kind === 'prints' ? printsIn(this.#manifest, window, answer.indexes, answer.data) : undefined
      if (answer?.kind !== 'prints' || prints === undefined) done([], [])
      else done(answer.indexes, prints)
    }
    this.#channel.ask({ kind: 'prints-of', indexes: [...window] }, receive)
  }

  /**
   * Measures the speed of the link. The result is 0 if so little is missing that a download would not measure the
   * speed.
   */
  #measureLink(lacking: number, done: (bytesPerS: number) => void): void {
    if (this.#isForMove || lacking < RATE_BYTES_MIN) return done(0)
    const bytes = Math.min(COST_SAMPLE_BYTES_MAX, Math.round(lacking * SAMPLE_SHARE))
    const linkRate = new LinkRate()
    let isFirst = true
    const receive = (answer: CostAnswer | undefined): void => {
      if (answer?.kind !== 'sample') return done(0)
      // Only the second half of the sample counts, because of TCP's slow start.
      if (answer.left <= bytes / 2) {
        linkRate.addPart(isFirst, answer.data.length, this.#ports.clock.nowMs())
        isFirst = false
      }
      if (answer.left === 0) done(linkRate.bytesPerS(1))
      else this.#channel.next(receive)
    }
    this.#channel.ask({ kind: 'sample-of', bytes }, receive)
  }

  /**
   * Asks the source for the compressed size of one batch of blocks after the other, until all are known, the source
   * stops, or the time is up.
   */
  #askSizes(forecast: Forecast, done: () => void): void {
    const next = forecast.next()
    if (next === undefined) return done()
    const { batch } = next
    const level = this.#isForMove ? LEVELS.usual : next.level
    this.#bases.dictionary(batch, level, (dictionary) =>
      this.#channel.ask(blocksOf(batch, dictionary, { number: 0, level }), (answer) => {
        if (answer?.kind !== 'size') return done()
        forecast.addMeasured(level, answer.total)
        this.#askSizes(forecast, done)
      }),
    )
  }
}
