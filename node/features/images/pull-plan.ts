/**
 * `image pull --dry-run`: estimates how many bytes a pull would send over each link. Only the manifest is downloaded,
 * because without it the missing chunks are not known. The manifest is kept for the pull.
 */
import { type CostEstimate, estimateCost } from '../../../migration/availability/cost-estimate.ts'
import type { Candidate } from '../../../migration/availability/survey.ts'
import type { Result } from '../../../migration/swarm/download-requests.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { PLANNED_PEERS_MAX } from '../../../protocols/limits.ts'
import { withBases } from '../../../storage/images/bases.ts'
import type { Manifest } from '../../../storage/images/manifest.ts'
import { attempt, type Routine, waitFor } from '../../base/routine.ts'
import type { PlanView } from '../../rpc/views.ts'
import { namingPeers } from '../../toolkit/lookup.ts'
import { readManifest } from './store/stored-chunks.ts'
import { asCandidates, holdersOf, nameOfPulled, sourcesOf } from './pull.ts'
import { type FoundImage, searchImage } from './search.ts'
import type { Context, Handlers } from './context.ts'

/** The timeout of the DHT lookup, which is short because an operator waits. The pull itself searches for longer. */
const DIRECTORY_MS = 1_500

export const PULL_PLAN = {
  *'image.plan'(context, { params }) {
    const only = sourcesOf(context, params.from)
    const found = yield* searchImage(context, params.name)
    if (params.as !== undefined) nameOfPulled(context, found, params.as)
    const candidates = only.length > 0 ? asCandidates(context, only) : yield* findCandidates(context, found)
    return viewOf(context, found, yield* planPull(context, found, candidates, only))
  },
} satisfies Handlers

export type ImageCost = {
  /** The bytes that cross the network if the link is so slow that only changed blocks are sent. */
  readonly wireBytes: number
  /** The part of `wireBytes` that the manifest takes. */
  readonly manifestBytes: number
  /** The part of `wireBytes` for chunks that could not be compared in time, and are counted as sent whole. */
  readonly unsureBytes: number
  /** The bytes that cross the network if all chunks are sent whole. */
  readonly wholeBytes: number
  /** The total size of the chunks of which only new blocks are sent. */
  readonly comparedBytes: number
}

/** Estimates how much of an image a move would fetch, from the host `holder` or from nearer peers. */
export function* costOfImage(context: Context, found: FoundImage, holder: PeerId): Routine<ImageCost> {
  const others = yield* findCandidates(context, found)
  const candidates = [...asCandidates(context, [holder]), ...others.filter(({ peer }) => peer !== holder)]
  const { cost, manifest, manifestBytes } = yield* planPull(context, found, candidates, [holder], true)
  const comparedBytes = cost.blockChunks * manifest.chunkBytes
  const uncomparedBytes = (cost.frameBytes * cost.atMostChunks) / Math.max(1, cost.chunks)
  const unsureBytes = Math.min(cost.wireBytes, uncomparedBytes)
  const wholeBytes = manifestBytes + Math.max(cost.wireBytes, cost.frameBytes)
  return { wireBytes: manifestBytes + cost.wireBytes, manifestBytes, unsureBytes, wholeBytes, comparedBytes }
}

type Plan = { readonly manifest: Manifest; readonly manifestBytes: number; readonly cost: CostEstimate }

/** @param only The peers from which the manifest may be fetched. An empty list allows any peer. */
function* planPull(
  context: Context,
  found: FoundImage,
  candidates: readonly Candidate[],
  only: readonly PeerId[],
  isForMove = false,
): Routine<Plan> {
  const { ports } = context
  const { manifest, manifestBytes } = yield* fetchManifest(context, found, only)
  const chunks = ports.drivers.all.flatMap((driver) => driver.chunks ?? []).reduce(withBases, ports.chunks)
  const cost = yield* waitFor<CostEstimate>((done) =>
    estimateCost({ ...ports, chunks, isForMove }, manifest, candidates, done),
  )
  return { manifest, manifestBytes, cost }
}

/** Returns the peers that a pull without --from would ask: the connected peers, and the image's providers in the DHT. */
function* findCandidates(context: Context, { image, site }: FoundImage): Routine<Candidate[]> {
  const listed = yield* attempt(
    waitFor<readonly PeerId[]>((done) =>
      context.ports.directory.find(image, PLANNED_PEERS_MAX, DIRECTORY_MS, done),
    ),
  )
  const found = listed.ok ? listed.value : []
  const all = new Set([...holdersOf(context, site), ...found, ...context.observation.liveness.reached()])
  const near = asCandidates(context, all).toSorted((a, b) => Number(b.isSameSite) - Number(a.isSameSite))
  return near.slice(0, PLANNED_PEERS_MAX)
}

function* fetchManifest(
  context: Context,
  { image, site }: FoundImage,
  only: readonly PeerId[],
): Routine<Omit<Plan, 'cost'>> {
  const held = yield* attempt(readManifest(context.ports.manifests, image))
  if (held.ok) return { manifest: held.value, manifestBytes: 0 }
  const exclusive = only.length > 0
  const sources = exclusive ? only : holdersOf(context, site)
  const { manifest, report } = yield* waitFor<Result>((done) =>
    context.download(image, { sources, exclusive, only: 'manifest' }, { onProgress: () => {}, done }),
  )
  return { manifest, manifestBytes: report.wireBytes }
}

const viewOf = (
  context: Context,
  { image, name, site }: FoundImage,
  { manifest: { bytes }, manifestBytes, cost: { frameBytes, silent, unable, links, ...plan } }: Plan,
): PlanView => ({
  id: image,
  name,
  site,
  bytes,
  ...plan,
  storedBytes: Math.round(frameBytes),
  manifestBytes,
  links: [...links],
  ...namingPeers(context, { silent, unable }),
  ageMs: 0,
})
