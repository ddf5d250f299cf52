/**
 * Estimates what a download of an image to this peer would cost, without fetching anything. In a few round trips it
 * finds out which peers hold the missing chunks (survey.ts), from which site each would be fetched (plan.ts), and their
 * size as they are stored, which their holders know.
 */
import type { Clock } from '../../protocols/clock.ts'
import type { PeerId } from '../../protocols/ids.ts'
import { COST_MS, AVAILABILITY_CHUNKS_MAX, AVAILABILITY_MS } from '../../protocols/limits.ts'
import { type Done, ok } from '../../protocols/outcome.ts'
import { encodeSection } from '../../protocols/swarm/have-map.ts'
import { all, oneByOne } from '../../protocols/tasks.ts'
import type { Transport } from '../../protocols/transport.ts'
import type { ChunkStore, ManifestStore } from '../../storage/images/chunk-store.ts'
import { chunkCount, chunkLength, type Manifest } from '../../storage/images/manifest.ts'
import { type Blocks, afterListing } from '../block-dedup/bases.ts'
import { missingOf } from './missing-chunks.ts'
import { askImage } from './questions.ts'
import { type BlockCost, costByBlocks } from './block-costs.ts'
import { type Class, classify, type Holder, type Link, linksOf, type Measured, wholeBytes } from './plan.ts'
import { asMissing, type Candidate, survey } from './survey.ts'

export type CostEstimate = {
  /** The number of distinct chunks to fetch. `contentBytes` is their uncompressed size. */
  readonly chunks: number
  readonly contentBytes: number
  /** The stored size of the chunks to fetch, counting only chunks that a reachable peer holds. */
  readonly frameBytes: number
  /** The number of chunks of which only some blocks are sent, because this peer holds similar images (decision 13). */
  readonly blockChunks: number
  /**
   * The number of `blockChunks` that no source was asked about in time. Their cost is extrapolated from the measured
   * chunks.
   */
  readonly guessedChunks: number
  /**
   * The number of chunks that are counted at full size but might need fewer bytes, because their source gave no
   * estimate or the link is fast.
   */
  readonly atMostChunks: number
  /** The traffic of the download, in both directions. */
  readonly wireBytes: number
  /** The traffic that was spent on estimating the cost of downloading single blocks instead of whole chunks. */
  readonly askedBytes: number
  /** The number of missing chunks that no reachable peer holds. */
  readonly nowhere: number
  readonly links: readonly Link[]
  readonly silent: readonly PeerId[]
  readonly unable: readonly PeerId[]
}

export type CostEstimatePorts = {
  readonly transport: Pick<Transport, 'open' | 'request'>
  readonly chunks: Pick<ChunkStore, 'has' | 'read'>
  readonly manifests: Pick<ManifestStore, 'get'>
  /**
   * The ports for transfers by blocks, as a download gets them. Without them, the estimate assumes that all chunks are
   * sent whole.
   */
  readonly blocks?: Blocks
  readonly dice: () => number
  readonly clock: Clock
  /**
   * If true, the cost of fetching only the missing blocks of chunks is estimated from a sample, and as if the link were
   * slow (block-costs.ts).
   */
  readonly isForMove?: boolean
}

/**
 * The timeout for finding out which peers hold an image's missing chunks. An image of a terabyte is queried in 64
 * sections, which a remote peer answers one after the other.
 */
const SURVEY_MS = 20_000
/**
 * The most subsets of chunks whose stored size is requested from their holders. Further subsets are estimated from the
 * holder's mean chunk size.
 */
const MEASURED_MAX = 64
/**
 * The number of concurrent size requests. A source serves only AVAILABILITY_IN_PROGRESS_MAX requests at once, for all
 * peers together.
 */
const AT_ONCE = 4
/**
 * How long the forecast of a move waits for this peer's block lists. The wait is short, because older images that have
 * a list are nearly as good to copy blocks from.
 */
const MOVE_LISTING_MS = 1_000

export function estimateCost(
  ports: CostEstimatePorts,
  manifest: Manifest,
  candidates: readonly Candidate[],
  done: Done<CostEstimate>,
): void {
  missingOf(manifest, ports.chunks, (outcome) => {
    if (!outcome.ok) return done(outcome)
    // This array takes eight bytes for each missing chunk, but lives only during the estimate.
    const needed = [...outcome.value]
    const terms = { ...ports, exact: true, withinMs: SURVEY_MS }
    survey(terms, asMissing(manifest, needed), candidates, ({ holders, silent, unable }) => {
      const { classes, nowhere } = classify(needed, holders)
      measure(ports, manifest, classes, (parts) =>
        costOf(ports, manifest, parts, ({ costs, ...asked }) => {
          const links = linksOf(costs, holders, { chunks: chunkCount(manifest), needed: needed.length })
          done(
            ok({
              chunks: needed.length,
              contentBytes: contentBytes(manifest, needed),
              frameBytes: parts.reduce((sum, { frameBytes }) => sum + frameBytes, 0),
              blockChunks: costs.reduce((sum, { blockChunks }) => sum + blockChunks, 0),
              wireBytes: links.reduce((sum, { wireBytes }) => sum + wireBytes, 0),
              ...asked,
              nowhere,
              links,
              silent,
              unable,
            }),
          )
        }),
      )
    })
  })
}

