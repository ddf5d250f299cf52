/**
 * `image locations`: asks all peers at once how much of an image they hold. For a peer that does not answer within
 * AVAILABILITY_MS its last answer is shown with its age, or `unknown`.
 */
import {
  asMissing,
  type Candidate,
  survey,
  type Surveyed,
  surveyUnseen,
} from '../../../migration/availability/survey.ts'
import type { ImageId, PeerId } from '../../../protocols/ids.ts'
import {
  AVAILABILITY_MS,
  LOCATED_IMAGES_KEPT,
  LOCATED_PEERS_MAX,
  STALE_MS,
} from '../../../protocols/limits.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { setNewest } from '../../base/collections.ts'
import { attempt, type Routine, suspend } from '../../base/routine.ts'
import type { LocationView } from '../../rpc/views.ts'
import { nameOfPeer } from '../../toolkit/lookup.ts'
import { asCandidates } from './pull.ts'
import { searchImage } from './search.ts'
import { countStoredChunks, readManifest } from './store/stored-chunks.ts'
import type { Context, Handlers, Holding } from './context.ts'

type Survey = Surveyed & { readonly content: number; readonly own: Omit<Holding, 'atMs'> }

export const IMAGE_LOCATIONS = {
  *'image.search'(context, { params: { name } }) {
    const { bytes, cloud, container, dataBytes, image, project, site } = yield* searchImage(context, name)
    // An id that is in no catalog is refused, because its size is unknown.
    if (site === '') refuse({ code: 'NOT_FOUND', what: 'image', name })
    return {
      image,
      bytes,
      dataBytes,
      ...(container && { container }),
      ...(cloud && { cloud }),
      ...(project && { project }),
    }
  },

  *'image.locations'(context, { params }) {
    const { clock, transport } = context.ports
    const { image } = yield* searchImage(context, params.name)
    const known = context.knownAvailability.get(image) ?? new Map<PeerId, Holding>()
    setNewest(context.knownAvailability, image, known, LOCATED_IMAGES_KEPT)
    const candidates = candidatesOf(context)
    const surveyed = yield* surveyImage(context, image, candidates)
    for (const { peer, held, frameBytes, knows } of surveyed.holders)
      known.set(peer, { held, frameBytes, knows, atMs: clock.nowMs() })
    known.set(transport.self, { ...surveyed.own, atMs: clock.nowMs() })
    const peers = [transport.self, ...candidates.map(({ peer }) => peer)]
    return peers.map((peer) => view(context, peer, known, surveyed))
  },
} satisfies Handlers

function* surveyImage(context: Context, image: ImageId, candidates: readonly Candidate[]): Routine<Survey> {
  const { chunks, clock, dice, transport } = context.ports
  const terms = { transport, clock, dice, exact: false, withinMs: AVAILABILITY_MS }
  const manifest = yield* attempt(readManifest(context.ports.manifests, image))
  if (!manifest.ok) {
    const others = yield* suspend<Omit<Survey, 'own'>>((resume) =>
      surveyUnseen(terms, image, candidates, resume),
    )
    return { ...others, own: { held: 0, frameBytes: 0, knows: false } }
  }
  /** The indexes of the image's chunks. Identical chunks are listed once. */
  const content: number[] = []
  const stored = yield* countStoredChunks(manifest.value, chunks, (index) => void content.push(index))
  const wanted = asMissing(manifest.value, content)
  const others = yield* suspend<Surveyed>((resume) => survey(terms, wanted, candidates, resume))
  const own = { held: content.length - stored.missing, frameBytes: stored.bytes, knows: true }
  return { ...others, content: content.length, own }
}

/** Returns the peers to ask: the peers of this site first, then connected peers, then the other awake peers. */
function candidatesOf(context: Context): Candidate[] {
  const connected = new Set(context.observation.liveness.reached())
  const order = (each: Candidate): number => (each.isSameSite ? 0 : connected.has(each.peer) ? 1 : 2)
  return asCandidates(context, context.observation.liveness.awake())
    .toSorted((a, b) => order(a) - order(b) || a.site.localeCompare(b.site))
    .slice(0, LOCATED_PEERS_MAX)
}

function view(context: Context, peer: PeerId, known: Map<PeerId, Holding>, surveyed: Survey): LocationView {
  const { agreement, config, observation, ports } = context
  const silent = surveyed.silent.includes(peer)
  const unable = surveyed.unable.includes(peer)
  const holding = known.get(peer)
  const self = peer === ports.transport.self
  const holdsNothing = !self && !silent && !unable && !surveyed.holders.some((each) => each.peer === peer)
  const { held = 0, frameBytes = 0, knows = false } = holdsNothing ? {} : (holding ?? {})
  const of = surveyed.content
  const isUnknown = (silent || unable) && holding === undefined
  const ageMs = isUnknown || (!silent && !unable) ? 0 : ports.clock.nowMs() - (holding?.atMs ?? 0)
  const site = agreement.mesh.state.peers[peer]?.site ?? config.identity.site
  return {
    peer: nameOfPeer(context, peer),
    peerId: peer,
    site: agreement.mesh.state.sites[site]?.name ?? site,
    self,
    near: site === config.identity.site,
    holds: isUnknown || of === 0 ? 'unknown' : held === 0 ? 'nothing' : held >= of ? 'all' : 'part',
    chunks: held,
    of,
    share: of === 0 ? 0 : Math.min(1, held / of),
    storedBytes: frameBytes,
    manifest: knows,
    why: silent
      ? `no answer in ${AVAILABILITY_MS / 1_000} s; ${observation.liveness.stateOf(peer)}`
      : unable
        ? 'its version does not support this request'
        : '',
    rttMs: self ? 0 : (ports.transport.rttMs(peer) ?? null),
    ageMs: Math.round(ageMs),
    stale: isUnknown || ageMs > STALE_MS,
  }
}
