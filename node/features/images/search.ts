/**
 * Finds an image by name or id in the catalogs of all sites: first that of the own site, then those in the copies of
 * other sites' logs that this peer keeps, then those of other sites, whose peers it asks. `site/name` searches one site
 * only.
 */
import type { ImageId, PeerId } from '../../../protocols/ids.ts'
import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import type { ContainerImage } from '../../../storage/images/container-settings.ts'
import { all, firstFound } from '../../base/tasks.ts'
import type { Answer } from '../../rpc/operations.ts'
import { foundImage } from '../../rpc/peer-questions.ts'
import { peersOfSite } from '../../state/mesh.ts'
import type { Context } from '../../toolkit/context.ts'
import { siteGroupOf } from '../../state/genesis.ts'
import { theOne } from '../../toolkit/lookup.ts'
import { withCurrent } from '../../toolkit/old/logs.ts'
import { imageOf, imagesNamed } from './catalog.ts'
import { IMAGE_ID } from '../../rpc/operations/row.ts'
import { waitingFor } from '../../toolkit/old/bridge.ts'

export type FoundImage = {
  readonly image: ImageId
  /** Its name in that site's catalog; empty when no catalog has it. */
  readonly name: string
  readonly site: string
  /** 0 when not known. */
  readonly bytes: number
  readonly dataBytes: number
  readonly container?: ContainerImage
}

/** An operator waits for the answers of other sites. */
const ANSWER_MS = 2_000
/** Sites that are asked at once, and peers of each. */
const SITES_MAX = 64
const PEERS_PER_SITE = 2

/** Undefined: there is no answer. */
type Answered = (entries: Answer<'image.find'> | undefined) => void

/**
 * Fails with NOT_FOUND when no site has the image, with PEER_UNREACHABLE when a site that may have it does not answer,
 * and with AMBIGUOUS when several images fit.
 */
export function searchImageCb(context: Context, typed: string, done: Done<FoundImage>): void {
  const { agreement, config, copies } = context
  const { identity } = config
  const slash = typed.indexOf('/')
  const [siteName, name] = slash < 0 ? [undefined, typed] : [typed.slice(0, slash), typed.slice(slash + 1)]
  const includesOwn = siteName === undefined || siteName === identity.siteName
  const searchOwn = (): FoundImage[] =>
    includesOwn ? imagesNamed(agreement.site.state.images, name).map(foundAt(identity.siteName)) : []
  const own = searchOwn()
  if (own.length > 0) return done(choose(typed, own))
  const otherSites = Object.values(agreement.mesh.state.sites).filter(
    (site) => site.id !== identity.site && (siteName === undefined || site.name === siteName),
  )
  const inCopies = otherSites.flatMap((site) => {
    const copy = copies.get(siteGroupOf({ siteName: site.name }))
    return copy === undefined ? [] : imagesNamed(copy.state.images, name).map(foundAt(site.name))
  })
  if (inCopies.length > 0) return done(choose(typed, inCopies))
  const asked = otherSites.slice(0, SITES_MAX)
  const ask = ({ id }: { id: string }, answered: Answered): void => askSite(context, id, name, answered)
  all(asked, ask, (answers) => {
    const found = asked.flatMap((site, at) => answers[at]?.map(foundAt(site.name)) ?? [])
    const silent = asked.filter((_, at) => answers[at] === undefined).map((site) => site.name)
    if (found.length > 0) return done(choose(typed, found))
    // A complete id needs no catalog: peers are asked for the image itself.
    if (IMAGE_ID.test(name)) return done(ok({ image: name, name: '', site: '', bytes: 0, dataBytes: 0 }))
    // An image that was named a moment ago may be missing in this peer's copy of the catalog.
    withCurrent(context, includesOwn ? ['site'] : [], () => {
      const added = searchOwn()
      if (added.length > 0) return done(choose(typed, added))
      done(
        silent.length > 0
          ? failed({ code: 'PEER_UNREACHABLE', peer: silent.join(', '), afterMs: ANSWER_MS })
          : failed({ code: 'NOT_FOUND', what: 'image', name: typed }),
      )
    })
  })
}

/** Uses the first answer of a peer of that site. */
function askSite(
  { agreement, rpc, observation: { liveness } }: Context,
  site: string,
  name: string,
  done: Answered,
): void {
  const peers = peersOfSite(agreement.mesh.state, site)
    .filter((peer) => !liveness.isAsleep(peer))
    .toSorted((a, b) => Number(liveness.reaches(b)) - Number(liveness.reaches(a)))
    .slice(0, PEERS_PER_SITE)
  if (peers.length === 0) return done([])
  firstFound(peers, (peer, answered: Answered) => askPeer(rpc, peer, name, answered), done)
}

function askPeer(rpc: Context['rpc'], peer: PeerId, name: string, answered: Answered): void {
  const terms = { timeoutMs: ANSWER_MS }
  const shown: Done<Answer<'image.show'>> = (outcome) => {
    if (!outcome.ok) return answered(outcome.failure.code === 'NOT_FOUND' ? [] : undefined)
    const { data } = foundImage.safeParse({ ...outcome.value, image: outcome.value.id })
    answered(data && [data])
  }
  const found: Done<Answer<'image.find'>> = (outcome) => {
    if (outcome.ok) return answered(outcome.value)
    if (outcome.failure.code !== 'UNSUPPORTED') return answered(undefined)
    // Peers of older versions know `image.show` only.
    rpc.call(peer, 'image.show', { name }, shown, terms)
  }
  rpc.call(peer, 'image.find', { name }, found, terms)
}

const foundAt =
  (site: string) =>
  (entry: Omit<FoundImage, 'site'>): FoundImage => ({ ...entry, site })

const choose = (typed: string, found: readonly FoundImage[]): Outcome<FoundImage> =>
  theOne('image', typed, [found], ({ name, site }) => `${site}/${name}`, imageOf)

export const searchImage = waitingFor(searchImageCb)