/** Missing chunks that the same sites hold (a `Class`), and whose stored size one particular holder can report. */
type Part = {
  readonly of: Class
  readonly holder: Holder
  readonly indexes: readonly number[]
  frameBytes: number
}

/**
 * Finds the stored size of each part, which is a group of missing chunks that one peer holds. If a part is all that
 * this holder has, it has reported the size already when it was asked which chunks it holds.
 */
function measure(
  ports: CostEstimatePorts,
  manifest: Manifest,
  classes: readonly Class[],
  done: (parts: readonly Part[]) => void,
): void {
  const parts = classes.flatMap((of) =>
    of.parts.map(({ holder, indexes }): Part => {
      const frameBytes = (holder.frameBytes / Math.max(1, holder.held)) * indexes.length
      return { of, holder, indexes, frameBytes }
    }),
  )
  const questions = parts
    .filter(({ holder, indexes }) => holder.knows && holder.held !== indexes.length)
    .slice(0, MEASURED_MAX)
  const ask = (part: Part, next: () => void): void =>
    storedBytesOf(ports.transport, manifest, part.holder.peer, part.indexes, (outcome) => {
      if (outcome.ok) part.frameBytes = outcome.value
      next()
    })
  all(questions.toReversed(), ask, () => done(parts), AT_ONCE)
}

type Costs = { readonly costs: readonly Measured[] } & Pick<
  CostEstimate,
  'askedBytes' | 'atMostChunks' | 'guessedChunks'
>

/**
 * Estimates the traffic for each part, a set of missing chunks that the same sites hold. A part is sent as whole
 * chunks, or as blocks if the source is at another site and similar images are held here.
 */
function costOf(
  ports: CostEstimatePorts,
  manifest: Manifest,
  parts: readonly Part[],
  done: (costs: Costs) => void,
): void {
  const { blocks, isForMove } = ports
  const byBlocks = new Map<Part, BlockCost>()
  const far = blocks === undefined ? [] : parts.filter(({ of, holder }) => !of.isSameSite && holder.knows)
  const end = (): void => done(costsOf(manifest, parts, byBlocks))
  if (blocks === undefined || far.length === 0) return end()
  const chunks = far.reduce((sum, { indexes }) => sum + indexes.length, 0)
  const ask = (part: Part, next: () => void): void => {
    const { holder, indexes } = part
    const asked = { peer: holder.peer, indexes, withinMs: (COST_MS * indexes.length) / chunks, isForMove }
    costByBlocks({ ...ports, ...blocks }, manifest, asked, (cost) => {
      byBlocks.set(part, cost)
      next()
    })
  }
  afterListing(blocks, ports.clock, () => oneByOne(far, ask, end), isForMove ? MOVE_LISTING_MS : undefined)
}

function costsOf(manifest: Manifest, parts: readonly Part[], byBlocks: ReadonlyMap<Part, BlockCost>): Costs {
  const asked = [...byBlocks.values()]
  return {
    askedBytes: asked.reduce((sum, { askedBytes }) => sum + askedBytes, 0),
    guessedChunks: asked.reduce((sum, { guessed }) => sum + guessed, 0),
    atMostChunks: asked.reduce((sum, { atMost }) => sum + atMost, 0),
    costs: parts.map((part) => {
      const { of, indexes, frameBytes } = part
      const { chunks = 0, contentBytes: made = 0, wireBytes = 0 } = byBlocks.get(part) ?? {}
      const wholeFrames = frameBytes * (1 - made / contentBytes(manifest, indexes))
      return {
        of,
        blockChunks: chunks,
        wireBytes: wireBytes + wholeBytes(indexes.length - chunks, wholeFrames),
      }
    }),
  }
}

const contentBytes = (manifest: Manifest, indexes: readonly number[]): number =>
  indexes.reduce((sum, index) => sum + chunkLength(manifest, index), 0)

/** Asks a holder, section by section, for the total stored size of the given chunks. */
function storedBytesOf(
  transport: CostEstimatePorts['transport'],
  { image }: Manifest,
  peer: PeerId,
  indexes: readonly number[],
  done: Done<number>,
): void {
  let sum = 0
  const go = (place: number): void => {
    const first = indexes[place]
    if (first === undefined) return done(ok(sum))
    const from = first - (first % AVAILABILITY_CHUNKS_MAX)
    let end = place
    while (end < indexes.length && (indexes[end] as number) < from + AVAILABILITY_CHUNKS_MAX) end++
    const wanted = Array.from({ length: (indexes[end - 1] as number) - from + 1 }, () => false)
    for (let at = place; at < end; at++) wanted[(indexes[at] as number) - from] = true
    const { form, data } = encodeSection(from, wanted)
    const about = { image, from, count: wanted.length, need: { form, data } }
    askImage(transport, peer, about, AVAILABILITY_MS, (outcome) => {
      if (!outcome.ok) return done(outcome)
      if (outcome.value.kind === 'image') sum += outcome.value.frameBytes
      go(end)
    })
  }
  go(0)
}
