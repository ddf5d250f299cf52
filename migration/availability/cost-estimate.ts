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
  /** Chunks to fetch, each content once, and the size of their content. */
  readonly chunks: number
  readonly contentBytes: number
  /** Their size as they are stored, as far as a reachable peer holds them. */
  readonly frameBytes: number
  /** Of the chunks, those of which only blocks are sent, as similar images are held here (decision 13). */
  readonly blockChunks: number
  /** Of these, those that no source was asked about in time: they count like the others. */
  readonly guessedChunks: number
  /** Chunks that count as whole and might need fewer bytes: their source did not tell, or the link is fast. */
  readonly atMostChunks: number
  /** The traffic of the download, in both directions. */
  readonly wireBytes: number
  /** The traffic of the estimate for blocks. */
  readonly askedBytes: number
  /** Of the chunks, those that no reachable peer holds. */
  readonly nowhere: number
  readonly links: readonly Link[]
  readonly silent: readonly PeerId[]
  readonly unable: readonly PeerId[]
}

export type CostEstimatePorts = {
  readonly transport: Pick<Transport, 'open' | 'request'>
  readonly chunks: Pick<ChunkStore, 'has' | 'read'>
  readonly manifests: Pick<ManifestStore, 'get'>
  /** As for a download; without it all chunks are sent whole. */
  readonly blocks?: Blocks
  readonly dice: () => number
  readonly clock: Clock
  /** Blocks are estimated from a sample, and as if the link were slow (block-costs.ts). */
  readonly isForMove?: boolean
}

/** A terabyte is 64 sections, which a remote peer answers one after the other. */
const SURVEY_MS = 20_000
/** Requests for the size of a part of a holder's chunks; for further parts the mean of all its chunks is used. */
const MEASURED_MAX = 64
/** Of these at once: a source answers AVAILABILITY_IN_PROGRESS_MAX for all peers together. */
const AT_ONCE = 4
/** How long the forecast of a move waits for this peer's block lists. Older images with a list are nearly as good. */
const MOVE_LISTING_MS = 1_000

export function estimateCost(
  ports: CostEstimatePorts,
  manifest: Manifest,
  candidates: readonly Candidate[],
  done: Done<CostEstimate>,
): void {
  missingOf(manifest, ports.chunks, (outcome) => {
    if (!outcome.ok) return done(outcome)
    // Eight bytes a chunk, during the estimate.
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

/** Chunks of a class whose size one holder knows. */
type Part = {
  readonly of: Class
  readonly holder: Holder
  readonly indexes: readonly number[]
  frameBytes: number
}

/** Finds the stored size of each part. It is known already where the part is all that its holder has. */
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
 * The traffic for each part: whole chunks, or blocks where the source is at another site and similar images are held
 * here.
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

/** The stored size of these chunks at a holder, asked section by section. */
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
