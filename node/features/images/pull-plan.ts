/**
 * `image pull --dry-run`: estimates how many bytes a pull would send over each link. Only the manifest is downloaded,
 * because without it the missing chunks are not known. It is kept for the pull.
 */
import { type CostEstimate, estimateCost } from '../../../migration/availability/cost-estimate.ts'
import type { Candidate } from '../../../migration/availability/survey.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { PLANNED_PEERS_MAX } from '../../../protocols/limits.ts'
import { type Done, ok } from '../../../protocols/outcome.ts'
import { withBases } from '../../../storage/images/bases.ts'
import type { Manifest } from '../../../storage/images/manifest.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { type FoundImage, searchImageCb } from './search.ts'
import { asCandidates, holdersOf, sourcesOf } from './pull.ts'
import { namingPeers } from '../../toolkit/lookup.ts'
import type { PlanView } from '../../rpc/views.ts'
import { waitingFor } from '../../toolkit/old/bridge.ts'

/** An operator waits. The pull itself searches the directory for longer. */
const DIRECTORY_MS = 1_500

export const PULL_PLAN = {
  'image.plan'(context, { params, done }) {
    const only = sourcesOf(context, params.from)
    searchImageCb(context, params.name, (found) => {
      if (!found.ok) return done(found)
      candidatesOf(context, found.value, only, (candidates) =>
        withCost(context, found.value, { candidates, only }, (plan) =>
          done(plan.ok ? ok(viewOf(context, found.value, plan.value)) : plan),
        ),
      )
    })
  },
} satisfies HandlersCb

/**
 * Bytes over the network for an image that another host has, from there or from nearer peers; of them, those of its manifest.
 * `comparedBytes`: of the chunks of which only new blocks are sent.
 */
export function costOfImageCb(
  context: Context,
  found: FoundImage,
  holder: PeerId,
  done: Done<Readonly<Record<'wireBytes' | 'manifestBytes' | 'comparedBytes' | 'unsureBytes', number>>>,
): void {
  candidatesOf(context, found, [], (others) => {
    const candidates = [...asCandidates(context, [holder]), ...others.filter(({ peer }) => peer !== holder)]
    withCost(context, found, { candidates, only: [holder] }, (plan) => {
      if (!plan.ok) return done(plan)
      const { cost, manifest, manifestBytes } = plan.value
      const comparedBytes = cost.blockChunks * manifest.chunkBytes
      const uncomparedBytes = (cost.frameBytes * cost.atMostChunks) / Math.max(1, cost.chunks)
      const unsureBytes = Math.min(cost.wireBytes, uncomparedBytes)
      done(ok({ wireBytes: manifestBytes + cost.wireBytes, manifestBytes, comparedBytes, unsureBytes }))
    })
  })
}

type Plan = { readonly manifest: Manifest; readonly manifestBytes: number; readonly cost: CostEstimate }

function withCost(
  context: Context,
  found: FoundImage,
  { candidates, only }: { readonly candidates: readonly Candidate[]; readonly only: readonly PeerId[] },
  done: Done<Plan>,
): void {
  withManifest(context, found, only, (known) => {
    if (!known.ok) return done(known)
    const { drivers, chunks: stored } = context.ports
    const chunks = drivers.all.flatMap((driver) => driver.chunks ?? []).reduce(withBases, stored)
    const { manifest, wireBytes: manifestBytes } = known.value
    estimateCost({ ...context.ports, chunks }, manifest, candidates, (cost) =>
      done(cost.ok ? ok({ manifest, manifestBytes, cost: cost.value }) : cost),
    )
  })
}

/** The peers that a pull would ask: those given by --from, or the connected ones and those in the directory. */
function candidatesOf(
  context: Context,
  { image, site }: FoundImage,
  only: readonly PeerId[],
  done: (candidates: Candidate[]) => void,
): void {
  const { ports } = context
  if (only.length > 0) return done(asCandidates(context, only))
  ports.directory.find(image, PLANNED_PEERS_MAX, DIRECTORY_MS, (outcome) => {
    const found = outcome.ok ? outcome.value : []
    const all = new Set([...holdersOf(context, site), ...found, ...context.observation.liveness.reached()])
    const near = asCandidates(context, all).toSorted((a, b) => Number(b.isSameSite) - Number(a.isSameSite))
    done(near.slice(0, PLANNED_PEERS_MAX))
  })
}

function withManifest(
  context: Context,
  { image, site }: FoundImage,
  only: readonly PeerId[],
  done: Done<{ manifest: Manifest; wireBytes: number }>,
): void {
  context.ports.manifests.get(image, (held) => {
    if (held.ok) return done(ok({ manifest: held.value, wireBytes: 0 }))
    const exclusive = only.length > 0
    const sources = exclusive ? only : holdersOf(context, site)
    const fetched: Parameters<Context['download']>[2]['done'] = (got) =>
      done(got.ok ? ok({ manifest: got.value.manifest, wireBytes: got.value.report.wireBytes }) : got)
    context.download(image, { sources, exclusive, only: 'manifest' }, { onProgress: () => {}, done: fetched })
  })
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

export const costOfImage = waitingFor(costOfImageCb)
