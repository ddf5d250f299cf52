/**
 * `image locations`: asks all peers at once how much of an image they hold. For a peer that does not answer within
 * AVAILABILITY_MS its last answer is shown with its age, or `unknown`.
 */
import {
  type Candidate,
  asMissing,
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
import { type Done, failed, ok } from '../../../protocols/outcome.ts'
import { setNewest } from '../../base/collections.ts'
import type { Context, HandlersCb, Holding } from '../../toolkit/context.ts'
import { searchImageCb } from './search.ts'
import { countStoredChunksCb, type StoredChunks } from './store/stored-chunks.ts'
import { nameOfPeer } from '../../toolkit/lookup.ts'
import type { LocationView } from '../../rpc/views.ts'
import { asCandidates } from './pull.ts'

type Survey = Surveyed & { readonly content: number }

export const IMAGE_LOCATIONS = {
  'image.search': (context, { params: { name }, done }) =>
    searchImageCb(context, name, (found) => {
      if (!found.ok) return done(found)
      const { bytes, container, dataBytes, image, site } = found.value
      // An id that no catalog has comes without its size.
      done(
        site === ''
          ? failed({ code: 'NOT_FOUND', what: 'image', name })
          : ok({ image, bytes, dataBytes, ...(container && { container }) }),
      )
    }),

  'image.locations'(context, { params, done }) {
    searchImageCb(context, params.name, (found) => {
      if (!found.ok) return done(found)
      const { image } = found.value
      const known = context.knownAvailability.get(image) ?? new Map<PeerId, Holding>()
      setNewest(context.knownAvailability, image, known, LOCATED_IMAGES_KEPT)
      locate(context, image, known, done)
    })
  },
} satisfies HandlersCb

function locate(
  context: Context,
  image: ImageId,
  known: Map<PeerId, Holding>,
  done: Done<LocationView[]>,
): void {
  const { ports } = context
  const { clock, dice, transport } = ports
  const candidates = candidatesOf(context)
  const terms = { transport, clock, dice, exact: false, withinMs: AVAILABILITY_MS }
  ports.manifests.get(image, (manifest) => {
    const self = transport.self
    const answer = (own: Omit<Holding, 'atMs'>, surveyed: Survey): void => {
      for (const { peer, held, frameBytes, knows } of surveyed.holders)
        known.set(peer, { held, frameBytes, knows, atMs: clock.nowMs() })
      known.set(self, { ...own, atMs: clock.nowMs() })
      done(
        ok([self, ...candidates.map(({ peer }) => peer)].map((peer) => view(context, peer, known, surveyed))),
      )
    }
    if (!manifest.ok) {
      const own = { held: 0, frameBytes: 0, knows: false }
      return surveyUnseen(terms, image, candidates, (surveyed) => answer(own, surveyed))
    }
    /** Indexes of the image's chunks, equal ones once. */
    const content: number[] = []
    const counted: Done<StoredChunks> = (stored) => {
      if (!stored.ok) return done(stored)
      survey(terms, asMissing(manifest.value, content), candidates, (surveyed) => {
        const { bytes: frameBytes, missing } = stored.value
        answer(
          { held: content.length - missing, frameBytes, knows: true },
          { ...surveyed, content: content.length },
        )
      })
    }
    countStoredChunksCb(manifest.value, ports.chunks, counted, (index) => void content.push(index))
  })
}

/** Peers of this site first, then other connected peers. */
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
